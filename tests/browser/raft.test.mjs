// The story, the challenges, and the pictures in the language of the Raft paper.
import { test } from "node:test";
import { assert, lab, ready, violations } from "./harness.mjs";
import { LAYOUTS, hidden } from "./layouts.mjs";
import { begin, reach } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, openSite, visitor } from "./tabs.mjs";
import { sees } from "./time.mjs";
import { elected, id, node, press } from "./visitor.mjs";

// With reduced motion, a script's time passes at once.
const QUICK = { reducedMotion: "reduce" };
const is = (page, step, state = "ready") =>
  page.locator(css.step(step, state)).waitFor();

test("the story goes forward and back, and recovers from the reader's fault", async (t) => {
  const page = await openSite(t, "raft.html", { ...QUICK, viewport: LAYOUTS.phone, hasTouch: true });
  const { steps } = await (await fetch(`${process.env.CORACLE_URL}lessons/en/raft.json`)).json();
  const hashes = {};
  for (const step of steps) {
    await is(page, step.id);
    hashes[step.id] = await lab(page).trace_hash();
    assert.deepEqual(await hidden(page, [[css.STORY_TEXT], [".story button"]]), [], step.id);
    await page.keyboard.press("ArrowRight");
  }
  await page.keyboard.press("ArrowLeft");
  await is(page, "repair");
  assert.equal(await lab(page).trace_hash(), hashes.repair);
  assert.deepEqual(await violations(page), []);

  await page.evaluate(() => (location.hash = "lesson=raft&step=votes"));
  await is(page, "votes");
  await node(page, 1).locator(css.NODE_BODY).click();
  await id(page, "action-crash").click();
  await is(page, "votes", "disturbed");
  const session = await page.context().newCDPSession(page);
  for (const [type, x] of [["touchStart", 300], ["touchMove", 200], ["touchMove", 80], ["touchEnd"]]) {
    await session.send("Input.dispatchTouchEvent", { type, touchPoints: x ? [{ x, y: 680 }] : [] });
  }
  await is(page, "leader");
  assert.equal(await lab(page).trace_hash(), hashes.leader);
});

test("a challenge is solved with the keyboard, has a link, and fails with its rule", async (t) => {
  const page = await openPage(t, "#lesson=challenges&step=stale-leader", QUICK);
  await is(page, "stale-leader");
  await press(page, "Alt+h");
  await sees(id(page, "notice").getByText("only the listed moves"));
  // Neither a script's action nor an undone move has an effect.
  await id(page, "move-mend-2-3").press("Enter");
  await id(page, "undo").press("Enter");
  await is(page, "stale-leader");
  await lab(page).act({ heal: true });
  await page.locator(css.HEADING).focus();
  for (const move of ["mend-2-4", "mend-4-5", "read-4"]) {
    await reach(page, `move-${move}`);
    await press(page, "Enter");
  }
  await is(page, "stale-leader", "done");
  assert.match(await id(page, "score").innerText(), /Solved in 3 moves/);
  assert.equal(await page.evaluate(() => localStorage["coracle-lessons"]), "challenges/stale-leader");
  assert.deepEqual(await violations(page), []);
  const [hash, link] = [await lab(page).trace_hash(), await id(page, "solution-link").getAttribute("href")];
  await id(page, "rule").press("Enter");
  await id(page, "rule-why").getByText("rejects a candidate").waitFor();
  await page.evaluate((link) => (location.hash = link), link);
  await is(page, "stale-leader", "done");
  assert.equal(await lab(page).trace_hash(), hash);
  await sees(id(page, "no-credit"));
});

test("the table of logs shows terms, and what the leader knows of a node that is down", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "raft-logs", "missing-entries");
  const { last, entries } = await lab(page).log({ node: 1 });
  const variables = await id(page, "grid-1").locator(".variable").allInnerTexts();
  assert.deepEqual(variables.slice(1), [String(Number(last) + 1), last]);
  await sees(id(page, "grid-1").getByText(`t${entries.at(-1).term}`, { exact: true }).first());
  assert.doesNotMatch(await id(page, "pictures").innerText(), /member add|start-up/);
});

test("disks that shrink or vanish get a sentence and a new cluster", async (t) => {
  const { page } = await visitor(t, { isNewTab: true });
  // A page of the same origin. Without an icon, the browser would request /favicon.ico.
  const blank = { contentType: "text/html", body: '<link rel="icon" href="data:,">' };
  await page.route("**/blank", (route) => route.fulfill(blank));
  for (const size of [0, 4200, undefined]) {
    await lab(page).start();
    await elected(page);
    await lab(page).exec("put a 1");
    await page.goto(`${process.env.CORACLE_URL}blank`);
    await page.evaluate(async (size) => {
      const damage = async (folder) => {
        for await (const entry of folder.values()) {
          if (entry.kind === "directory") await damage(entry);
          else if (size === undefined) await folder.removeEntry(entry.name);
          else if ((await entry.getFile()).size > Math.max(size, 4096)) {
            const file = await entry.createWritable({ keepExistingData: true });
            await file.truncate(size);
            await file.close();
          }
        }
      };
      // The workers of the page that was left may still have the files open.
      const isHeld = (error) => error.name === "NoModificationAllowedError" || Promise.reject(error);
      while (await damage(await navigator.storage.getDirectory()).catch(isHeld));
    }, size);
    await page.goto(`${process.env.CORACLE_URL}#laboratory`);
    await ready(page);
    await id(page, "notice").getByText("new cluster").waitFor();
    await elected(page);
    assert.equal((await lab(page).keys()).count, 0);
  }
});
