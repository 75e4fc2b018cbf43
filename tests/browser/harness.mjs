// Launches browsers, opens the site, and calls its API.
//
// xtask sets the variables: CORACLE_URL is the address of the site, CORACLE_CHROMIUM the browser,
// and CORACLE_NODE_MODULES the folder with playwright-core.
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as rest } from "node:timers/promises";

const { CORACLE_URL, CORACLE_CHROMIUM, CORACLE_NODE_MODULES } = process.env;
const require = createRequire(`${CORACLE_NODE_MODULES}/`);
const { chromium } = require("playwright-core");

const STILL = await readFile(new URL("still.js", import.meta.url), "utf8");
const FLAGS = [
  "--no-sandbox",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];
/// These save processor time in a browser that lives for a few seconds, in which optimising the
/// program costs more than it saves. With inlining enabled, every call would update feedback for
/// an optimiser that never runs. V8 ignores all flags after one that it does not know.
const SHORT_LIFE_FLAGS = [
  "--js-flags=--liftoff-only --no-wasm-inlining",
  "--disable-software-rasterizer",
  "--in-process-gpu",
];

export const VIEWPORT = { width: 1440, height: 900 };
/// The virtual milliseconds in which a cluster with any seed elects a leader.
export const ELECTION_MS = 10_000;
/// The virtual milliseconds in which an election or an action ends with the seeds of the tests.
export const EFFECT_MS = 3_000;
/// The real milliseconds after which any wait counts as a hang.
export const DEADLINE_MS = 120_000;
/// The options of a test that repeats what quicker ones show.
export const LONG = { skip: !process.env.CORACLE_LONG && "runs with --long" };

/// The result of a promise, or a failure at the deadline.
export function inTime(what, promise) {
  const error = new Error(`this does not end: ${what}`);
  return new Promise((resolve, reject) => {
    const timer = setTimeout(reject, DEADLINE_MS, error);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/// Waits in real time until `look` returns something true, and returns that. An error counts as
/// false. It is for processes and the browser; `time.mjs` waits for the laboratory.
export async function until(what, look) {
  let last;
  for (const end = Date.now() + DEADLINE_MS; Date.now() < end; await rest(50)) {
    try {
      last = await look();
      if (last) return last;
    } catch (error) {
      last = error;
    }
  }
  throw new Error(`not in time: ${what}; the last result was ${last}`);
}

/// Launches a browser with a new profile. Returns its context, and a function that closes it and
/// deletes the profile. Time passes by itself only with `realTime`. `args` are additional flags, and
/// the other options are Playwright's.
export async function launch({ realTime, args = [], ...options }) {
  const profile = await mkdtemp(join(tmpdir(), "coracle-browser-"));
  const context = await chromium.launchPersistentContext(profile, {
    executablePath: CORACLE_CHROMIUM,
    headless: true,
    args: [...FLAGS, ...(realTime ? [] : SHORT_LIFE_FLAGS), ...args],
    viewport: VIEWPORT,
    // The service worker would answer requests from its cache, and not with a test's answers.
    serviceWorkers: "block",
    ...options,
  });
  context.profile = profile;
  await prepare(context, realTime);
  const close = async () => {
    await context.close();
    await rm(profile, { recursive: true, force: true, maxRetries: 5 });
  };
  return { context, close };
}

/// Sets the deadline of a new context, and stops its clock unless `realTime`.
export async function prepare(context, realTime = false) {
  context.setDefaultTimeout(DEADLINE_MS);
  if (!realTime) await context.addInitScript(STILL);
}

/// Records the uncaught and logged errors of a context that do not match `expected`. Returns a
/// function that stops recording, and fails if there were any.
export function collectErrors(context, expected) {
  const errors = [];
  const note = (error, url) => expected?.test(error) || errors.push(url ? `${error} (${url})` : error);
  const onError = (error) => note(String(error.error()));
  const onMessage = (message) => message.type() === "error" && note(message.text(), message.location().url);
  context.on("weberror", onError).on("console", onMessage);
  return () => {
    context.off("weberror", onError).off("console", onMessage);
    assert.deepEqual(errors, [], "the page reported errors");
  };
}

/// Launches a browser for this test alone. Most tests need only a tab (`tabs.mjs`), which is much
/// cheaper. The test fails if a page reports an error, unless it is `expected`. The options are
/// those of `launch`.
export async function browser(t, options = {}, expected = undefined) {
  const { context, close } = await launch(options);
  const checkErrors = collectErrors(context, expected);
  t.after(() => close().finally(checkErrors));
  return context;
}

/// An empty tab. That of a new browser comes first, which saves starting another process.
export const newTab = async (context) =>
  context.pages().find((page) => page.url() === "about:blank") ?? context.newPage();

/// Opens the laboratory in a new tab, and waits until its cluster has started.
export async function open(context, path = "") {
  const page = await newTab(context);
  await visit(page, path);
  return page;
}

export async function visit(page, path = "") {
  await page.goto(CORACLE_URL + path);
  await ready(page);
}

/// Waits until the page's cluster has started.
export async function ready(page) {
  await page.waitForFunction(() => window.coracle !== undefined);
  await inTime("the start", page.evaluate(() => window.coracle.ready));
}

/// The calls of `window.coracle` for tests.
export function lab(page) {
  const call = (name) => (...given) =>
    inTime(name, page.evaluate(([name, given]) => window.coracle[name](...given), [name, given]));
  const names = ["state", "act", "exec", "run", "trace_hash", "save", "load", "start", "speed",
    "pause", "play", "take_over", "keys", "leases", "watches", "log", "messages", "events",
    "clients", "requests", "holds", "until", "link", "settled"];
  return Object.fromEntries(names.map((name) => [name, call(name)]));
}

/// The node that a majority follows, or undefined.
export function leader(state) {
  const followed = (id) => state.nodes.filter((node) => node.up && node.leader === id).length;
  const voters = state.nodes.filter((node) => node.role !== "learner").length;
  return state.nodes.find(
    (node) => node.up && node.role === "leader" && followed(node.id) * 2 > voters,
  );
}

/// The problems that axe-core finds in the current page or in parts of it: the rule and the element.
export async function violations(page, parts = ["html"]) {
  if (!(await page.evaluate(() => "axe" in window))) {
    const source = await readFile(require.resolve("axe-core/axe.min.js"), "utf8");
    // axe-core yields between its rules. With microtasks instead, the page cannot change meanwhile.
    const atOnce = (work, millis) => (millis ? setTimeout(work, millis) : queueMicrotask(work));
    const expression = `((setTimeout) => {${source}\n})(${atOnce})`;
    // V8 caches a compiled script for later tabs in this process, but not Playwright's `eval`.
    await (page.cdp ? page.cdp.send("Runtime.evaluate", { expression }) : page.evaluate(expression));
  }
  return page.evaluate(async (parts) => {
    await window.coracle?.settled();
    // Rules that are still experimental are switched off by default.
    const rules = { "label-content-name-mismatch": { enabled: true } };
    const options = { rules, resultTypes: ["violations"] };
    const { violations } = await window.axe.run({ include: parts }, options);
    return violations.flatMap(({ id, nodes }) => nodes.map(({ target }) => `${id}: ${target}`));
  }, parts);
}

export { assert };
