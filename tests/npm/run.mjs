// Installs the packed package in an empty folder, and runs the suite in Node, workerd and Chromium.
//
//     node run.mjs URL[,SECRET]...
//
// The tests compact each store and enable its authentication, so it must be one for tests, on
// 127.0.0.1.
// CORACLE_PACKAGE is the .tgz, CORACLE_WORKERD and CORACLE_CHROMIUM are the programs, and
// CORACLE_NODE_MODULES contains esbuild and playwright-core.
import { copyFile, mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { bundle, execute, require, variable, withPackage, withWorkerd } from "./install.mjs";
import { startLinks } from "./links.mjs";

/** The time after which a runtime counts as stuck. */
const RUN_MS = 400_000;
const isLong = (process.env.CORACLE_LONG ?? "0") !== "0";
const IMPORTS = 'import { connect } from "coracle"; import { run } from "./suite.js";';

/** The process must end by itself and without a warning, which tests `close`. */
async function inNode(folder, target) {
  const main = "console.log(JSON.stringify(await run(connect, JSON.parse(process.argv[1]))));";
  const words = ["--input-type=module", "--eval", IMPORTS + main, JSON.stringify(target)];
  const { stdout, stderr } = await execute(process.execPath, words, {
    cwd: folder,
    timeout: RUN_MS,
  });
  if (stderr) throw new Error(stderr);
  return JSON.parse(stdout);
}

async function inWorkerd(folder, target) {
  const app = await mkdtemp(join(folder, "app-"));
  await bundle(join(folder, "worker.js"), join(app, "worker.js"));
  await copyFile(new URL("workerd.capnp", import.meta.url), join(app, "workerd.capnp"));
  const signal = AbortSignal.timeout(RUN_MS);
  const request = { method: "POST", body: JSON.stringify(target), signal };
  return withWorkerd(app, ["workerd.capnp"], async (url) => (await fetch(url, request)).json());
}

async function inChromium(folder, target) {
  const contents = `${IMPORTS} globalThis.runSuite = (target) => run(connect, target);`;
  const stdin = { contents, resolveDir: folder };
  const { outputFiles } = await require("esbuild").build({ stdin, bundle: true, write: false });
  const browser = await require("playwright-core").chromium.launch({
    executablePath: variable("CORACLE_CHROMIUM"),
    args: ["--no-sandbox", "--disable-gpu", "--disable-background-networking"],
  });
  // `evaluate` has no timeout, but fails when the browser closes.
  const timer = setTimeout(() => browser.close(), RUN_MS);
  try {
    const page = await browser.newPage();
    const uncaught = [];
    page.on("pageerror", (error) => uncaught.push({ name: "uncaught", error: error.stack }));
    await page.goto(target.control);
    await page.addScriptTag({ content: outputFiles[0].text });
    return [...(await page.evaluate((target) => globalThis.runSuite(target), target)), ...uncaught];
  } finally {
    clearTimeout(timer);
    await browser.close();
  }
}

const RUNTIMES = Object.entries({ workerd: inWorkerd, Node: inNode, Chromium: inChromium });

/** Tests each store in another runtime, and in the long run also in the remaining ones. */
async function testStore(folder, argument, index) {
  const [, url, secret] = /^([^,]*)(?:,(.*))?$/s.exec(argument);
  for (const offset of isLong ? RUNTIMES.keys() : [0]) {
    const [runtime, runIn] = RUNTIMES[(index + offset) % RUNTIMES.length];
    const [{ control, close }, start] = [await startLinks(url), Date.now()];
    const results = await runIn(folder, { url, secret, control, isLong })
      .catch((error) => [{ name: "the runtime", error: error.stack }])
      .finally(close);
    const failures = results.filter(({ error }) => error);
    const seconds = ((Date.now() - start) / 1000).toFixed(1);
    const passed = results.length - failures.length;
    const summary = `${passed} passed, ${failures.length} failed, ${seconds} s`;
    console.log(`${runtime}, ${url}: ${summary}`);
    for (const { name, error } of failures) console.log(`FAILED: ${name}\n${error}\n`);
    if (failures.length > 0 || passed === 0) process.exitCode = 1;
  }
}

const stores = process.argv.slice(2);
if (stores.length === 0) throw new Error("usage: node run.mjs URL[,SECRET]...");
await withPackage(async (folder) => {
  for (const name of ["suite.js", "worker.js"]) {
    await copyFile(new URL(name, import.meta.url), join(folder, name));
  }
  await Promise.all(stores.map((store, index) => testStore(folder, store, index)));
});
