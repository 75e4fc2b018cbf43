// A proxy refuses all requests for a while, and the store refuses writes for its quota.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, connect } from "coracle";
import { TestStore } from "coracle/testing";
import { eventually, HANG_MS, startSingle } from "./processes.js";

const REFUSALS = [
  { status: 429, body: "slow down" },
  { status: 429, body: '{"error":{"code":429,"message":"slow down"}}' },
  { status: 429, body: '{"code":8,"message":"etcdserver: too many requests"}' },
  { status: 500, body: '{"code":2,"message":"etcdserver: too many requests"}' },
  { status: 408, body: "" },
];

for (const { status, body } of REFUSALS) {
  test(`watches and locks outlast ${status} ${body}`, async (t) => {
    const store = new TestStore();
    let refusals = Infinity;
    const fetch = (request) =>
      refusals++ < 15 ? new Response(body, { status }) : store.fetch(request);
    const client = connect({ fetch }, { timeoutMs: HANG_MS });
    t.after(() => client.close());
    const lock = await client.lock("lock", { ttl: 600 });
    const mirror = await client.mirror("key");
    const watch = client.watch("key");
    await watch.ready;
    refusals = 0;
    store.restart(1);
    const written = client.put("once", "");
    if (status === 408) await assert.rejects(written, { outcomeUnknown: true });
    await store.advance(3000);
    if (status !== 408) assert.equal((await written.then(() => client.get("once"))).version, 1);
    await store.connect().put("key", "1");
    assert.equal((await watch.next()).value.value, "1");
    await eventually(() => mirror.get("key"));
    assert.equal(lock.signal.reason, undefined);
  });
}

for (const kind of ["coracle", "etcd"]) {
  test(`a full quota of ${kind} fails a call without a repetition`, async (t) => {
    const member = await startSingle(kind, "http", { "quota-backend-bytes": 1 });
    t.after(member.stop);
    const client = connect(member.url, { timeoutMs: HANG_MS });
    await client.get("any");
    const { mock } = t.mock.method(globalThis, "fetch");
    const full = { code: Code.ResourceExhausted, message: /space exceeded/, outcomeUnknown: false };
    await assert.rejects(client.put("key", "value"), full);
    await assert.rejects(client.lock("lock"), full);
    assert.equal(mock.callCount(), 2);
  });
}
