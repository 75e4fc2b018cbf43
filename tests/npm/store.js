// Tests of `coracle/testing`.
import assert from "node:assert/strict";
import { test } from "node:test";
import timers from "node:timers/promises";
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
  reader.goOffline();
  await writer.put("b", "");
  await store.advance(60 * SECOND);
  assert.deepEqual(seen, ["a"]);
  reader.goOnline();
  await store.advance(60 * SECOND);
  assert.deepEqual(seen, ["a", "b"]);
  await reader.close();
  await reading;
});

test("a client that has lost its lock while offline cleans up at once", async () => {
  const store = new TestStore();
  const client = store.connect();
  const lock = await client.lock("a", { ttl: 10 });
  await client.lock("b", { ttl: 100 });
  client.goOffline();
  await store.advance(10 * SECOND);
  await lock.release();
  await client.close();
});

test("a release does not fail because the store is unavailable", async () => {
  const store = new TestStore();
  const client = store.connect();
  const lock = await client.lock("a", { ttl: 100 });
  client.goOffline();
  await Promise.all([lock.release(), store.advance(20 * SECOND)]);
});

test("advances add up, and need a number", async () => {
  const store = new TestStore();
  const start = store.now();
  await Promise.all([store.advance(20), store.advance(30)]);
  await assert.rejects(store.advance("100"), RangeError);
  await assert.rejects(store.advance(), /needs a number of milliseconds.* not undefined$/);
  assert.equal(store.now() - start, 50);
});

test("an observation can be ended while it waits", async () => {
  const leaders = new TestStore().connect().observe("a");
  await leaders.next();
  const waiting = leaders.next();
  await leaders.return();
  assert.equal((await waiting).done, true);
});

test("the store works while all timers are fake", async (t) => {
  const names = ["setTimeout", "setInterval", "setImmediate", "queueMicrotask"];
  for (const name of names) t.mock.method(globalThis, name, () => 0);
  t.mock.method(timers, "setImmediate", () => new Promise(() => {}));
  t.mock.method(Date, "now", () => 0);
  const store = new TestStore();
  const client = store.connect();
  await client.put("a", "", { lease: await client.grant(5) });
  await store.advance(6 * SECOND);
  assert.equal(await client.get("a"), undefined);
});

test("a write says whether its outcome is unknown", async () => {
  const store = new TestStore();
  const client = store.connect();
  client.loseResponse();
  await assert.rejects(client.transact((tx) => tx.put("a", "")), { outcomeUnknown: true });
  assert.equal((await client.get("a")).version, 1);
  store.freeze();
  await assert.rejects(store.until(client.put("b", ""), 10 * SECOND), { outcomeUnknown: true });
  store.crash();
  await assert.rejects(store.until(client.put("c", ""), 10 * SECOND), { outcomeUnknown: false });
  store.heal();
  assert.equal(await client.get("c"), undefined);
});

test("the response to a revocation can be lost", async () => {
  const store = new TestStore();
  const client = store.connect();
  const lease = await client.grant(60);
  await client.put("a", "", { lease });
  client.loseResponse();
  await store.until(Promise.allSettled([client.revoke(lease)]));
  assert.equal(await client.get("a"), undefined);
  // This would fail if the fault were still armed.
  await client.put("b", "");
});

test("no fault has a name that means something else in `coracle fault`", () => {
  const store = new TestStore();
  for (const name of ["reset", "kill", "pause", "compact"]) assert.equal(store[name], undefined);
  assert.equal(store.connect().disconnect, undefined);
});

test("without a member, restart applies to those that are down, and cutOff to all", async () => {
  const store = await TestStore.cluster();
  const client = store.connect();
  await client.put("a", "1");
  assert.throws(() => store.restart(), /no member is down/);
  store.crash(2);
  store.crash(3);
  store.restart();
  assert.equal((await store.until(client.get("a"))).value, "1");
  store.cutOff();
  await assert.rejects(store.until(client.get("a")), { code: 4 });
});

test("heal ends the faults of one member, or of all members and clients", async () => {
  const store = await TestStore.cluster();
  const [client, other] = [store.connect(), store.connect()];
  client.goOffline();
  client.loseResponse();
  for (const member of [1, 2, 3]) store.crash(member);
  store.heal(1);
  await assert.rejects(store.until(other.get("a")), { code: 14 });
  store.heal();
  await store.leader();
  await store.until(client.put("a", ""));
});

test("without a majority, calls end in time, and a watch waits", async () => {
  const store = await TestStore.cluster();
  const client = store.connect();
  const [watch, lock] = [client.watch("a"), await client.lock("l", { ttl: 10 })];
  const waiter = assert.rejects(client.lock("l", { ttl: 10 }), { name: "LostError" });
  await store.advance(SECOND);
  const term = async () => Number((await client.call("/v3/maintenance/status", {})).raftTerm);
  const termBefore = await store.until(term());
  store.crash(2);
  store.freeze(3);
  const failed = (call) => assert.rejects(call, { code: 14, outcomeUnknown: false });
  await store.until(Promise.all([client.get("a"), client.put("a", "1")].map(failed)), 10 * SECOND);
  assert.ok(lock.signal.aborted);
  await store.until(waiter, 2 * SECOND);
  await store.advance(30 * SECOND);
  store.heal();
  await store.until(client.get("a"));
  await store.until(client.put("a", "2"));
  // Member 1 leaves its term and wins the next. The others have shorter logs, and raise no term.
  assert.ok((await store.until(term())) <= termBefore + 2);
  assert.equal((await store.until(watch.next(), 10 * SECOND)).value.value, "2");
});

test("an idle watch survives compactions, and a restart after them", async () => {
  const store = new TestStore();
  const client = store.connect();
  const watch = client.watch("quiet");
  await watch.ready;
  for (const _ of [1, 2]) {
    for (const value of "12") await client.put("busy", value);
    await store.discardHistory();
    await store.advance(25 * SECOND);
    store.restart(1);
    await store.advance(SECOND);
  }
  await client.put("quiet", "");
  assert.equal((await store.until(watch.next())).value.key, "quiet");
});

test("dead streams are found, also if the key or the history is gone", async () => {
  const store = new TestStore();
  const client = store.connect();
  const holder = await client.lock("l");
  const [waiter, missed] = [store.connect().lock("l"), client.watch("missed")];
  await store.advance(0);
  store.cutOff();
  store.heal();
  await Promise.all([client.put("missed", ""), holder.release()]);
  await client.put("busy", "");
  await store.discardHistory();
  const error = assert.rejects(missed.next(), { name: "CompactedError" });
  await store.until(Promise.all([waiter, error]), 10 * SECOND);
  const watches = Array.from({ length: 40 }, () => client.watch("brief"));
  await store.advance(0);
  store.cutOff();
  store.heal();
  await client.put("brief", "");
  await client.delete("brief");
  const events = await store.until(Promise.all(watches.map((watch) => watch.next())), 10 * SECOND);
  assert.ok(events.every(({ value }) => value.type === "put"));
});

test("transact starts again if its revision is compacted", async () => {
  const store = new TestStore();
  const client = store.connect();
  let runs = 0;
  const read = await client.transact(async (tx) => {
    await tx.get("a");
    if (runs++ === 0) await client.put("b", "1").then(() => store.discardHistory());
    return tx.get("b");
  });
  assert.deepEqual([read.value, runs], ["1", 2]);
});
