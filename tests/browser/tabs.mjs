// Gives each test a clean tab in a browser that all tests of its file share.
//
// Most of the cost of opening the site is launching processes, and downloading and compiling its
// WebAssembly. A host page keeps the renderer process and the compiled module alive, and opens each
// test's tab as a popup in that process. The tab has its own document, history, emulation and
// routes, so only the origin's storage needs a reset.
//
// A test of loading or of service workers, or with several tabs of one user, needs `browser` in
// `harness.mjs` instead.
import { after } from "node:test";
import {
  VIEWPORT, assert, browser, collectErrors, inTime, lab, launch, leader, newTab, prepare, rememberTools, visit,
} from "./harness.mjs";
import { elected, numbersBut } from "./visitor.mjs";

const { CORACLE_URL, CORACLE_SCREENSHOTS } = process.env;
const PROGRAM = `${CORACLE_URL}coracle.wasm`;
/// Without an icon, the browser would request /favicon.ico.
const HOST_PAGE = '<!doctype html><link rel="icon" href="data:,">';
/// Pages are laid out and hit-tested in their emulated viewport, but rasterised only within the
/// real window. No check reads the screen, so a tiny window saves CPU time.
const TINY_WINDOW = CORACLE_SCREENSHOTS ? {} : { viewport: null, args: ["--window-size=16,16"] };

/// The shared browser: its `context`, its `host` page and `close`; the `test` that has its tab, and
/// the `otherOrigins` that this test has visited; and the page that `openCluster` has `loaded`.
let shared;
after(discard);

async function discard() {
  const closing = shared?.close();
  shared = undefined;
  await closing;
}

async function start() {
  const { context, close } = await launch(TINY_WINDOW);
  shared = { context, close, host: context.pages()[0], otherOrigins: new Set() };
  const address = `${CORACLE_URL}test-host`;
  await shared.host.route(address, (route) => route.fulfill({ contentType: "text/html", body: HOST_PAGE }));
  await shared.host.goto(address);
  await shared.host.unrouteAll();
  await shared.host.evaluate(() => {
    const modules = {};
    window.compiled = (url) => (modules[url] ??= WebAssembly.compileStreaming(fetch(url)));
  });
}

/// Makes the site use the host's compiled module instead of downloading its own copy.
async function reuseProgram(page) {
  page.cdp.on("Fetch.requestPaused", ({ requestId }) => {
    const responseHeaders = [{ name: "content-type", value: "application/wasm" }];
    // This fails only if the tab has navigated away or closed.
    page.cdp.send("Fetch.fulfillRequest", { requestId, responseCode: 200, responseHeaders, body: "" })
      .catch(() => {});
  });
  await page.cdp.send("Fetch.enable", { patterns: [{ urlPattern: PROGRAM }] });
  await page.addInitScript((program) => {
    const { compileStreaming } = WebAssembly;
    WebAssembly.compileStreaming = (response) =>
      response.url === program ? window.top.opener.compiled(program) : compileStreaming(response);
  }, PROGRAM);
}

/// Runs in the host page: deletes what the site has stored, and returns whatever is still there.
async function clearStorage() {
  const names = async (directory) => Array.fromAsync(directory.keys());
  // The workers of a closed tab keep their locks and files until they have exited.
  const locks = async () => Object.values(await navigator.locks.query()).flat();
  for (let [lock] = await locks(); lock; [lock] = await locks()) await navigator.locks.request(lock.name, () => {});
  const root = await navigator.storage.getDirectory();
  const isOpen = (error) => error.name === "NoModificationAllowedError" || Promise.reject(error);
  for (const name of await names(root)) {
    while (await root.removeEntry(name, { recursive: true }).catch(isOpen));
  }
  localStorage.clear();
  return [
    ...(await names(root)),
    ...[localStorage, sessionStorage].flatMap(Object.keys),
    ...[...(await locks()), ...(await indexedDB.databases())].map(({ name }) => name),
    ...(await caches.keys()),
    ...(await navigator.serviceWorker.getRegistrations()).map(({ scope }) => scope),
  ];
}

/// Closes a test's tabs and clears the storage. If anything remains, fails and discards the browser.
async function reset() {
  const { context, host, otherOrigins } = shared;
  try {
    await Promise.all(context.pages().filter((page) => page !== host).map((page) => page.close()));
    host.cdp ??= await context.newCDPSession(host);
    for (const origin of otherOrigins) {
      await host.cdp.send("Storage.clearDataForOrigin", { origin, storageTypes: "all" });
    }
    await context.clearPermissions();
    const left = [...(await inTime("the reset", host.evaluate(clearStorage))), ...(await context.cookies())];
    assert.deepEqual(left, [], "the test has left state in the shared browser");
    otherOrigins.clear();
    shared.test = shared.loaded = undefined;
  } catch (error) {
    await discard();
    throw error;
  }
}

/// Launches the shared browser if necessary.
async function ensureBrowser(t) {
  // Node skips the remaining hooks of a test after one has failed, so there may have been no reset.
  if (shared?.test && shared.test !== t) await discard();
  if (!shared) await start();
}

/// Reserves the shared storage for a test, and attributes errors to it until `release` has run.
function reserve(t, release, expected) {
  const checkErrors = collectErrors(shared.context, expected);
  shared.test = t;
  t.after(() => release(checkErrors));
}

const resetAndCheck = (checkErrors) => reset().finally(checkErrors);

async function sharedTab(options) {
  const { viewport = VIEWPORT, isNewcomer, usesWheel, permissions, ...media } = options;
  const { context, host, otherOrigins } = shared;
  const [page] = await Promise.all([context.waitForEvent("page"), host.evaluate(() => void window.open())]);
  page.on("framenavigated", (frame) => {
    const url = frame.url();
    if (url.startsWith("http") && !url.startsWith(CORACLE_URL)) otherOrigins.add(new URL(url).origin);
  });
  page.cdp = await context.newCDPSession(page);
  if (!CORACLE_SCREENSHOTS) {
    // Playwright's own method would also resize the window.
    page.setViewportSize = ({ width, height }) =>
      page.cdp.send("Emulation.setDeviceMetricsOverride", {
        width, height, deviceScaleFactor: 1, mobile: false, dontSetVisibleSize: !usesWheel,
      });
  }
  await page.setViewportSize(viewport);
  await page.emulateMedia(media);
  await reuseProgram(page);
  if (permissions) await context.grantPermissions(permissions);
  if (!isNewcomer) await rememberTools(page);
  return page;
}

/// A tab in a new context of the shared browser, with its own storage and renderer process.
async function isolatedTab(t, { isNewcomer, ...options }, expected) {
  const context = await shared.context.browser().newContext({ viewport: VIEWPORT, serviceWorkers: "block", ...options });
  const checkErrors = collectErrors(context, expected);
  t.after(() => context.close().finally(checkErrors));
  await prepare(context);
  if (!isNewcomer) await rememberTools(context);
  return context.newPage();
}

/// The options that apply to a single tab. Playwright sets the others for a whole context.
const TAB_OPTIONS = [
  "viewport", "isNewcomer", "usesWheel", "permissions", "colorScheme", "forcedColors", "reducedMotion",
];

/// Opens an empty tab with empty storage, and closes it when the test ends. Each tab of a test is
/// a different user. `options` and `expected` are those of `browser`. Pass `usesWheel` to scroll with
/// the mouse wheel, which works only within the real window.
export async function blankTab(t, options = {}, expected = undefined) {
  if (options.realTime) return newTab(await browser(t, options, expected));
  await ensureBrowser(t);
  const canShare = !shared.test && Object.keys(options).every((name) => TAB_OPTIONS.includes(name));
  if (!canShare) return isolatedTab(t, options, expected);
  if (shared.loaded) await reset();
  reserve(t, resetAndCheck, expected);
  return sharedTab(options);
}

/// Opens a path of the site in a new tab, and waits until its cluster has started.
export async function openSite(t, path = "", options = {}) {
  const page = await blankTab(t, options);
  await visit(page, path);
  return page;
}

/// A page with a new in-memory cluster, for a test that only calls `window.coracle`. Consecutive
/// tests get the same loaded page, unless one has failed. They must not click, type or navigate.
export async function openCluster(t, settings = {}) {
  await ensureBrowser(t);
  assert.equal(shared.test, undefined, "a cluster must be the first tab of its test");
  reserve(t, async (checkErrors) => {
    if (!t.passed) return resetAndCheck(checkErrors);
    // If a check fails, the reservation remains, and the next test discards the browser.
    const use = await shared.loaded.evaluate(() => ({ url: location.href, hadInput: window.hadInput }));
    checkErrors();
    assert.deepEqual(use, { url: CORACLE_URL, hadInput: false }, "the test has changed the shared page");
    shared.test = undefined;
  });
  if (!shared.loaded) {
    const page = await sharedTab({});
    await visit(page);
    await page.evaluate(() => {
      window.hadInput = false;
      for (const type of ["pointerdown", "keydown", "input"]) addEventListener(type, () => (window.hadInput = true), true);
    });
    shared.loaded = page;
  }
  const coracle = lab(shared.loaded);
  await coracle.pause();
  await coracle.start({ storage: "memory", ...settings });
  const { actions } = JSON.parse(await coracle.save());
  assert.deepEqual([actions, (await coracle.state()).time_ms], [[], 0], "the cluster is not new");
  return shared.loaded;
}

/// Opens the laboratory, and pauses it with a leader. Returns the page, the leader and the rest.
export async function visitor(t, options = {}) {
  const page = await openSite(t, "#laboratory", options);
  const state = await elected(page);
  return { page, first: leader(state).id, rest: numbersBut(state, leader(state).id) };
}
