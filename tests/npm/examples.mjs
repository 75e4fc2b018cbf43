// Uses the packed package: runs the store for tests, and builds the Worker of docs/edge.md.
//
//     node examples.mjs FOLDER
//
// It needs the same variables as run.mjs.
import { copyFile, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { bundle, execute, withPackage } from "./install.mjs";

/** The first block of code after `heading` in a page of the manual. */
async function block(page, heading, language) {
  const text = await readFile(new URL(`../../docs/${page}`, import.meta.url), "utf8");
  return text.split(heading)[1].split(`\`\`\`${language}\n`)[1].split("```")[0];
}

/** Writes what `wrangler deploy` would upload to the folder `app`. */
async function buildWorker(folder, app) {
  const configuration = JSON.parse(await block("edge.md", "## Quick start", "json"));
  const main = join(folder, configuration.main);
  await writeFile(main, await block("edge.md", "## Quick start", "js"));
  await bundle(main, join(app, "worker.js"));
  await copyFile(join(folder, "node_modules/coracle/coracle.wasm"), join(app, "coracle.wasm"));
  const bundled = { ...configuration, main: "worker.js", no_bundle: true };
  await writeFile(join(app, "wrangler.json"), JSON.stringify(bundled));
}

/** The process must end by itself, although the stores still have leases. */
async function runTests(folder) {
  const example = await block("javascript.md", "## Testing with Vitest or node:test", "js");
  await writeFile(join(folder, "example.js"), example);
  const tests = ["store.js", "store-timers.js"];
  for (const name of tests) await copyFile(new URL(name, import.meta.url), join(folder, name));
  for (const name of ["example.js", ...tests]) {
    await execute(process.execPath, [name], { cwd: folder, timeout: 600_000 });
  }
}

await withPackage(async (folder) => {
  await runTests(folder);
  await buildWorker(folder, process.argv[2]);
});
