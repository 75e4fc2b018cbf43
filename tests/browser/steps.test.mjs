// Tests what a step shows before the learner acts. `lessons.test.mjs` does the same at its end.
import { test } from "node:test";
import { assert, browser, inTime, lab, open } from "./harness.mjs";
import { LAYOUTS, arrange, hidden, invisible } from "./layouts.mjs";
import { begin, course, prepared, state } from "./learner.mjs";
import { advance, comes, sees, settled, withoutEngine } from "./time.mjs";
import { id, succeeds } from "./visitor.mjs";

const viewport = LAYOUTS.laptop;

test("in every step and layout, what the text names is visible without scrolling", async (t) => {
  const steps = (await course()).flatMap(({ name, steps }) => steps.map((step) => [name, step]));
  assert.ok(
    steps.every(([, { task }]) => task.show.length),
    "a step has chosen no picture",
  );
  const failures = [];
  const page = await open(await browser(t, { viewport }), "#course");
  for (const [lesson, step] of steps) {
    await begin(page, lesson, step.id, { pause: false });
    const found = await invisible(page, step);
    failures.push(...found.map((problem) => `${lesson}/${step.id}, ${problem}`));
  }
  assert.equal(failures.length, 0, failures.join("\n"));
});

test("the first step has at most 15 controls, and one of them opens all tools", async (t) => {
  const page = await open(await browser(t, { viewport }), "#lesson=keys");
  await sees(state(page, "ready"));
  const controls = page.locator(
    "a, button, input, textarea, select, summary, [role=button], [tabindex='0']");
  const count = () =>
    controls.evaluateAll((all) => all.filter((it) => it.checkVisibility()).length);
  assert.ok((await count()) <= 15, `${await count()} controls`);
  await id(page, "terminal-input").fill("put half");
  await id(page, "all-tools").click();
  for (const tool of ["tab-faults", "timeline", "feed", "show-leases", "clock"])
    await sees(id(page, tool));
  await id(page, "all-tools").click();
  await sees(id(page, "timeline"), "detached");
  assert.equal(await id(page, "terminal-input").inputValue(), "put half");
});

test("above a phone's keyboard, the picture, the goal and the input are visible", async (t) => {
  const context = await browser(t, { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });
  const page = await open(context, "#lesson=keys&step=prefixes");
  await sees(state(page, "ready"));
  await sees(id(page, "picture-keys").getByText("/services/web/1"));
  await id(page, "terminal-input").tap();
  await page.setViewportSize({ width: 390, height: 460 });
  await sees(id(page, "next"), "hidden");
  await succeeds(page, "get /services/api --prefix");
  await sees(id(page, "picture-keys").getByText("covers 3 of 4 keys"));
  const wanted = [[".key-row"], [".goals .is-current"], [".advice"], ["#terminal-input"]];
  assert.deepEqual(await hidden(page, wanted), []);

  await page.setViewportSize(LAYOUTS.phone);
  await id(page, "hint").tap();
  await settled(page);
  assert.deepEqual(await hidden(page, [[".hint"]]), []);
  await id(page, "back").tap();
  await page.locator("[data-step=no-folders][data-state=ready]").waitFor();
  await settled(page);
  // The buttons of this step are below its prediction.
  await id(page, "more-below").tap();
  await settled(page);
  assert.deepEqual(await hidden(page, [[".run-button"]]), []);
});

test("a step begins without the state of the one before", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await begin(page, "revisions", "one-counter");
  await id(page, "choice").first().check();
  await succeeds(page, "put left over", 2);
  await id(page, "terminal-input").fill("get half");
  await id(page, "all-tools").click();
  await id(page, "show-leases").click();
  await id(page, "speed-4").click();
  await id(page, "node-1").click();
  await id(page, "action-crash").click();
  await id(page, "next").click();
  await page.locator("[data-step=one-transaction][data-state=ready]").waitFor();
  await settled(page);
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
  await page.locator("[data-step=quota]").waitFor();
  await inTime("the preparation's first key", page.evaluate(async () => {
    while (!(await window.coracle.keys().then((it) => it.count, () => 0)));
    location.hash = "lesson=operations&step=size";
  }));
  await prepared(page, "size");
  await advance(page, 1_000);
  assert.equal((await lab(page).keys()).count, 0);
  assert.equal(await id(page, "notice").count(), 0);
});

test("a step takes no command before it is prepared, and shortcuts after a choice", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await withoutEngine(page, async () => {
    await page.evaluate(() => (location.hash = "lesson=operations&step=quota"));
    await page.locator("[data-step=quota][data-state=preparing]").waitFor();
    await id(page, "terminal-input").press("Enter");
    await id(page, "notice").getByText("not ready yet").waitFor();
    const has = async (state) => (await page.locator(`.run-button:${state}`).count()) > 0;
    assert.deepEqual([await has("enabled"), await has("disabled")], [false, true]);
  });

  await begin(page, "elections", "failover");
  await id(page, "choice").first().check();
  await page.keyboard.press("3");
  await page.keyboard.press("c");
  await lab(page).until({ state: { nodes: [{ id: 3, condition: "down" }] } });
});

test("a link from a lesson opens its step at that moment, and the lesson stays", async (t) => {
  const page = await open(await browser(t), "#lesson=keys&step=prefixes");
  await sees(state(page, "ready"));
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
  await comes(state(other, "done"));
  await id(page, "next").click();
  await page.locator("[data-step=ranges][data-state=ready]").waitFor();
  assert.equal(await id(page, "run").count(), 0);
});

test("a phone shows three entries of five logs, and the IDs of leases", async (t) => {
  const context = await browser(t, { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });
  const page = await open(context, "#course");
  for (const step of ["old-log", "conflict"]) {
    await begin(page, "raft-logs", step);
    for (const node of [1, 2, 3, 4, 5])
      await sees(id(page, `grid-${node}`).locator(".entry").nth(2));
    assert.deepEqual(await hidden(page, [[".entry"]]), []);
  }
  await begin(page, "leases", "revoke");
  await sees(page.locator(".lease").nth(1));
  const { leases } = await lab(page).leases();
  const wanted = leases.map((lease) => [".lease", lease.id]);
  assert.deepEqual(await hidden(page, wanted), []);
});

test("a key that was deleted long ago is not shown as not written yet", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await begin(page, "keys", "no-folders");
  await succeeds(page, "put /a 1");
  await sees(page.locator(".key-row:not(.is-expected)"));
  await succeeds(page, "del /a");
  for (let value = 1; value <= 10; value += 1) await succeeds(page, `put /b ${value}`);
  await sees(page.locator(".key-row", { hasText: "/b 10" }));
  assert.deepEqual(await page.locator(".key-row.is-expected .key").allInnerTexts(), ["/a/b"]);
});

test("the operations of a transaction stay inside their branches", async (t) => {
  const page = await open(await browser(t, { viewport }), "#course");
  await begin(page, "kubernetes", "conflict");
  await id(page, "run-button").first().click();
  await comes(page.locator(".branch.is-taken"));
  for (const [name, layout] of Object.entries(LAYOUTS)) {
    await arrange(page, layout);
    const spills = (all) => all.some((it) => it.scrollWidth > it.clientWidth + 1);
    assert.equal(await page.locator(".branch, .ideas").evaluateAll(spills), false, name);
  }
});
