// Runs the Worker of docs/edge.md, and the store for tests, from the packed package.
// It needs the same variables as run.mjs.
import assert from "node:assert/strict";
import { copyFile, mkdtemp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { bundle, execute, withPackage, withWorkerd } from "./install.mjs";

/** The first block of code after `heading` in a page of the manual. */
async function block(page, heading, language) {
  const text = await readFile(new URL(`../../docs/${page}`, import.meta.url), "utf8");
  return text.split(heading)[1].split(`\`\`\`${language}\n`)[1].split("```")[0];
}

/** Requests that arrive together get different numbers, so the lock excludes them. */
async function runWorker(folder, members) {
  const app = await mkdtemp(join(folder, "app-"));
  const configuration = JSON.parse(await block("edge.md", "# A store at the edge", "json"));
  await writeFile(join(folder, "index.js"), await block("edge.md", "# A store at the edge", "js"));
  await bundle(join(folder, "index.js"), join(app, configuration.main));
  await copyFile(join(folder, "node_modules/coracle/coracle.wasm"), join(app, "coracle.wasm"));
  const vars = { ...configuration.vars, CORACLE_SECRET: "open/sesame==", CORACLE_MEMBERS: members };
  const bundled = { ...configuration, vars, no_bundle: true };
  await writeFile(join(app, "wrangler.json"), JSON.stringify(bundled));
  await withWorkerd(app, ["--data-dir", "data", "wrangler.json"], async (url) => {
    const ask = async () => (await fetch(url, { signal: AbortSignal.timeout(60_000) })).text();
    assert.equal(await ask(), "invoice 1\n");
    const expected = Array.from({ length: 20 }, (_, index) => `invoice ${index + 2}\n`);
    assert.deepEqual((await Promise.all(expected.map(ask))).sort(), expected.sort());
  });
}

/** The process must end by itself, although the stores still have leases. */
async function runTests(folder) {
  const example = await block("javascript.md", "## A store for tests", "js");
  await writeFile(join(folder, "example.js"), example);
  await copyFile(new URL("store.js", import.meta.url), join(folder, "store.js"));
  for (const name of ["example.js", "store.js"]) {
    await execute(process.execPath, [name], { cwd: folder, timeout: 100_000 });
  }
}

await withPackage(async (folder) => {
  await runTests(folder);
  await runWorker(folder, 1);
  await runWorker(folder, 3);
});
