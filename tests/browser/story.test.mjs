// What the page shows without waiting for its nodes: the first picture, the recorded story, and "Undo".
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { choose } from "./controls.mjs";
import { assert, browser, lab, newTab, ready } from "./harness.mjs";
import { LAYOUTS, hidden } from "./layouts.mjs";
import * as css from "./selectors.mjs";
import { openPage } from "./tabs.mjs";
import { sees, settled, withoutEngine } from "./time.mjs";
import { elected, id, node, succeeds } from "./visitor.mjs";

const QUICK = { reducedMotion: "reduce" };
const is = (page, step, state = "ready") =>
  page.locator(css.step(step, state)).waitFor();
const drawn = async (page) => (await page.locator(css.RING).textContent()).replaceAll(/\s+/g, " ").trim();

/// Opens an address, and withholds the program until the returned function is called.
async function beforeProgram(page, path) {
  let hold;
  const held = new Promise((resolve) => (hold = resolve));
  await page.route("**/coracle.wasm", hold, { times: 1 });
  await page.goto(process.env.CORACLE_URL + path, { waitUntil: "commit" });
  await page.locator(".first-node").first().waitFor();
  return async () => {
    await (await held).continue();
    await ready(page);
    await settled(page);
  };
}

for (const name of ["laptop", "phone"]) {
  test(`on a ${name}, the first stop is in its place before the program has arrived`, async (t) => {
    const page = await newTab(await browser(t, { ...QUICK, viewport: LAYOUTS[name] }));
    const arrive = await beforeProgram(page, "raft.html");
    await page.getByRole("button", { name: "Next" }).click();
    await page.getByText("One copy is not enough").waitFor();
    await page.keyboard.press("PageUp");
    await page.locator(".client-name").waitFor();
    await page.evaluate(() => document.fonts.ready);
    assert.deepEqual(await hidden(page, [["progress"]]), []);
    const parts = [css.NODE_NUMBER, ".client-name", css.LOG_NODE, css.STORY_TEXT, ".story .primary"];
    const places = () => Promise.all(parts.map((part) => page.locator(part).boundingBox()));
    const before = await places();
    const text = await page.locator(css.STORY_TEXT).innerText();
    await arrive();
    for (const [index, { x, y }] of (await places()).entries()) {
      const distance = Math.hypot(x - before[index].x, y - before[index].y);
      assert.ok(distance < 4, `${parts[index]} has moved by ${distance} px`);
    }
    assert.equal(await page.locator(css.STORY_TEXT).innerText(), text);
    assert.equal(await drawn(page), "you put x=1 OK 1 x = 1");
    assert.deepEqual(await page.locator(".entry-label").allInnerTexts(), ["x=1"]);
    assert.equal(await page.locator(".node-crown, .node-track").count(), 0);
  });
}

test("the front page begins with its own words, leads to the course, and has no terminal", async (t) => {
  const page = await newTab(await browser(t));
  const arrive = await beforeProgram(page, "");
  const words = () => page.locator(".tour :is(h2, .tour-about)").allInnerTexts();
  const before = await words();
  await arrive();
  assert.deepEqual(await words(), before);
  for (const size of [{ width: 1280, height: 720 }, LAYOUTS.phone]) {
    await page.setViewportSize(size);
    await sees(id(page, "terminal-input"), "hidden");
    assert.deepEqual(await hidden(page, [[".entrances a"]]), []);
  }
});

test("stops and moments need no nodes, and a crash waits until they have caught up", async (t) => {
  const page = await openPage(t, "#lesson=raft&step=majority-commits", QUICK);
  await settled(page);
  await withoutEngine(page, async () => {
    await id(page, "back").click();
    await is(page, "two-leaders");
    assert.equal(await page.locator(".node-crown").count(), 2);
    await id(page, "stops").selectOption({ index: 3 });
    await page.locator(css.MESSAGE_LABEL).getByText("vote for me?").first().waitFor();
    assert.doesNotMatch(await drawn(page), /term|t\d|you|stepped down/);
    assert.equal(await id(page, "picture-logs").count(), 0);
    await id(page, "scrubber").fill("20");
    await node(page, 1).and(page.locator(css.role("follower"))).waitFor();
    for (const number of [2, 3]) {
      await node(page, number).locator(css.NODE_BODY).click();
      await id(page, "action-crash").click();
      await is(page, "election", "catching-up");
    }
  });
  await is(page, "election", "disturbed");
  await settled(page);
  const { nodes } = await lab(page).state();
  assert.deepEqual(nodes.map((it) => it.up && it.role), ["follower", false, false]);
  await id(page, "scrubber").press("ArrowLeft");
  await is(page, "election");
  assert.doesNotMatch(await drawn(page), /crashed/);
});

test("the nodes take over from the recording without a change of the picture", async (t) => {
  const page = await openPage(t, "#lesson=raft&step=commit");
  await is(page, "commit");
  const logsAndNodes = () => page.locator(`${css.LOGS} tr, ${css.NODE}`).allTextContents();
  const recorded = await logsAndNodes();
  assert.equal((await lab(page).keys()).keys[0].value, "1");
  await lab(page).run(0);
  await settled(page);
  assert.deepEqual(await logsAndNodes(), recorded);
  await lab(page).act({ crash: 3 });
  await sees(node(page, 3).getByText("crashed"));
});

test("the laboratory's actions end at the story, whose tools wait for the nodes", async (t) => {
  const page = await openPage(t, "#laboratory", QUICK);
  await elected(page);
  await choose(page, "scenarios", "preset-rolling");
  await page.evaluate(() => (location.hash = "lesson=raft&step=election"));
  await is(page, "election");
  await sees(page.locator(".story[data-state=ready]"));
  await id(page, "scrubber").fill("20");
  await withoutEngine(page, async () => {
    await id(page, "open-laboratory").click();
    await page.locator(css.step("election", "catching-up")).waitFor({ state: "attached" });
    assert.equal(await page.locator(":is(#terminal-input, [data-testid=share]):disabled").count(), 2);
  });
  await sees(page.locator("#terminal-input:enabled"));
  await sees(node(page, 1).getByText("candidate"));
});

test("a teacher's story says that it waits, and loses no click meanwhile", async (t) => {
  const page = await openPage(t, "#course", QUICK);
  const buffer = await readFile(new URL("../../www/lessons/en/02-raft.md", import.meta.url));
  await id(page, "lesson-file").setInputFiles({ name: "story.md", mimeType: "text/markdown", buffer });
  await is(page, "one-copy");
  await withoutEngine(page, async () => {
    await id(page, "next").click();
    await is(page, "one-crash", "preparing");
    assert.match(await id(page, "grid-1").textContent(), /x=1/);
    await id(page, "stops").selectOption({ index: 5 });
    await is(page, "leader", "preparing");
    await page.getByText("Preparing this stop").waitFor();
    await node(page, 1).locator(css.NODE_BODY).click();
    await id(page, "action-crash").click();
  });
  await is(page, "leader", "disturbed");
  await sees(node(page, 1).getByText("crashed"));
});

test("a challenge is played on its nodes, and Undo shows the earlier turn at once", async (t) => {
  const page = await openPage(t, "#lesson=challenges&step=elect-three", QUICK);
  const pick = async (move, number) => {
    await node(page, number).locator(css.NODE_BODY).click();
    await id(page, `pick-${move}-${number}`).click();
  };
  const withLogs = async () => (await drawn(page)) + (await page.locator(css.LOGS).textContent());
  const turn = async (move, number) => {
    await pick(move, number);
    await is(page, "elect-three");
    await settled(page);
    return withLogs();
  };
  await is(page, "elect-three");
  const before = await turn("crash", 1);
  assert.notEqual(await turn("write", 2), before);
  await withoutEngine(page, async () => {
    await id(page, "undo").click();
    await is(page, "elect-three", "preparing");
    assert.equal(await withLogs(), before);
    await pick("crash", 2);
    await pick("restart", 1);
    await id(page, "score").getByText("Waiting: 2 moves").waitFor();
  });
  await is(page, "elect-three", "done");
});

test("the laboratory opens with its menus closed, and its terminal wraps no table", async (t) => {
  const page = await openPage(t, "#laboratory");
  const controls = page.locator(":is(main, .time-bar) :is(button, input, textarea, select)[data-testid]:visible");
  assert.deepEqual(await controls.evaluateAll((all) => all.map((it) => it.dataset.testid)), [
    "partition", "heal-network", "network", "remove-node", "add",
    "view-logs", "view-diagram", "view-keys", "view-leases", "more-views",
    "client-key", "client-value", "write", "read", "read-options", "more-requests",
    "terminal-size", "terminal-input", "terminal-node",
    "step-back", "pause", "step-event", "speed", "timeline-range", "events",
  ]);
  await sees(id(page, "clock"));

  await elected(page);
  const table = await succeeds(page, "endpoint status --cluster -w table");
  const lines = await page.locator(".has-table").evaluate(
    (it) => it.offsetHeight / Number.parseFloat(getComputedStyle(it).lineHeight));
  assert.equal(Math.round(lines), table.trim().split("\n").length, "the table is wrapped");
});
