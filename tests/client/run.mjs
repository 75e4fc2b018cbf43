// Installs the packed package in an empty folder, and runs the suite in Node, workerd and Chromium.
//
//     node run.mjs URL[,SECRET]...
//
// The tests compact each store and enable its authentication, so it must be one for tests, on
// 127.0.0.1.
// CORACLE_PACKAGE is the .tgz, CORACLE_WORKERD and CORACLE_CHROMIUM are the programs, and
// CORACLE_NODE_MODULES contains esbuild and playwright-core.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFile, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import net from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { startLinks } from "./links.mjs";

/** The time after which a runtime counts as stuck. */
const RUN_MS = 150_000;
const execute = promisify(execFile);

function variable(name) {
  if (!process.env[name]) throw new Error(`${name} is not set`);
  return resolve(process.env[name]);
}

const require = createRequire(`${variable("CORACLE_NODE_MODULES")}/`);
const esbuild = require("esbuild");

async function install(folder) {
  await writeFile(join(folder, "package.json"), '{ "private": true, "type": "module" }');
  const quiet = ["--no-audit", "--no-fund", "--no-update-notifier", "--cache", "npm-cache"];
  const words = ["install", "--offline", ...quiet, variable("CORACLE_PACKAGE")];
  await execute("npm", words, { cwd: folder });
  for (const name of ["suite.js", "worker.js"]) {
    await copyFile(new URL(name, import.meta.url), join(folder, name));
  }
}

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

async function freePort() {
  const server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

async function inWorkerd(folder, target) {
  const app = await mkdtemp(join(folder, "app-"));
  // These are wrangler's settings.
  await esbuild.build({
    entryPoints: [join(folder, "worker.js")],
    outfile: join(app, "worker.js"),
    bundle: true,
    format: "esm",
    target: "es2024",
    keepNames: true,
    conditions: ["workerd", "worker", "browser"],
    external: ["cloudflare:*"],
  });
  await copyFile(new URL("workerd.capnp", import.meta.url), join(app, "workerd.capnp"));
  const address = `127.0.0.1:${await freePort()}`;
  const words = ["serve", `--socket-addr=http=${address}`, "workerd.capnp"];
  const child = spawn(variable("CORACLE_WORKERD"), words, { cwd: app, stdio: "pipe" });
  const ended = once(child, "close");
  let said = "";
  for (const output of [child.stdout, child.stderr]) {
    output.on("data", (text) => {
      said += text;
    });
  }
  const request = { method: "POST", body: JSON.stringify(target) };
  const signal = AbortSignal.timeout(RUN_MS);
  try {
    for (;;) {
      try {
        return await (await fetch(`http://${address}`, { ...request, signal })).json();
      } catch (error) {
        const isStarting = error.cause?.code === "ECONNREFUSED" && child.exitCode === null;
        if (!isStarting) throw new Error(`${error}\n${said}`);
        await sleep(50);
      }
    }
  } finally {
    child.kill("SIGKILL");
    await ended;
  }
}

async function inChromium(folder, target) {
  const contents = `${IMPORTS} globalThis.runSuite = (target) => run(connect, target);`;
  const stdin = { contents, resolveDir: folder };
  const { outputFiles } = await esbuild.build({ stdin, bundle: true, write: false });
  const browser = await require("playwright-core").chromium.launch({
    executablePath: variable("CORACLE_CHROMIUM"),
    args: ["--no-sandbox", "--disable-gpu", "--disable-background-networking"],
  });
  try {
    const page = await browser.newPage();
    const uncaught = [];
    page.on("pageerror", (error) => uncaught.push({ name: "uncaught", error: error.stack }));
    await page.goto(target.control);
    await page.addScriptTag({ content: outputFiles[0].text });
    return [...(await page.evaluate((target) => globalThis.runSuite(target), target)), ...uncaught];
  } finally {
    await browser.close();
  }
}

const RUNTIMES = Object.entries({ Node: inNode, workerd: inWorkerd, Chromium: inChromium });

/** Tests one store in one runtime after the other. Each store begins with another runtime. */
async function testStore(folder, argument, index) {
  const [, url, secret] = /^([^,]*)(?:,(.*))?$/s.exec(argument);
  for (const offset of RUNTIMES.keys()) {
    const [runtime, runIn] = RUNTIMES[(index + offset) % RUNTIMES.length];
    const [{ control, close }, start] = [await startLinks(url), Date.now()];
    const results = await runIn(folder, { url, secret, control })
      .catch((error) => [{ name: "the runtime", error: error.stack }])
      .finally(close);
    const failures = results.filter(({ error }) => error);
    const seconds = ((Date.now() - start) / 1000).toFixed(1);
    const passed = results.length - failures.length;
    console.log(`${runtime}, ${url}: ${passed} passed, ${failures.length} failed, ${seconds} s`);
    for (const { name, error } of failures) console.log(`FAILED: ${name}\n${error}\n`);
    if (failures.length > 0 || passed === 0) process.exitCode = 1;
  }
}

const stores = process.argv.slice(2);
if (stores.length === 0) throw new Error("usage: node run.mjs URL[,SECRET]...");
const folder = await mkdtemp(join(tmpdir(), "coracle-package-"));
try {
  await install(folder);
  await Promise.all(stores.map((store, index) => testStore(folder, store, index)));
} finally {
  await rm(folder, { recursive: true, force: true, maxRetries: 5 });
}
