// Tests what a step shows before the learner acts. `lessons.test.mjs` does the same at its end.
import { test } from "node:test";
import { assert, browser, lab, open } from "./harness.mjs";
import { LAYOUTS, arrange, hidden, invisible } from "./layouts.mjs";
import { begin, course, state } from "./learner.mjs";
import { PATIENCE, id, succeeds } from "./visitor.mjs";

const viewport = LAYOUTS.laptop;

test("in every step and layout, what the text names is visible without scrolling", async (t) => {
  const steps = (await course()).flatMap(({ name, steps }) => steps.map((step) => [name, step]));
  assert.ok(
    steps.every(([, { task }]) => task.show.length),
    "a step has chosen no picture",
  );
  const failures = [];
  const learner = async () => {
    const page = await open(await browser(t, { viewport }), "#course");
    for (let next = steps.shift(); next; next = steps.shift()) {
      const [lesson, step] = next;
      await begin(page, lesson, step.id, { pause: false });
      const found = await invisible(page, step);
      failures.push(...found.map((problem) => `${lesson}/${step.id}, ${problem}`));
    }
  };
  await Promise.all([learner(), learner()]);
  assert.equal(failures.length, 0, failures.join("\n"));
});

test("the first step has at most 15 controls, and one of them opens all tools", async (t) => {
  const page = await open(await browser(t, { viewport }), "#lesson=keys");
  await state(page, "ready").waitFor(PATIENCE);
  const controls = page.locator(
    "a, button, input, textarea, select, summary, [role=button], [tabindex='0']");
  const count = () =>
    controls.evaluateAll((all) => all.filter((it) => it.checkVisibility()).length);
  assert.ok((await count()) <= 15, `${await count()} controls`);
  await id(page, "terminal-input").fill("put half");
  await id(page, "all-tools").click();
  for (const tool of ["tab-faults", "timeline", "feed", "show-leases", "clock"])
    await id(page, tool).waitFor();
  await id(page, "all-tools").click();
  await id(page, "timeline").waitFor({ state: "detached" });
  assert.equal(await id(page, "terminal-input").inputValue(), "put half");
});

test("above a phone's keyboard, the picture, the goal and the input are visible", async (t) => {
  const context = await browser(t, { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });
  const page = await open(context, "#lesson=keys&step=prefixes");
  await state(page, "ready").waitFor(PATIENCE);
  await id(page, "picture-keys").getByText("/services/web/1").waitFor();
  await id(page, "terminal-input").tap();
  await page.setViewportSize({ width: 390, height: 460 });
  await id(page, "next").waitFor({ state: "hidden" });
  await succeeds(page, "get /services/api --prefix");
  await id(page, "picture-keys").getByText("covers 3 of 4 keys").waitFor();
  const wanted = [[".key-row"], [".goals .is-current"], [".advice"], ["#terminal-input"]];
  assert.deepEqual(await hidden(page, wanted), []);

  await page.setViewportSize(LAYOUTS.phone);
  await id(page, "hint").tap();
  assert.deepEqual(await hidden(page, [[".hint"]]), []);
  await id(page, "back").tap();
  await page.locator("[data-step=no-folders][data-state=ready]").waitFor(PATIENCE);
  // The buttons of this step are below its prediction.
  await id(page, "more-below").tap();
  assert.deepEqual(await hidden(page, [[".run-button"]]), []);
});

test("a step begins without the state of the one before", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await begin(page, "revisions", "one-counter", { pause: false });
  await id(page, "choice").first().check();
  await succeeds(page, "put left over", 2);
  await id(page, "terminal-input").fill("get half");
  await id(page, "all-tools").click();
  await id(page, "show-leases").click();
  await id(page, "speed-4").click();
  await id(page, "node-1").click();
  await id(page, "action-crash").click();
  await id(page, "next").click();
  await page.locator("[data-step=one-transaction][data-state=ready]").waitFor(PATIENCE);
  assert.deepEqual(
    [await id(page, "terminal-input").inputValue(), await id(page, "terminal-node").inputValue()],
    ["", ""],
  );
  const left =
    "[data-testid=run], [data-testid=popover], :checked[type=radio], .time, .picture-leases";
  assert.equal(await page.locator(left).count(), 0);
  assert.doesNotMatch(await id(page, "pictures").innerText(), /left/);

  // The preparation of a step that the learner leaves at once does not go on in the next one.
  await page.evaluate(() => (location.hash = "lesson=operations&step=quota"));
  await page.locator("[data-step=quota]").waitFor(PATIENCE);
  const count = () => page.evaluate(() => window.coracle.keys().then((it) => it.count, () => 0));
  const end = Date.now() + PATIENCE.timeout;
  while (!(await count())) assert.ok(Date.now() < end, "the preparation has written no key");
  await begin(page, "operations", "size");
  await lab(page).run(1_000);
  assert.equal((await lab(page).keys()).count, 0);
  assert.equal(await id(page, "notice").count(), 0);
});

test("a step takes no command before it is prepared, and shortcuts after a choice", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await page.evaluate(() => (location.hash = "lesson=operations&step=quota"));
  // The preparation could end between two calls from here.
  const enabled = await page.waitForFunction(() => {
    const input = document.querySelector("#terminal-input");
    if (!input || !document.querySelector("[data-step=quota][data-state=preparing]")) return null;
    input.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", bubbles: true }));
    return [":enabled", ":disabled"].map((it) => !!document.querySelector(`.run-button${it}`));
  });
  assert.deepEqual(await enabled.jsonValue(), [false, true]);
  await id(page, "notice").getByText("not ready yet").waitFor();

  await begin(page, "elections", "failover", { pause: false });
  await id(page, "choice").first().check();
  await page.keyboard.press("3");
  await page.keyboard.press("c");
  await lab(page).until({ state: { nodes: [{ id: 3, condition: "down" }] } });
});

test("a link from a lesson opens its step at that moment, and the lesson stays", async (t) => {
  const page = await open(await browser(t), "#lesson=keys&step=prefixes");
  await state(page, "ready").waitFor(PATIENCE);
  await succeeds(page, "put /services/db/1 mine");
  await lab(page).pause();
  await id(page, "all-tools").click();
  await id(page, "experiment").click();
  await id(page, "copy-link").click();
  await page.waitForURL(/#run=[\w-]+&lesson=keys&step=prefixes$/);
  assert.equal(await id(page, "run").count(), 1);
  const hash = await lab(page).trace_hash();

  const other = await open(await browser(t), new URL(page.url()).hash);
  assert.equal(await lab(other).trace_hash(), hash, "`ready` has not waited for the link");
  await other.locator("[data-step=prefixes][data-state=ready]").waitFor();
  assert.deepEqual(await other.locator(".run-command").allInnerTexts(), [
    "put /services/db/1 mine",
  ]);
  await id(other, "pause").click();
  await succeeds(other, "get /services/api/ --prefix");
  await state(other, "done").waitFor(PATIENCE);
  await id(page, "next").click();
  await page.locator("[data-step=ranges][data-state=ready]").waitFor(PATIENCE);
  assert.equal(await id(page, "run").count(), 0);
});

test("a phone shows three entries of five logs, and the IDs of leases", async (t) => {
  const context = await browser(t, { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });
  const page = await open(context, "#course");
  for (const step of ["old-log", "conflict"]) {
    await begin(page, "raft-logs", step);
    for (const node of [1, 2, 3, 4, 5])
      await id(page, `tail-${node}`).locator(".entry").nth(2).waitFor();
    assert.deepEqual(await hidden(page, [[".entry"]]), []);
  }
  await begin(page, "leases", "revoke");
  await page.locator(".lease").nth(1).waitFor();
  const { leases } = await lab(page).leases();
  const wanted = leases.map((lease) => [".lease", lease.id]);
  assert.deepEqual(await hidden(page, wanted), []);
});

test("a key that was deleted long ago is not shown as not written yet", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await begin(page, "keys", "no-folders", { pause: false });
  await succeeds(page, "put /a 1");
  await page.locator(".key-row:not(.is-expected)").waitFor();
  await succeeds(page, "del /a");
  for (let value = 1; value <= 10; value += 1) await succeeds(page, `put /b ${value}`);
  await page.locator(".key-row", { hasText: "/b 10" }).waitFor();
  assert.deepEqual(await page.locator(".key-row.is-expected .key").allInnerTexts(), ["/a/b"]);
});

test("the operations of a transaction stay inside their branches", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await begin(page, "kubernetes", "conflict", { pause: false });
  await id(page, "run-button").first().click();
  await page.locator(".branch.is-taken").waitFor(PATIENCE);
  for (const [name, layout] of Object.entries(LAYOUTS)) {
    await arrange(page, layout);
    const spills = (all) => all.some((it) => it.scrollWidth > it.clientWidth + 1);
    assert.equal(await page.locator(".branch, .ideas").evaluateAll(spills), false, name);
  }
});
