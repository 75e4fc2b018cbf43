// Runs a script of this folder in an empty project that has only the packed package.
//
//     node run.mjs SCRIPT [ARGUMENT]...
//
// It needs the variables of ../run.mjs, and CORACLE_BIN, ETCD_BIN and CORACLE_EDGE_APP.
import { spawnSync } from "node:child_process";
import { cp } from "node:fs/promises";
import { withPackage } from "../install.mjs";

const [script, ...words] = process.argv.slice(2);
await withPackage(async (cwd) => {
  await cp(new URL("..", import.meta.url), cwd, { recursive: true });
  await cp(new URL("../../src/edge/js", import.meta.url), `${cwd}/hosted`, { recursive: true });
  for (const page of ["javascript.md", "edge.md"]) {
    await cp(new URL(`../../../docs/${page}`, import.meta.url), `${cwd}/${page}`);
  }
  await cp(new URL("../../browser/solutions", import.meta.url), `${cwd}/solutions`, { recursive: true });
  const options = { cwd, stdio: "inherit" };
  process.exitCode = spawnSync(process.execPath, [`faults/${script}`, ...words], options).status ?? 1;
});
