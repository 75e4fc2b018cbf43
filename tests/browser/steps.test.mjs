// Tests what single steps show, and how they start. `course.mjs` checks the layout of all steps.
import { test } from "node:test";
import { choose, chooseSpeed, showView } from "./controls.mjs";
import { assert, inTime, lab } from "./harness.mjs";
import { LAYOUTS, arrange, hidden } from "./layouts.mjs";
import { begin, prepared, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, openSite } from "./tabs.mjs";
import { advance, comes, sees, settled, withoutEngine } from "./time.mjs";
import { id, succeeds } from "./visitor.mjs";

const viewport = LAYOUTS.laptop;

test("the first step has at most 15 controls, and one of them opens the laboratory", async (t) => {
  const page = await openPage(t, "#lesson=keys", { viewport });
  await sees(state(page, "ready"));
  const controls = page.locator(
    "a, button, input, textarea, select, summary, [role=button], [tabindex='0']");
  const count = () =>
    controls.evaluateAll((all) => all.filter((it) => it.checkVisibility()).length);
  assert.ok((await count()) <= 15, `${await count()} controls`);
  await id(page, "terminal-input").fill("put half");
  await id(page, "open-laboratory").click();
  for (const tool of ["network", "timeline", "events", "view-leases", "clock"])
    await sees(id(page, tool));
  await id(page, "back-to-lesson").click();
  await sees(id(page, "timeline"), "detached");
  assert.equal(await id(page, "terminal-input").inputValue(), "put half");
});

test("above a phone's keyboard, the picture, the goal and the input are visible", async (t) => {
  const page = await openSite(t, "#lesson=keys&step=prefixes", { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });
  await sees(state(page, "ready"));
  await sees(id(page, "picture-keys").getByText("/services/web/1"));
  await id(page, "terminal-input").tap();
  await page.setViewportSize({ width: 390, height: 460 });
  await sees(id(page, "next"), "hidden");
  await succeeds(page, "get /services/api --prefix");
  await sees(id(page, "picture-keys").getByText("covers 3 of 4 keys"));
  const wanted = [[css.KEY_ROW], [css.CURRENT_GOAL], [".advice"], [css.TERMINAL_INPUT]];
  assert.deepEqual(await hidden(page, wanted), []);

  await page.setViewportSize(LAYOUTS.phone);
  await id(page, "hint").tap();
  await settled(page);
  assert.deepEqual(await hidden(page, [[".hint"]]), []);
  await id(page, "back").tap();
  await page.locator(css.step("no-folders", "ready")).waitFor();
  await settled(page);
  // The buttons of this step are below its prediction.
  await id(page, "more-below").tap();
  await settled(page);
  assert.deepEqual(await hidden(page, [[css.RUN_BUTTON]]), []);
});

test("a step begins without the state of the one before", async (t) => {
  const page = await openPage(t, "#course", { viewport });
  await begin(page, "revisions", "one-counter");
  await id(page, "choice").first().check();
  await succeeds(page, "put left over", 2);
  await id(page, "terminal-input").fill("get half");
  await id(page, "open-laboratory").click();
  await showView(page, "leases");
  await chooseSpeed(page, "4");
  await id(page, "node-1").click();
  await id(page, "action-crash").click();
  await page.evaluate(() => (location.hash = "lesson=revisions&step=one-transaction"));
  await page.locator(css.step("one-transaction", "ready")).waitFor();
  await settled(page);
  assert.deepEqual(
    [await id(page, "terminal-input").inputValue(), await id(page, "terminal-node").inputValue()],
    ["", ""],
  );
  const left =
    "[data-testid=run], [data-testid=popover], :checked[type=radio], .time, .time-bar, .picture-leases";
  assert.equal(await page.locator(left).count(), 0);
  assert.doesNotMatch(await id(page, "pictures").innerText(), /left/);

  // The preparation of a step that the learner leaves at once does not go on in the next one.
  await page.evaluate(() => (location.hash = "lesson=operations&step=quota"));
  await page.locator(css.step("quota")).waitFor();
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
  const page = await openPage(t, "#course", { viewport });
  await withoutEngine(page, async () => {
    await page.evaluate(() => (location.hash = "lesson=operations&step=quota"));
    await page.locator(css.step("quota", "preparing")).waitFor();
    await id(page, "terminal-input").press("Enter");
    await id(page, "notice").getByText("not ready yet").waitFor();
    const has = async (state) => (await page.locator(`.run-button:${state}`).count()) > 0;
    assert.deepEqual([await has("enabled"), await has("disabled")], [false, true]);
  });

  await begin(page, "elections", "failover");
  await id(page, "choice").first().check();
  await page.keyboard.press("3");
  await page.keyboard.press("Alt+c");
  await lab(page).until({ state: { nodes: [{ id: 3, condition: "down" }] } });
});

test("a link from a lesson opens its step at that moment, and the lesson stays", async (t) => {
  const page = await openSite(t, "#lesson=keys&step=prefixes");
  await sees(state(page, "ready"));
  await succeeds(page, "put /services/db/1 mine");
  await lab(page).pause();
  await id(page, "open-laboratory").click();
  await choose(page, "share", "copy-link");
  await page.waitForURL(/#run=[\w-]+&lesson=keys&step=prefixes$/);
  assert.equal(await id(page, "run").count(), 1);
  const hash = await lab(page).trace_hash();

  const other = await openSite(t, new URL(page.url()).hash);
  assert.equal(await lab(other).trace_hash(), hash, "`ready` has not waited for the link");
  await other.locator(css.step("prefixes", "ready")).waitFor();
  assert.deepEqual(await other.locator(css.COMMAND).allInnerTexts(), [
    "put /services/db/1 mine",
  ]);
  await id(other, "pause").click();
  await succeeds(other, "get /services/api/ --prefix");
  await comes(state(other, "done"));
  await id(page, "back-to-lesson").click();
  await id(page, "next").click();
  await page.locator(css.step("ranges", "ready")).waitFor();
  assert.equal(await id(page, "run").count(), 0);
});

test("a phone shows three entries of five logs, and the IDs of leases", async (t) => {
  const page = await openPage(t, "#course", { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });
  for (const step of ["old-log", "conflict"]) {
    await begin(page, "raft-logs", step);
    for (const node of [1, 2, 3, 4, 5])
      await sees(id(page, `grid-${node}`).locator(css.LOG_ENTRY).nth(2));
    assert.deepEqual(await hidden(page, [[css.LOG_ENTRY]]), []);
  }
  await begin(page, "leases", "revoke");
  await sees(page.locator(".lease").nth(1));
  const { leases } = await lab(page).leases();
  const wanted = leases.map((lease) => [".lease", lease.id]);
  assert.deepEqual(await hidden(page, wanted), []);
});

test("a key that was deleted long ago is not shown as not written yet", async (t) => {
  const page = await openPage(t, "#course", { viewport });
  await begin(page, "keys", "no-folders");
  await succeeds(page, "put /a 1");
  await sees(page.locator(`${css.KEY_ROW}:not(.is-expected)`));
  await succeeds(page, "del /a");
  for (let value = 1; value <= 10; value += 1) await succeeds(page, `put /b ${value}`);
  await sees(page.locator(css.KEY_ROW, { hasText: "/b 10" }));
  assert.deepEqual(await page.locator(`${css.KEY_ROW}.is-expected .key`).allInnerTexts(), ["/a/b"]);
});

test("the operations of a transaction stay inside their branches", async (t) => {
  const page = await openPage(t, "#course", { viewport });
  await begin(page, "kubernetes", "conflict");
  await id(page, "run-button").first().click();
  await comes(page.locator(".branch.is-taken"));
  for (const [name, layout] of Object.entries(LAYOUTS)) {
    await arrange(page, layout);
    const spills = (all) => all.some((it) => it.scrollWidth > it.clientWidth + 1);
    assert.equal(await page.locator(".branch, .ideas").evaluateAll(spills), false, name);
  }
});
