// Closing a client or aborting a call leaves no unhandled rejection in workerd, also with the
// manual's compatibility date, at which the runtime reports rejections early.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bundle } from "../install.mjs";
import { CALLS, WAITS } from "./endings.js";
import { unlessHanging } from "./processes.js";
import { withEdge } from "./workerd.js";

const prepare = (app) => bundle("faults/rejections-worker.js", `${app}/main.js`);
const configure = (configuration) => Object.assign(configuration, { compatibility_date: "2026-01-01" });

test("no ending leaves an unhandled rejection", (t) =>
  withEdge({ main: "main.js", prepare, configure, vars: {} }, async (url) => {
    const ask = async (path) => (await unlessHanging(fetch(`${url}/${path}`))).json();
    assert.deepEqual((await ask("control")).unhandled, ["control"]);
    assert.deepEqual(await ask("reset"), { value: "after the reset", unhandled: [] });
    for (const target of ["stub", "function"]) {
      for (const name of Object.keys({ ...CALLS, ...WAITS })) {
        await t.test(`${name} (${target})`, async () => {
          const { succeeded, failed, unhandled } = await ask(`${name}?target=${target}`);
          assert.deepEqual(unhandled, []);
          assert.ok(failed > 0 && (succeeded > 0 || name in WAITS), `${succeeded} and ${failed}`);
        });
      }
    }
  }));
