// Runs the deployed store in workerd, inside another Worker that adds paths for tests.
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { variable, withWorkerd } from "../install.mjs";
import { folder } from "./processes.js";

/** `prepare` writes the script `main` to the folder that it gets. `work` gets the URL. */
export async function withEdge({ main, prepare, vars, configure, data = "data" }, work) {
  const app = mkdtempSync(`${folder}/edge-`);
  cpSync(variable("CORACLE_EDGE_APP"), app, { recursive: true });
  await prepare(app);
  const configuration = { ...JSON.parse(readFileSync(`${app}/wrangler.json`)), main, vars };
  configuration.compatibility_flags.push("unsafe_module");
  configure?.(configuration);
  writeFileSync(`${app}/wrangler.json`, JSON.stringify(configuration));
  return withWorkerd(app, ["--experimental", "--data-dir", data, "wrangler.json"], work);
}

/** The store with the paths of tests/src/edge/js/breakable.js. */
export function withBreakable(members, work) {
  const prepare = (app) => cpSync("hosted", app, { recursive: true });
  return withEdge({ main: "breakable.js", prepare, vars: { CORACLE_MEMBERS: `${members}` } }, work);
}
