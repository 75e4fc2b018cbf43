// Runs the tests and the manual's examples of a released package with today's package.
//
//     released.js REPOSITORY COMMIT
//
// The short run has the suite in Node only, and leaves out the released tests with faults.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { resolve } from "node:path";
import { connect } from "coracle";
import { HANG_MS, startSingle } from "./processes.js";

/** By commit: the titles of tests that expect a wrong result. The changelog lists each correction. */
const CORRECTED = {
  // All expect that a watch tests its connection only after four minutes.
  "3637d15": [
    "a watch is quiet for minutes, then notices a dead connection",
    "a watch uses a WebSocket, and keeps it while it is idle",
    "an idle watch resumes from the last report of progress but one",
  ],
};
const WITH_FAULTS = [
  ["table.js", "test-store", "test-store-1", "coracle"],
  ["objects.js"],
  ["tls.js"],
  ["counter.js", "coracle", "10"],
];

const [repository, commit] = process.argv.slice(2);
const env = { ...process.env, CORACLE_LONG: "0" };
const node = (...words) => execFileSync(process.execPath, words, { env, stdio: "inherit" });
const archive = resolve("released.tar");
mkdirSync("released/app", { recursive: true });
execFileSync("git", ["-C", repository, "archive", "--output", archive, commit, "docs", "tests"]);
execFileSync("tar", ["-xf", archive, "-C", "released"]);
const tests = resolve(["released/tests/npm", "released/tests/client"].find(existsSync));

node(`${tests}/examples.mjs`, resolve("released/app"));
node("faults/manual.js", "released/docs/javascript.md");

const { url, stop } = await startSingle("coracle", "http");
await connect(url, { timeoutMs: HANG_MS }).get("any");
const { control, close } = await (await import(`${tests}/links.mjs`)).startLinks(url);
const results = await (await import(`${tests}/suite.js`)).run(connect, { url, control });
close();
await stop();
const failed = results.filter(({ error }) => error);
console.log(`${commit}: ${results.length} tests`, failed);
assert.ok(results.length > failed.length);
assert.deepEqual(failed.map(({ name }) => name).sort(), CORRECTED[commit] ?? []);

if (process.env.CORACLE_LONG && existsSync(`${tests}/faults`)) {
  for (const words of WITH_FAULTS) node(`${tests}/faults/run.mjs`, ...words);
}
