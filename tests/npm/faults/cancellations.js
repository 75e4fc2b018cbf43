// Aborts, timeouts and `close` never cancel a read-only transaction, which crashes etcd 3.5.1.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep, setImmediate as turn } from "node:timers/promises";
import { Code, connect } from "coracle";
import { execute } from "../install.mjs";
import { ca, identity, TLS_FLAGS } from "./certificates.js";
import { HANG_MS, startSingle } from "./processes.js";
import { randomOf } from "./random.js";

const ROUNDS = process.env.CORACLE_LONG ? 600 : 30;
const READ = { success: [{ get: "a" }] };

/** Two members that respond only on demand, and a client whose timers fire only on demand. */
function silentStore(t) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  const requests = [];
  const fetch = (request) =>
    new Promise((resolve) => {
      const respond = () => resolve(Response.json({ header: { revision: 1 } }));
      requests.push({ request, respond });
    });
  return {
    client: connect([{ fetch }, { fetch }]),
    requests,
    cancelled: () => requests.filter(({ request }) => request.signal.aborted).length,
    async advance(seconds) {
      for (let step = 0; step < seconds * 2; step++) {
        await turn();
        t.mock.timers.tick(500);
      }
      await turn();
    },
  };
}

test("a read-only transaction outlives its timeout, but not a dead connection", async (t) => {
  const { client, requests, cancelled, advance } = silentStore(t);
  const failed = assert.rejects(client.txn(READ), { code: Code.DeadlineExceeded });
  await advance(10);
  await failed;
  await advance(29);
  assert.deepEqual([requests.length > 2, cancelled()], [true, 0]);
  await advance(1);
  assert.equal(cancelled(), requests.length);
});

test("the loser of a hedged transaction finishes, and close waits for it briefly", async (t) => {
  const { client, requests, cancelled, advance } = silentStore(t);
  const outcome = client.txn(READ);
  await advance(1);
  requests[1].respond();
  await outcome;
  const closed = client.close().then(() => "closed");
  assert.equal(await Promise.race([closed, advance(2)]), undefined);
  await advance(1);
  assert.deepEqual([await closed, cancelled()], ["closed", 0]);
});

test("abandoned transactions are bounded, and other requests are cancelled", async (t) => {
  const { client, requests, cancelled, advance } = silentStore(t);
  const abort = async (call) => {
    const stop = new AbortController();
    const failed = assert.rejects(call(stop), { name: "AbortError" });
    await advance(0);
    stop.abort();
    await failed;
  };
  for (let count = 0; count < 200; count++) await abort((stop) => client.txn(READ, stop));
  assert.deepEqual([requests.length, cancelled()], [2 * 64, 0]);
  await abort((stop) => client.get("a", stop));
  assert.equal(cancelled(), 1);
  for (const { respond } of requests.splice(0)) respond();
  await advance(0);
  await abort((stop) => client.txn(READ, stop));
  assert.equal(requests.length, 1);
});

const prefix = { key: btoa("jobs/"), range_end: btoa("jobs0") };
// etcd reads every key for each of these ranges, which widens the window, but sends only one.
const SLOW = { success: Array(20).fill({ requestRange: { ...prefix, limit: 1, sort_order: 2 } }) };
const LARGE = { success: Array(2).fill({ get: { prefix: "jobs/" } }) };
const CALLS = [
  (client, options) => client.txn(LARGE, options),
  (client, options) => client.call("/v3/kv/txn", SLOW, options),
  (client, options) => client.lock("jobs", options),
  (client, options) => client.elect("jobs", "", options),
  (client, options) => client.withLock("free", (locked) => locked.list("jobs/"), options),
];

for (const [scheme, flags, tls] of [["http"], ["https", TLS_FLAGS, { ca, ...identity }]]) {
  test(`etcd survives calls that end at random moments, over ${scheme}`, async (t) => {
    const { url, stop } = await startSingle("etcd", scheme, flags);
    const judge = connect(url, { ...tls, timeoutMs: HANG_MS });
    t.after(() => judge.close().then(stop));
    await judge.get("ready");
    for (let batch = 0; batch < 10; batch++) {
      const put = (_, index) => ({ put: `jobs/${batch}-${index}`, value: "" });
      await judge.txn({ success: Array.from({ length: 100 }, put) });
    }
    const { below } = randomOf(scheme);
    for (let round = 0; round < ROUNDS; round++) {
      const [ending, ms] = [["abort", "timeout", "close"][round % 3], 1 + below(40)];
      const client = connect(url, { ...tls, timeoutMs: ending === "timeout" ? ms : HANG_MS });
      const signal = ending === "abort" ? AbortSignal.timeout(ms) : undefined;
      const call = CALLS[round % CALLS.length](client, { signal }).catch(() => {});
      await sleep(ms);
      await Promise.all([call, client.close()]);
    }
    if (!tls) await exitAfterClose(url);
    assert.equal((await judge.list("jobs/", { limit: 1 })).entries.length, 1);
  });
}

/** Runs a process that exits as soon as its client is closed. */
async function exitAfterClose(url) {
  const program = `
    import { connect } from "coracle";
    const client = connect("${url}");
    await client.get("connected");
    await client.call("/v3/kv/txn", ${JSON.stringify(SLOW)}, { signal: AbortSignal.timeout(10) })
      .catch(() => {});
    await client.close();
    process.exit();`;
  await execute(process.execPath, ["--input-type=module", "--eval", program]);
}
