// How the page answers a learner's attempts, and how time waits. `crates/lessons/tests/course` judges
// many more answers, without a page. Time runs here as it does for a learner.
import { test } from "node:test";
import { assert, browser, eventually, lab, open, violations } from "./harness.mjs";
import { begin, state } from "./learner.mjs";
import { PATIENCE, id } from "./visitor.mjs";

async function type(page, line) {
  const count = await id(page, "run").count();
  await id(page, "terminal-input").fill(line);
  await id(page, "terminal-input").press("Enter");
  await id(page, "run").nth(count).waitFor(PATIENCE);
}

const says = (page, text) => id(page, "advice").filter({ hasText: text }).waitFor(PATIENCE);

/// Waits until time stands still for the learner, and checks that it stays there.
async function waits(page) {
  await id(page, "time-waits").waitFor(PATIENCE);
  const now = async () => (await lab(page).state()).time_ms;
  let [before, after] = [undefined, await now()];
  for (let turn = 0; turn < 60 && before !== after; turn += 1) {
    await page.waitForTimeout(500);
    [before, after] = [after, await now()];
  }
  assert.equal(after, before, "time does not stop");
  assert.equal((await lab(page).state()).paused, false);
}

test("an attempt that misses gets a sentence, and another spelling passes", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "revisions", "the-past", { pause: false });
  await type(page, "put <b>k</b> 1");
  await says(page, "You wrote <b>k</b> = 1. This goal is still open: The value before");
  await type(page, "get /config/limit");
  await says(page, /found \/config\/limit = 80\. This is not the value/);
  await type(page, "gte /config/limit");
  await says(page, "did not accept the command");
  await type(page, "get --rev 4 -w json --prefix /config");
  await state(page, "done").waitFor(PATIENCE);

  await begin(page, "elections", "old-leader", { pause: false });
  await lab(page).act({ crash: 2 });
  await says(page, /Node 2 has crashed\. This goal needs node \d to be cut off/);
});

test("a step that can no longer be solved says so, and leads back", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "reads", "snapshot", { pause: false });
  await type(page, "compaction 3");
  await says(page, "can no longer be solved. Revision 2 is compacted");
  assert.deepEqual(await violations(page, [".classroom"]), []);
  await id(page, "go-back").click();
  await id(page, "advice").waitFor({ state: "detached" });
  await state(page, "ready").waitFor(PATIENCE);
  await type(page, "get /account/ --prefix --rev=2");
  await state(page, "done").waitFor(PATIENCE);
});

test("time waits while the learner types a lease's number, unless told to run", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "leases", "keep-alive", { pause: false });
  await type(page, "lease grant 3");
  await waits(page);
  const [{ id: lease }] = (await lab(page).leases()).leases;
  await type(page, `put /services/web-1 up --lease=${lease}`);
  await page.locator(".goals .is-reached").waitFor(PATIENCE);
  await waits(page);
  assert.equal((await lab(page).keys({ prefix: "/services/" })).count, 1);
  await id(page, "let-time-run").click();
  await eventually(page, "the lease has ended", ({ nodes }) => nodes[0].revision === "3");
  assert.equal(await id(page, "time-waits").count(), 0);
});

test("time waits between the buttons of a write whose leader hears nothing", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "writes", "unknown", { pause: false });
  const press = (number) => id(page, "run-button").nth(number).click();
  await press(0);
  await waits(page);
  await press(1);
  await page.locator(".goals .is-reached").waitFor(PATIENCE);
  await waits(page);
  await press(2);
  await id(page, "time-waits").waitFor({ state: "detached" });
  await lab(page).run(20_000);
  await id(page, "speed-1").click();
  await press(3);
  await state(page, "done").waitFor(PATIENCE);
});

test("a write that follows a mistyped condition does not run alone", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "transactions", "compare-and-swap", { pause: false });
  await type(page, "txn");
  await id(page, "terminal-input").fill('value("/seats") == "2"');
  await id(page, "terminal-input").press("Enter");
  await id(page, "terminal-input").press("Enter");
  await page.locator("[data-testid=run][data-state=ended]").waitFor(PATIENCE);
  await type(page, "put /seats 1");
  await id(page, "run").filter({ hasText: "would run without its conditions" }).waitFor(PATIENCE);
  assert.equal((await lab(page).keys({ key: "/seats" })).keys[0].value, "2");
});

test("a write that the crash of its node ends has failed", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "writes", "unknown");
  const press = async (number, millis) => {
    await id(page, "run-button").nth(number).click();
    await lab(page).run(millis);
  };
  await press(0, 100);
  await press(1, 300);
  await press(2, 100);
  await id(page, "run").getByText("EOF").waitFor();
  await id(page, "goal").first().and(page.locator(".is-reached")).waitFor({ state: "attached" });
  await lab(page).run(20_000);
  await press(3, 1_000);
  await state(page, "done").waitFor(PATIENCE);
});
