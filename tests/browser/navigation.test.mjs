// The visitor's cluster and terminal survive links, scenarios, lessons, Back, a reload and files.
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { choose, openEvents, openMenu, storesIn } from "./controls.mjs";
import { assert, lab, ready } from "./harness.mjs";
import { rewind, terminal } from "./screen.mjs";
import * as css from "./selectors.mjs";
import { openSite, visitor } from "./tabs.mjs";
import { advance, comes, sees, settled } from "./time.mjs";
import { elected, id, succeeds } from "./visitor.mjs";

const QUICK = { reducedMotion: "reduce" };
const keys = async (page) => (await lab(page).keys()).keys.map(({ key }) => key);
const go = (page, fragment) => page.evaluate((fragment) => (location.hash = fragment), fragment);

async function copyLink(page) {
  const before = page.url();
  await choose(page, "share", "copy-link");
  await page.waitForFunction((before) => location.href !== before, before);
  return page.url();
}

async function openScenario(page, name) {
  await choose(page, "scenarios", `scenario-${name}`);
  await page.locator(css.scenarioStop(1)).waitFor();
}

async function save(page) {
  await openMenu(page, "share");
  const [download] = await Promise.all([page.waitForEvent("download"), id(page, "save").click()]);
  return readFile(await download.path(), "utf8");
}

async function openFile(page, text) {
  await openMenu(page, "share");
  await id(page, "load").setInputFiles({ name: "a.json", mimeType: "application/json", buffer: Buffer.from(text) });
}

/// Reloads the page. Returns whether it asked first.
async function reload(page) {
  let hasAsked = false;
  const accept = (dialog) => {
    hasAsked = true;
    dialog.accept();
  };
  page.once("dialog", accept);
  await page.reload();
  page.off("dialog", accept);
  await ready(page);
  return hasAsked;
}

test("Back to a link that the tab has copied shows the visitor's own cluster", async (t) => {
  const { page } = await visitor(t, { ...QUICK, isNewTab: true });
  await succeeds(page, "put first 1");
  const link = await copyLink(page);
  await succeeds(page, "put later 1");
  await lab(page).speed("full");
  await openScenario(page, "stale-read");
  await page.goBack();
  await ready(page);
  await lab(page).pause();
  assert.equal(page.url(), link);
  assert.deepEqual(await keys(page), ["first", "later"]);
  await succeeds(page, "put afterback 1");
  const commands = ["put first 1 → OK", "put later 1 → OK", "put afterback 1 → OK"];
  assert.deepEqual(await terminal(page), commands);

  assert.equal(await reload(page), false);
  await elected(page);
  await storesIn(page, "browser");
  assert.deepEqual(await keys(page), ["afterback", "first", "later"]);
  assert.deepEqual(await terminal(page), commands);
  await id(page, "terminal-input").press("ArrowUp");
  assert.equal(await id(page, "terminal-input").inputValue(), "put afterback 1");
  await rewind(page, 300);
  await choose(page, "past", "continue-here");
  assert.deepEqual(await terminal(page), commands);
});

test("a lesson suspends a cluster in memory, with its watch, and the front page resumes it", async (t) => {
  const { page } = await visitor(t, QUICK);
  await succeeds(page, "put kept 1");
  await id(page, "terminal-input").fill("watch kept");
  await id(page, "terminal-input").press("Enter");
  await advance(page, 200);
  const { time_ms: time } = await lab(page).state();
  await go(page, "lesson=keys");
  await page.locator(css.lesson("ready")).waitFor();
  assert.deepEqual([await keys(page), await terminal(page)], [[], []]);
  await go(page, "");
  await sees(id(page, "tour"));
  assert.deepEqual([await keys(page), (await lab(page).state()).time_ms], [["kept"], time]);
  await go(page, "laboratory");
  await succeeds(page, "put kept 2");
  await comes(id(page, "run").nth(1).getByText("PUT"));
});

test("writes in a link's cluster are called unsaved, and nothing discards them without asking", async (t) => {
  const { page: author } = await visitor(t, QUICK);
  await succeeds(author, "put shared 1");
  const link = await lab(author).link();
  const page = await openSite(t, new URL(link).hash, QUICK);
  await sees(id(page, "unsaved"), "detached");
  await succeeds(page, "put mine 1");
  await sees(id(page, "notice").getByText("a reload discards your writes"));
  await sees(id(page, "unsaved"));

  await page.getByRole("link", { name: "Experiment" }).click();
  await ready(page);
  await elected(page);
  assert.deepEqual(await keys(page), []);
  // Declining stays where the visitor was.
  await go(page, "lesson=keys");
  await id(page, "consent-close").click();
  await page.waitForURL(/#laboratory$/);
  assert.deepEqual(await keys(page), []);
  await page.goBack();
  await id(page, "consent-show").click();
  await page.waitForURL(link);
  await page.getByRole("link", { name: "Experiment" }).click();
  await page.goBack();
  await ready(page);
  assert.deepEqual(await keys(page), ["mine", "shared"]);

  await choose(page, "scenarios", "scenario-lease");
  await sees(id(page, "consent").getByText("Discard your writes?"));
  await id(page, "consent-close").click();
  await settled(page);
  assert.deepEqual([page.url(), await keys(page)], [link, ["mine", "shared"]]);

  await copyLink(page);
  await sees(id(page, "unsaved"), "detached");
  await succeeds(page, "put lost 1");
  assert.equal(await reload(page), true);
  assert.deepEqual(await keys(page), ["mine", "shared"]);
});

test("a file that is no experiment is rejected, and changes nothing", async (t) => {
  const { page } = await visitor(t, QUICK);
  await succeeds(page, "put a 1");
  await id(page, "terminal-input").fill("watch x");
  await id(page, "terminal-input").press("Enter");
  await advance(page, 200);
  const saved = await lab(page).save();
  const feed = await openEvents(page);
  const screen = async () => [await terminal(page), await feed.innerText(), await lab(page).trace_hash()];
  const before = await screen();
  const files = [
    ['{"name": "package"}', "this is not a saved experiment: use a file from “Save to a file”"],
    [saved.slice(0, -9), "only the start of one"],
    [JSON.stringify({ ...JSON.parse(saved), packed_disks: "?" }), "are corrupt"],
  ];
  for (const [text, reason] of files) {
    await openFile(page, text);
    await id(page, "notice").filter({ hasText: "Nothing was changed" }).getByText(reason).waitFor();
    await sees(id(page, "consent"), "hidden");
    assert.deepEqual(await screen(), before);
  }
  assert.equal(await id(page, "run").last().getAttribute("data-state"), "running");
});

test("a saved file gives its transcript however often it is opened", async (t) => {
  const { page } = await visitor(t, QUICK);
  await succeeds(page, "put a 1");
  await succeeds(page, "put b 2");
  const [saved, transcript] = [await save(page), await terminal(page)];
  for (let time = 0; time < 2; time += 1) {
    await openFile(page, saved);
    await id(page, "consent-yes").click();
    assert.deepEqual(await terminal(page), transcript);
  }
  await lab(page).load(saved);
  assert.deepEqual(await terminal(page), transcript);
  await succeeds(page, "put c 3");
});

test("a rewound view says what a file will hold, and asks before the present is deleted", async (t) => {
  const { page } = await visitor(t, QUICK);
  const { time_ms: before } = await lab(page).state();
  await advance(page, 200);
  await succeeds(page, "put a 1");
  await rewind(page, before);
  await openMenu(page, "share");
  await sees(id(page, "save").getByText("the whole run"));
  assert.match(await save(page), /put a 1/);
  await sees(id(page, "notice").getByText("The file has the whole run up to now"));
  await choose(page, "settings", "restart-same");
  await sees(id(page, "consent"));
  await id(page, "consent-close").click();
});

test("a broken link and an unknown scenario show the visitor's own cluster", async (t) => {
  const { page } = await visitor(t, QUICK);
  await succeeds(page, "put a 1");
  for (const [fragment, notice] of [["run=abc", "This link does not work"], ["scenario=none", "scenario"]]) {
    await go(page, fragment);
    await id(page, "notice").getByText(notice).waitFor();
    assert.deepEqual([await keys(page), await terminal(page)], [["a"], ["put a 1 → OK"]]);
  }
});

test("leaving a cluster says which queued commands were not run", async (t) => {
  const { page } = await visitor(t, QUICK);
  await id(page, "terminal-input").fill("put a 1; del b");
  await id(page, "terminal-input").press("Enter");
  await settled(page);
  await go(page, "scenario=stale-read");
  await id(page, "notice").getByText("1 queued command was not run").waitFor();
});

test("only the visitor's own writes in memory make the browser ask before a reload", async (t) => {
  const page = await openSite(t, "", QUICK);
  const asks = () => page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  await lab(page).start({ storage: "memory" });
  await elected(page);
  await id(page, "tour-write").click();
  await advance(page, 500);
  assert.deepEqual([await keys(page), await asks()], [["greeting"], false]);
  await go(page, "laboratory");
  await succeeds(page, "member add four --learner --peer-urls=http://node4:2380");
  assert.equal(await asks(), true);
});

test("the front page shows the present although the laboratory was rewound", async (t) => {
  const { page } = await visitor(t, QUICK);
  await succeeds(page, "put a 1");
  await rewind(page, 100);
  await go(page, "");
  await sees(id(page, "tour"));
  assert.deepEqual(await terminal(page), ["put a 1 → OK"]);
});
