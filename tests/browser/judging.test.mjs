// How the page answers a learner's attempts, and how time waits. `lab/lessons/tests/course` judges
// many more answers, without a page. Time plays as it does for a learner, by ticks of its clock.
import { test } from "node:test";
import { assert, lab, violations } from "./harness.mjs";
import { begin, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage } from "./tabs.mjs";
import { advance, comes, eventually, passUntil, sees, tick } from "./time.mjs";
import { id } from "./visitor.mjs";

async function type(page, line) {
  const count = await id(page, "run").count();
  await id(page, "terminal-input").fill(line);
  await id(page, "terminal-input").press("Enter");
  await comes(id(page, "run").nth(count));
}

const says = (page, text) => comes(id(page, "advice").filter({ hasText: text }));

/// Waits until time stands still for the learner, and checks that it stays there.
async function waits(page) {
  await comes(id(page, "time-waits"));
  const now = async () => (await lab(page).state()).time_ms;
  let before;
  await passUntil(page, "time stops", async () => {
    const last = before;
    before = await now();
    return before === last;
  });
  for (let ticks = 0; ticks < 5; ticks += 1) await tick(page);
  assert.equal(await now(), before, "time does not stop");
  assert.equal((await lab(page).state()).paused, false);
}

test("an attempt that misses gets a sentence, and another spelling passes", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "revisions", "the-past", { pause: false });
  await type(page, "put <b>k</b> 1");
  await says(page, "You wrote <b>k</b> = 1. Still to do: Read the value");
  await type(page, "get /config/limit");
  await says(page, /found \/config\/limit = 80\. This is not the value/);
  await type(page, "gte /config/limit");
  await says(page, "did not accept the command");
  await type(page, "get --rev 4 -w json --prefix /config");
  await comes(state(page, "done"));

  await begin(page, "elections", "old-leader", { pause: false });
  await tick(page);
  await lab(page).act({ crash: 2 });
  await says(page, /Node 2 has crashed\. This goal needs node \d to be isolated/);
});

test("a step that can no longer be solved says so, and leads back", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "reads", "snapshot", { pause: false });
  await type(page, "compaction 3");
  await says(page, "can no longer be solved. Revision 2 has been compacted");
  assert.deepEqual(await violations(page, [css.CLASSROOM]), []);
  await id(page, "go-back").click();
  await sees(id(page, "advice"), "detached");
  await state(page, "ready").waitFor();
  await type(page, "get /account/ --prefix --rev=2");
  await comes(state(page, "done"));
});

test("time waits while the learner types a lease's number, unless told to run", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "leases", "keep-alive", { pause: false });
  await type(page, "lease grant 3");
  await waits(page);
  const [{ id: lease }] = (await lab(page).leases()).leases;
  await type(page, `put /services/web-1 up --lease=${lease}`);
  await comes(page.locator(".goals li.is-reached + li.is-current"));
  await waits(page);
  assert.equal((await lab(page).keys({ prefix: "/services/" })).count, 1);
  await id(page, "let-time-run").click();
  await eventually(page, "the lease has ended", ({ nodes }) => nodes[0].revision === "3");
  assert.equal(await id(page, "time-waits").count(), 0);
});

test("time waits between the buttons of a write whose leader hears nothing", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "writes", "unknown", { pause: false });
  const press = (number) => id(page, "run-button").nth(number).click();
  await press(0);
  await waits(page);
  await press(1);
  await comes(page.locator(".goals li.is-reached + li.is-current"));
  await waits(page);
  await press(2);
  await comes(id(page, "time-waits"), "detached");
  await advance(page, 20_000);
  await id(page, "speed-1").click();
  await press(3);
  await comes(state(page, "done"));
});

test("a write that follows a mistyped condition does not run alone", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "transactions", "compare-and-swap", { pause: false });
  await type(page, "txn");
  await id(page, "terminal-input").fill('value("/seats") == "2"');
  await id(page, "terminal-input").press("Enter");
  await id(page, "terminal-input").press("Enter");
  await comes(page.locator("[data-testid=run][data-state=ended]"));
  await type(page, "put /seats 1");
  await comes(id(page, "run").filter({ hasText: "would run without its conditions" }));
  assert.equal((await lab(page).keys({ key: "/seats" })).keys[0].value, "2");
});

test("a write that the crash of its node ends has failed", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "writes", "unknown");
  const press = async (number, millis) => {
    await id(page, "run-button").nth(number).click();
    await advance(page, millis);
  };
  await press(0, 100);
  await press(1, 300);
  await press(2, 100);
  await sees(id(page, "run").getByText("EOF"));
  await sees(id(page, "goal").first().and(page.locator(".is-reached")), "attached");
  await advance(page, 20_000);
  await press(3, 1_000);
  await comes(state(page, "done"));
});
