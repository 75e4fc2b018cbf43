// After a rewind or a step back, every panel shows what it showed at that time.
import { readdir } from "node:fs/promises";
import { test } from "node:test";
import { choose, chooseSpeed, openEvents, showView } from "./controls.mjs";
import { LONG, assert, lab } from "./harness.mjs";
import { panels, rewind, terminal } from "./screen.mjs";
import * as css from "./selectors.mjs";
import { blankTab, openPage, visitor } from "./tabs.mjs";
import { advance, sees } from "./time.mjs";
import { elected, id, succeeds } from "./visitor.mjs";

const { CORACLE_URL } = process.env;
const QUICK = { reducedMotion: "reduce" };
const names = async (directory) =>
  (await readdir(new URL(`../../www/${directory}/en/`, import.meta.url))).map((it) => it.replace(/^\d+-|\.md$/g, ""));

/// Advances to a time that the timeline can select, and returns it.
async function nextTick(page) {
  const { time_ms: now } = await lab(page).state();
  const time = Math.ceil(now / 100) * 100 + 300;
  await advance(page, time - now);
  return time;
}

/// Reads each of the stops with `read`, forwards and then backwards, and compares the two.
async function compareDirections(name, count, { next, back, read }) {
  const forwards = [await read(1)];
  for (let stop = 2; stop <= count; stop += 1) {
    await next();
    forwards.push(await read(stop));
  }
  for (let stop = count - 1; stop >= 1; stop -= 1) {
    await back();
    assert.deepEqual(await read(stop), forwards[stop - 1], `${name}, stop ${stop}`);
  }
}

async function openScenario(page, name) {
  await chooseSpeed(page, "full");
  await choose(page, "scenarios", `scenario-${name}`);
  await page.locator(css.scenarioStop(1)).waitFor();
}

async function compareScenario(t, name) {
  const page = await openPage(t, "#laboratory", QUICK);
  await openScenario(page, name);
  await openEvents(page);
  await compareDirections(name, Number(/of (\d+)/.exec(await id(page, "guide").innerText())[1]), {
    next: () => id(page, "guide-next").click(),
    back: () => id(page, "guide-back").click(),
    read: async (stop) => {
      await page.locator(css.scenarioStop(stop)).waitFor();
      return panels(page);
    },
  });
}

for (const name of await names("scenarios")) {
  const options = ["stale-read", "compacted-watch"].includes(name) ? {} : LONG;
  test(`Back in the scenario ${name} shows each stop as it was`, options, (t) => compareScenario(t, name));
}

test("Back in every story shows each stop as it was", LONG, async (t) => {
  const page = await openPage(t, "#course", QUICK);
  const json = async (name) => (await fetch(`${CORACLE_URL}lessons/en/${name}.json`)).json();
  let stories = 0;
  for (const name of await names("lessons")) {
    const { steps } = await json(name);
    const stops = steps.slice(0, steps.findLastIndex(({ task }) => task.stop) + 1);
    const first = stops.findLastIndex(({ task }) => !task.stop) + 1;
    if (stops.length === 0) continue;
    stories += 1;
    await page.evaluate((place) => (location.hash = place), `lesson=${name}&step=${steps[first].id}`);
    await compareDirections(name, stops.length - first, {
      next: () => id(page, "next").click(),
      back: () => id(page, "back").click(),
      read: async (stop) => {
        await page.locator(css.step(steps[first + stop - 1].id, "ready")).waitFor();
        return [await panels(page), await page.locator(`${css.STORY_TEXT}, ${css.PICTURES}`).allTextContents()];
      },
    });
  }
  assert.ok(stories > 0);
});

test("Back on every question page shows each step as it was", LONG, async (t) => {
  const page = await blankTab(t, { ...QUICK, realTime: true });
  for (const name of await names("questions")) {
    await page.goto(`${CORACLE_URL}questions/${name}.html`);
    await page.locator(".stepper button").first().click();
    await compareDirections(name, await page.locator(".stepper button").count(), {
      next: () => page.locator("#next").click(),
      back: () => page.locator("#back").click(),
      read: async (stop) => {
        await page.locator("figure.is-live").waitFor();
        const frame = page.frames()[1];
        await frame.locator(`#figure[data-step="${stop}"]`).waitFor({ state: "attached" });
        await frame.evaluate(() => document.querySelector("#figure[data-state=moving]") && window.coracle.speed("full"));
        await page.locator("figure[data-state=stopped]").waitFor();
        const texts = [page.locator(".captions [aria-current]"), frame.locator("#figure")];
        return [await panels(frame), ...(await Promise.all(texts.map((it) => it.textContent())))];
      },
    });
  }
});

test("“Try it yourself” after Back continues from the stop that is shown", async (t) => {
  const page = await openPage(t, "#laboratory", QUICK);
  await openScenario(page, "stale-read");
  const [first, { time_ms: time }] = [await terminal(page), await lab(page).state()];
  await id(page, "guide-next").click();
  await page.locator(css.scenarioStop(2)).waitFor();
  // The test's clock stands still, so no time passes at this speed.
  await chooseSpeed(page, "1");
  await id(page, "guide-back").click();
  await page.locator(css.scenarioStop(1)).waitFor();
  await id(page, "guide-try").click();
  await page.locator(`${css.TERMINAL_INPUT}:focus`).waitFor();
  assert.deepEqual([await terminal(page), (await lab(page).state()).time_ms], [first, time]);
});

test("a rewind shows the keys of a node that has crashed since, and none of one that was down", async (t) => {
  const { page, rest } = await visitor(t, QUICK);
  await showView(page, "keys");
  await succeeds(page, "put x 1");
  const running = { time: await nextTick(page), shown: await panels(page) };
  await advance(page, 100);
  await lab(page).act({ crash: rest[1] });
  await succeeds(page, "put x 2");
  const down = { time: await nextTick(page), shown: await panels(page) };
  assert.match(down.shown.view[0], /not running/);
  await advance(page, 100);
  await rewind(page, running.time);
  assert.deepEqual(await panels(page), running.shown);
  await choose(page, "past", "to-now");
  await lab(page).act({ restart: rest[1] });
  await succeeds(page, "put x 3");
  await succeeds(page, "compaction 4");
  await advance(page, 1_000);
  for (const { time, shown } of [down, running]) {
    await rewind(page, time);
    assert.deepEqual(await panels(page), shown);
  }
});

test("a rewind shows an expired lease and a command's unfinished trace", async (t) => {
  const { page, first } = await visitor(t, QUICK);
  await showView(page, "leases");
  const [, lease] = /lease (\w+) granted/.exec(await succeeds(page, "lease grant 3"));
  await succeeds(page, `put --lease=${lease} session 1`);
  await lab(page).act({ isolate: first });
  await id(page, "terminal-node").selectOption(String(first));
  await id(page, "terminal-input").fill("put late 1");
  await id(page, "terminal-input").press("Enter");
  await id(page, "follow").last().click();
  const time = await nextTick(page);
  const shown = await panels(page);
  assert.match(shown.view[0], /session/);
  assert.match(shown.details[0], /not on a majority yet/);
  await advance(page, 100);
  await lab(page).act({ heal: true });
  await advance(page, 6_000);
  assert.notDeepEqual((await panels(page)).view, shown.view);
  await rewind(page, time);
  assert.deepEqual(await panels(page), shown);
});

test("a rewind shows a command as finished from the moment of its response, also after a replay", async (t) => {
  const { page } = await visitor(t, QUICK);
  const before = await nextTick(page);
  await advance(page, 200);
  await id(page, "write").click();
  await advance(page, 2_000);
  for (const isReplayed of [false, true]) {
    if (isReplayed) await lab(page).load(await lab(page).save());
    await rewind(page, before + 1_000);
    assert.deepEqual(await terminal(page), ["put x 1 → OK"]);
    await rewind(page, before);
    assert.deepEqual(await terminal(page), []);
    await choose(page, "past", "to-now");
  }
});

test("a write that a follower has forwarded is on its way to the leader", async (t) => {
  const page = await openPage(t, "#laboratory", QUICK);
  await lab(page).start({ storage: "memory", leader: 2 });
  await elected(page);
  await lab(page).act({ link: [1, 2, { delay_ms: 400 }] });
  await id(page, "write").click();
  await advance(page, 200);
  await sees(id(page, "run-status").getByText("on its way to the leader, node 2"));
});
