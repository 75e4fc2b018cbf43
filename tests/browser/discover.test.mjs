// The two steps in which a learner discovers a rule. `lab/lessons/tests/course/discover.rs` tests
// their experiments without a page.
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { LONG, assert, lab, leader, ready, violations } from "./harness.mjs";
import { state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, openSite } from "./tabs.mjs";
import { sees } from "./time.mjs";
import { id } from "./visitor.mjs";

const QUICK = { reducedMotion: "reduce", viewport: { width: 1280, height: 720 } };

const shows = (page, name, hasText) => id(page, name).filter({ hasText }).waitFor();
const progress = (page) => page.evaluate(() => localStorage.getItem("coracle-lessons"));

async function isClear(page, name) {
  // `clarity` takes text that has scrolled behind the heading for an overlap.
  await page.locator(css.LESSON_PANE).evaluate((pane) => pane.scrollTo({ top: 0, behavior: "instant" }));
  assert.deepEqual([...(await clarity(page, name)), ...(await violations(page))], []);
}

test("two groups must overlap from three nodes on, of five and of four", LONG, async (t) => {
  const page = await openPage(t, "#lesson=elections&step=two-majorities", QUICK);
  const press = async (...names) => {
    for (const name of names) await id(page, name).press("Enter");
  };
  await press("size-2", "seat-A1", "seat-A2", "seat-B3", "seat-B4");
  await shows(page, "overlap", "No overlap");
  await press("claim");
  await shows(page, "verdict", "Too small");
  await press("size-4", "claim");
  await shows(page, "verdict", "so must smaller ones");
  await press("size-3", "claim");
  await shows(page, "verdict", "would need 6 nodes, and there are only 5");
  await sees(state(page, "done"), "detached");
  await press("claim", "size-3", "claim");
  await sees(state(page, "done"));
  await isClear(page, "two-majorities");
  assert.equal(await progress(page), null);
});

test("the vote always splits without randomness, and seldom with much of it", LONG, async (t) => {
  const page = await openSite(t, "#lesson=elections&step=discover", QUICK);
  await id(page, "choice").first().check();
  // Results for positions that the slider has left must not count for this one.
  for (const spread of ["135", "5", "60", "0"]) await id(page, "spread").fill(spread);
  await page.locator("[data-testid=goal].is-reached").waitFor();
  assert.doesNotMatch(await id(page, "elections").innerText(), /with no split vote/);
  await shows(page, "predicted", "The lowest-numbered node wins.");
  assert.equal(await id(page, "choice").count(), 0, "the prediction can change after the result");
  await shows(page, "election", /split votes, no leader after/);
  await id(page, "spread").press("End");
  // Each wait covers only a few elections, so that a slow machine meets its deadline.
  for (let count = 10; count <= 100; count += 10) {
    await page.waitForFunction((count) => {
      const { dataset, textContent } = document.querySelector("[data-testid=elections]");
      return textContent.includes("at 135 ms") && dataset.count >= count;
    }, count);
  }
  await sees(state(page, "done"));
  assert.equal(await progress(page), null);

  await id(page, "plot").press("Home");
  await shows(page, "election", "No split vote");
  await isClear(page, "discover");
  const [, term, winner] = /Term (\d+)\s+Node (\d) times out first/.exec(await id(page, "election").innerText());
  const address = await id(page, "replay").evaluate((link) => link.href);
  await page.goto("about:blank");
  await page.goto(address);
  await ready(page);
  assert.ok((await lab(page).state()).nodes.every((it) => it.term < term), "the election is still to come");
  await lab(page).run(1_000);
  const replayed = leader(await lab(page).state());
  assert.deepEqual([replayed.id, replayed.term], [Number(winner), term]);
});
