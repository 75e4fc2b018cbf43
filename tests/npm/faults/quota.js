// A store at its default quota fits Cloudflare's Free plan, even while it restores its own snapshot.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, statSync } from "node:fs";
import { connect } from "coracle";
import { execute, variable } from "../install.mjs";
import { folder, HANG_MS } from "./processes.js";
import { withEdge } from "./workerd.js";

const FREE_PLAN_BYTES = 1e9;
const data = mkdtempSync(`${folder}/data-`);

/** @param {object} vars @param {(tools: object) => Promise<void>} work */
const deploy = (vars, work) =>
  withEdge({ main: "worker.js", prepare() {}, vars: { CORACLE_SECRET: "s", ...vars }, data }, (url) => {
    const store = connect(url, { secret: "s", timeoutMs: HANG_MS });
    const flags = [`--endpoints=${url}`, "--auth-jwt-token=s", `--command-timeout=${2 * HANG_MS}ms`];
    return work({
      ctl: (...words) => execute(variable("CORACLE_BIN"), ["ctl", ...flags, ...words]),
      quota: async () => Number((await store.call("/v3/maintenance/status")).dbSizeQuota),
      async putMegabytes(count) {
        await store.get("none");
        for (let number = 0; number < count; number++) await store.put(`${number}`, "v".repeat(1e6));
      },
    });
  });

await deploy({}, async ({ ctl, quota, putMegabytes }) => {
  await assert.rejects(putMegabytes(256), /database space exceeded/);
  await ctl("snapshot", "save", `${folder}/full.db`);
  const { stderr } = await ctl("snapshot", "upload", "--replace", `${folder}/full.db`);
  assert.match(stderr, /^Warning: .* rows, and Cloudflare's Free plan/);
  assert.equal(await quota(), 200 * 2 ** 20);
});
// SQLite's file does not shrink, so its size is the peak.
const files = readdirSync(data, { recursive: true }).filter((name) => name.endsWith(".sqlite"));
const peak = Math.max(...files.map((name) => statSync(`${data}/${name}`).size));
console.log(`the object has stored up to ${peak} bytes`);
assert.ok(peak < FREE_PLAN_BYTES);

await deploy({ CORACLE_QUOTA_BACKEND_BYTES: 3e8 }, async ({ ctl, putMegabytes }) => {
  await ctl("alarm", "disarm");
  await putMegabytes(20);
});
for (const _ of [1, 2]) await deploy({}, ({ putMegabytes }) => putMegabytes(2));
