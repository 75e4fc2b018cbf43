// Tests of `coracle/testing`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { TestStore } from "coracle/testing";

const [SECOND, HOUR] = [1_000, 3_600_000];

test("stores share nothing", async () => {
  const [one, other] = [new TestStore().connect(), new TestStore().connect()];
  await one.put("a", "1");
  assert.equal((await one.get("a")).value, "1");
  assert.equal(await other.get("a"), undefined);
});

test("a lease ends when the test has advanced the clock past it", async () => {
  const store = new TestStore();
  const client = store.connect();
  for (const seconds of [10, 30 * 86_400]) {
    await client.put("a", "", { lease: await client.grant(seconds) });
    await store.advance((seconds - 1) * SECOND);
    assert.ok(await client.get("a"));
    await store.advance(2 * SECOND);
    assert.equal(await client.get("a"), undefined);
  }
});

test("a lease that renews itself outlives a long advance", async () => {
  const store = new TestStore();
  const client = store.connect();
  const lease = await client.lease({ ttl: 30 });
  await client.put("a", "", { lease });
  await store.advance(HOUR / 4);
  assert.ok(await client.get("a"));
  assert.equal(lease.signal.aborted, false);
});

test("a watch continues without a gap after its client reconnects", async () => {
  const store = new TestStore();
  const [reader, writer] = [store.connect(), store.connect()];
  const watch = reader.watch({ prefix: "" });
  await watch.ready;
  const seen = [];
  const reading = (async () => {
    for await (const { key } of watch) seen.push(key);
  })();
  await writer.put("a", "");
  await store.advance(0);
  reader.disconnect();
  await writer.put("b", "");
  await store.advance(60 * SECOND);
  assert.deepEqual(seen, ["a"]);
  reader.reconnect();
  await store.advance(60 * SECOND);
  assert.deepEqual(seen, ["a", "b"]);
  await reader.close();
  await reading;
});

test("a client that has lost its lock while disconnected cleans up at once", async () => {
  const store = new TestStore();
  const client = store.connect();
  const lock = await client.lock("a", { ttl: 10 });
  await client.lock("b", { ttl: 100 });
  client.disconnect();
  await store.advance(10 * SECOND);
  await lock.release();
  await client.close();
});

test("a release does not fail because the store is unavailable", async () => {
  const store = new TestStore();
  const client = store.connect();
  const lock = await client.lock("a", { ttl: 100 });
  client.disconnect();
  await Promise.all([lock.release(), store.advance(20 * SECOND)]);
});

test("advances add up, and need a number", async () => {
  const store = new TestStore();
  const start = store.now();
  await Promise.all([store.advance(20), store.advance(30)]);
  await assert.rejects(store.advance("100"), RangeError);
  assert.equal(store.now() - start, 50);
});

test("an observation can be ended while it waits", async () => {
  const leaders = new TestStore().connect().observe("a");
  await leaders.next();
  const waiting = leaders.next();
  await leaders.return();
  assert.equal((await waiting).done, true);
});
