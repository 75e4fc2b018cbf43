// Tests browsers without a required feature. The page explains each missing feature in a sentence,
// and says what still works.
import { test } from "node:test";
import { inMenu, storesIn } from "./controls.mjs";
import { assert, browser, lab, leader, newTab, open, ready } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { blankTab } from "./tabs.mjs";
import { comes, eventually, sees, settled } from "./time.mjs";
import { elected, id, node, succeeds } from "./visitor.mjs";

const { CORACLE_URL } = process.env;

/// Opens a page whose workers run `script` first, which removes a feature.
async function visit(t, { page: onPage, workers }) {
  const page = await blankTab(t, {}, /SyntaxError|(could not|failed to) start/);
  if (onPage) await page.addInitScript(onPage);
  if (workers) {
    await page.route("**/worker.js", async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, body: `${workers}\n${await response.text()}` });
    });
  }
  await page.goto(CORACLE_URL);
  return page;
}

test("without WebAssembly there is a sentence", async (t) => {
  const page = await visit(t, { page: "delete window.WebAssembly" });
  const problem = page.locator("#problem");
  await problem.waitFor();
  assert.match(await problem.innerText(), /needs WebAssembly.*documentation do not need it\./);
});

test("where the program is cut short there is a sentence", async (t) => {
  const context = await browser(t, {}, /failed to start/);
  await context.route("**/coracle.wasm", async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: (await response.body()).subarray(0, 1000) });
  });
  const page = await newTab(context);
  await page.goto(CORACLE_URL);
  const problem = page.locator("#problem");
  await problem.waitFor();
  assert.match(await problem.innerText(), /The page failed to start\..*CompileError/);
});

test("a server that does not know the media type of wasm will do", async (t) => {
  const context = await browser(t);
  await context.route("**/coracle.wasm", async (route) => {
    const response = await route.fetch();
    const headers = { ...response.headers(), "content-type": "application/octet-stream" };
    await route.fulfill({ response, headers });
  });
  const page = await newTab(context);
  await page.goto(CORACLE_URL);
  await ready(page);
  await elected(page);
});

test("without workers there is a sentence, and the page stays", async (t) => {
  const page = await visit(t, { page: "delete window.Worker" });
  const fatal = id(page, "fatal");
  await fatal.waitFor();
  assert.match(await fatal.innerText(), /could not start .*module Web Workers/s);
  await page.keyboard.press("?");
  await id(page, "help").waitFor();
  await assert.rejects(lab(page).state(), /could not start/);
});

test("where workers cannot be modules there is a sentence", async (t) => {
  // Such a browser runs the module as a plain script, which fails at its first line.
  const page = await visit(t, { workers: "this is no script" });
  const fatal = id(page, "fatal");
  await fatal.waitFor();
  assert.match(await fatal.innerText(), /module Web Workers/);
});

for (const [what, workers] of [
  ["files (OPFS)", "delete StorageManager.prototype.getDirectory;"],
  ["a place to store", "delete WorkerNavigator.prototype.storage;"],
  ["locks", "delete WorkerNavigator.prototype.locks;"],
  ["permission for locks", `LockManager.prototype.request = () =>
    Promise.reject(new DOMException("no locks here", "SecurityError"));`],
]) {
  test(`without ${what} the cluster runs in memory, and says so`, async (t) => {
    const page = await visit(t, { workers });
    const sentence = await inMenu(page, "unsaved", () => id(page, "unsaved-menu").innerText());
    assert.match(sentence, /disks are in memory and are lost when you close it\. Everything else works\./);
    await ready(page);
    await elected(page);
    await page.keyboard.press("Alt+t");
    await succeeds(page, "put a 1");
    const state = await eventually(page, "a leader", leader);
    await page.locator(css.TITLE).click();
    await page.keyboard.press(String(leader(state).id));
    await page.keyboard.press("Alt+c");
    await comes(node(page, leader(state).id).and(page.locator(css.condition("down"))));
  });
}

test("a tab waits while the page before it still holds the data", async (t) => {
  const context = await browser(t);
  const empty = '<!doctype html><link rel="icon" href="data:,">';
  await context.route("**/before", (route) =>
    route.fulfill({ contentType: "text/html", body: empty }));
  const before = await newTab(context);
  await before.goto(`${CORACLE_URL}before`);
  await before.evaluate(() => {
    const held = new Promise((release) => (window.release = release));
    navigator.locks.request("coracle", () => held);
  });
  const page = await newTab(context);
  await page.goto(CORACLE_URL);
  await before.evaluate(() => new Promise((resolve) => {
    let questions = 0;
    new BroadcastChannel("coracle").onmessage = () => {
      questions += 1;
      if (questions === 10) resolve();
    };
  }));
  await before.evaluate(() => window.release());
  await ready(page);
  await page.evaluate(() => (location.hash = "laboratory"));
  await storesIn(page, "browser");
});

test("a browser that gives no more room stops the node that wanted it, in its words", async (t) => {
  const page = await open(await browser(t));
  await elected(page);
  const session = await page.context().newCDPSession(page);
  const { origin } = new URL(CORACLE_URL);
  await session.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: 1 });
  const stopped = page.locator(css.condition("stopped")).first();
  for (let put = 0; put < 400 && !(await stopped.count()); put += 1) {
    await lab(page).exec(`put key${put} ${"v".repeat(20_000)} --command-timeout=1s`);
    await settled(page);
  }
  await comes(stopped);
  await page.keyboard.press(await stopped.getAttribute("data-node"));
  await sees(id(page, "popover").getByText(/It has stopped: .*(quota|space|room)/i));
  await session.send("Storage.overrideQuotaForOrigin", { origin });
  await page.keyboard.press("Alt+h");
  await eventually(page, "all run again", ({ nodes }) => nodes.every((node) => node.up));
});
