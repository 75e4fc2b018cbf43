// Gives each test a clean page in a browser that all tests of its file share.
//
// Most tests share one loaded page, which discards its state on the event `coracle-reset`.
//
// The others get a new tab. Most of the cost of opening the site is launching processes, and
// downloading and compiling its WebAssembly. A host page keeps the renderer process and the compiled
// module alive, and opens each tab as a popup in that process. The tab has its own document, history,
// emulation and routes, so only the origin's storage needs a reset.
//
// A test of loading or of service workers, or with several tabs of one user, needs `browser` in
// `harness.mjs` instead.
import { after } from "node:test";
import {
  VIEWPORT, assert, browser, collectErrors, inTime, lab, launch, leader, newTab, prepare, visit,
} from "./harness.mjs";
import { settled } from "./time.mjs";
import { elected, numbersBut } from "./visitor.mjs";

const { CORACLE_URL, CORACLE_SCREENSHOTS } = process.env;
const PROGRAM = `${CORACLE_URL}coracle.wasm`;
/// Without an icon, the browser would request /favicon.ico.
const HOST_PAGE = '<!doctype html><link rel="icon" href="data:,">';
/// Pages are laid out and hit-tested in their emulated viewport, but rasterised only within the
/// real window. No check reads the screen, so a tiny window saves CPU time.
const TINY_WINDOW = CORACLE_SCREENSHOTS ? {} : { viewport: null, args: ["--window-size=16,16"] };

/// The shared browser: its `context`, its `host` page and `close`; the `test` that has its tab, and
/// the `otherOrigins` that this test has visited; and the `loaded` page that tests share.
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
  const { viewport = VIEWPORT, usesWheel, permissions, ...media } = options;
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
  return page;
}

/// A tab in a new context of the shared browser, with its own storage and renderer process.
async function isolatedTab(t, options, expected) {
  const context = await shared.context.browser().newContext({ viewport: VIEWPORT, serviceWorkers: "block", ...options });
  const checkErrors = collectErrors(context, expected);
  t.after(() => context.close().finally(checkErrors));
  await prepare(context);
  return context.newPage();
}

/// The options that can change in a loaded page.
const PAGE_OPTIONS = ["viewport", "colorScheme", "forcedColors", "reducedMotion"];
/// The options that apply to a single tab. Playwright sets the others for a whole context.
const TAB_OPTIONS = [...PAGE_OPTIONS, "usesWheel", "permissions"];
const hasOnly = (options, names) => Object.keys(options).every((name) => names.includes(name));

/// Opens an empty tab with empty storage, and closes it when the test ends. Each tab of a test is
/// a different user. `options` and `expected` are those of `browser`. Pass `usesWheel` to scroll with
/// the mouse wheel, which works only within the real window.
export async function blankTab(t, options = {}, expected = undefined) {
  if (options.realTime) return newTab(await browser(t, options, expected));
  await ensureBrowser(t);
  const canShare = !shared.test && hasOnly(options, TAB_OPTIONS);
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

/// Reserves the shared page for a test, and loads it if necessary. A test that fails or leaves the
/// document does not pass it on.
async function loadedPage(t) {
  reserve(t, async (checkErrors) => {
    const isIntact = t.passed && (await shared.loaded.evaluate(() => window.isShared));
    if (!isIntact) return resetAndCheck(checkErrors);
    // If the check fails, the reservation remains, and the next test discards the browser.
    checkErrors();
    shared.test = undefined;
  });
  if (!shared.loaded) {
    const page = await sharedTab({});
    await visit(page, "#course");
    await page.evaluate(() => (window.isShared = true));
    shared.loaded = page;
  }
  return shared.loaded;
}

/// Runs in the shared page: forgets the preferences and the state, and shows a place of the site.
function forget(place) {
  localStorage.clear();
  for (const name of ["theme", "projector", "embed"]) document.documentElement.removeAttribute(`data-${name}`);
  history.replaceState(null, "", location.pathname + place);
  scrollTo(0, 0);
  dispatchEvent(new Event("coracle-reset"));
}

/// The shared page at a place that has no cluster of its own, with a new paused one in memory.
async function resetPage(t, place, { viewport = VIEWPORT, ...media }, settings = {}) {
  const page = await loadedPage(t);
  page.layout = undefined;
  await Promise.all([
    page.cdp.send("Emulation.setTouchEmulationEnabled", { enabled: false }),
    page.setViewportSize(viewport),
    page.emulateMedia({ colorScheme: "light", forcedColors: "none", reducedMotion: "no-preference", ...media }),
    page.mouse.move(0, 0),
  ]);
  await page.evaluate(forget, place);
  const coracle = lab(page);
  await coracle.pause();
  await coracle.start({ storage: "memory", ...settings });
  const { actions } = JSON.parse(await coracle.save());
  assert.deepEqual([actions, (await coracle.state()).time_ms], [[], 0], "the cluster is not new");
  return page;
}

/// The shared page with a new paused cluster, for a test that only calls `window.coracle`.
export async function openCluster(t, settings = {}) {
  await ensureBrowser(t);
  assert.equal(shared.test, undefined, "a cluster must be the first tab of its test");
  return resetPage(t, "", {}, settings);
}

/// Shows "#laboratory", "#course" or a lesson in the shared page, whose cluster is in memory. The test
/// must not add routes, listeners, styles or init scripts: use `openSite` for that, and for tests of
/// loading or storage. A second page of a test, or one with other options, is a new tab.
export async function openPage(t, place, options = {}) {
  await ensureBrowser(t);
  if (shared.test || !hasOnly(options, PAGE_OPTIONS)) return openSite(t, place, options);
  const isLesson = place.startsWith("#lesson=");
  const page = await resetPage(t, isLesson ? "#course" : place, options);
  // As after loading, time is not paused, although its clock stands still.
  await lab(page).play();
  if (isLesson) await page.evaluate((place) => (location.hash = place), place);
  await settled(page);
  return page;
}

/// Opens the laboratory, and pauses it with a leader. Returns the page, the leader and the rest.
/// With `isNewTab`, the page is loaded for this test, and saves its cluster in the browser.
export async function visitor(t, { isNewTab, ...options } = {}) {
  const page = await (isNewTab ? openSite : openPage)(t, "#laboratory", options);
  const state = await elected(page);
  return { page, first: leader(state).id, rest: numbersBut(state, leader(state).id) };
}
