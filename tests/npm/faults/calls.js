// Ways to call the client that must keep working, transactions that compete, and mirrors. All run
// in the store for tests, mostly while its clock stands still.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { connect } from "coracle";
import { TestStore } from "coracle/testing";

test("a lease is given up with any argument that a handler gets", async () => {
  const client = new TestStore().connect();
  const lists = [["SIGTERM", 15], [0], [null], [new Event("unload")], [new Error()], [{ signal: "x" }]];
  for (const given of lists) {
    const lease = await client.lease();
    await client.put("key", "", { lease });
    const { release } = await client.lock("lock");
    const { resign } = await client.elect("election", "");
    await Promise.all([lease.revoke, release, resign].map((end) => end(...given)));
    assert.deepEqual((await client.list("")).entries, []);
  }
});

test("methods serve as callbacks, and results as options", async () => {
  const store = new TestStore();
  const [client] = [{ fetch: (request) => store.fetch(request) }].map(connect);
  const lock = await client.lock("lock");
  await client.put("a", "1", lock);
  const listed = await client.list("");
  await client.put("a", "2", await client.get("a"));
  assert.equal((await client.get("a", listed)).value, "1");
  const [entry] = await Promise.all(["a"].map(client.get, client));
  assert.equal(entry.lease, lock.lease);
  assert.deepEqual(await client.transact((tx) => Promise.all(["a"].map(tx.get))), [entry]);
  await client.transact((tx) => new Set(["a"]).forEach(tx.delete));
  assert.equal(await client.get("a", { limit: undefined, signal: null }), undefined);
  await assert.rejects(client.put("a", "", await client.lease()), TypeError);
  await assert.rejects(client.delete("a", lock), TypeError);
  await assert.rejects(client.txn({ success: [] }, lock), TypeError);
  await assert.rejects(client.lock("other", await client.lease()), TypeError);
  new EventEmitter().on("end", client.revoke.bind(client, lock.lease)).emit("end", "SIGINT", 2);
  assert.ok(lock.signal.aborted);
  await client.close();
});

test("calls that would do nothing throw", async () => {
  const client = new TestStore().connect();
  const calls = [
    () => client.txn({}),
    () => client.txn({ success: Array(1) }),
    () => client.transact(function* () {}),
    () => client.transact((tx) => tx.get("a", { revision: 1 })),
    () => client.lock("lock", {}, () => {}),
    () => client.watch(""),
    () => client.mirror({ from: "z", to: "a" }),
    () => new TestStore().crash(1, 2),
    () => TestStore.cluster(5),
  ];
  for (const call of calls) await assert.rejects(async () => call(), /TypeError|RangeError/);
  assert.ok((await client.txn({ success: [] })).succeeded);
});

const increment = async (tx, key) => tx.put(key, String(Number((await tx.get(key))?.value ?? 0) + 1));
const times = (count, call) => Promise.all(Array.from({ length: count }, (_, index) => call(index)));

test("competing transactions run about twice", async () => {
  const store = new TestStore();
  const client = store.connect();
  let runs = 0;
  await times(50, (index) =>
    (index % 2 ? client : store.connect()).namespace("n/").transact(async (tx) => {
      runs += 1;
      await increment(tx, `own/${index}`);
      await increment(tx, "sum");
    }),
  );
  assert.equal((await client.get("n/sum")).value, "50");
  assert.ok(runs <= 100, `${runs} runs`);
});

test("transactions of several clients, and nested ones, need no time", async () => {
  const store = new TestStore();
  const client = store.connect();
  await times(8, () => store.connect().transact((tx) => increment(tx, "sum")));
  let runs = 0;
  await client.transact(async (tx) => {
    await increment(tx, "sum");
    if (++runs < 3) await times(3, () => client.transact((inner) => increment(inner, "sum")));
  });
  assert.equal((await client.get("sum")).value, "15");
});

test("a transaction that keeps losing lets the others commit", async () => {
  const client = new TestStore().connect();
  let isDone = false;
  let runs = 0;
  const losing = async (tx) => {
    await increment(tx, "sum");
    if (++runs > 1 && !isDone) await client.put("sum", "0");
  };
  const quick = () => client.transact((tx) => increment(tx, "sum"));
  const earlier = [quick(), client.transact(losing, { attempts: 10 })];
  await quick();
  isDone = true;
  await Promise.all(earlier);
});

test("a transaction that hangs, throws or is aborted passes its turn on", async () => {
  const store = new TestStore();
  const client = store.connect();
  const stop = new AbortController();
  const onRepeat = (work, options) => {
    let runs = 0;
    return client.transact((tx) => (runs++ > 0 ? work(tx) : increment(tx, "sum")), options);
  };
  const winner = onRepeat(assert.fail);
  void onRepeat(() => new Promise(() => {}));
  const aborted = assert.rejects(onRepeat(assert.fail, stop), { name: "AbortError" });
  const thrown = assert.rejects(onRepeat(() => Promise.reject(new Error("own"))), /own/);
  const last = onRepeat((tx) => increment(tx, "sum"));
  await store.advance(0);
  stop.abort();
  await aborted;
  await store.until(Promise.all([winner, thrown, last]), 1000);
  assert.equal((await client.get("sum")).value, "2");
});

test("a mirror reports whole transactions, and what it has missed before a compaction", async () => {
  const store = new TestStore();
  const writer = store.connect().namespace("app/");
  const reader = store.connect();
  await writer.txn({ success: ["f/a", "f/b", "f/same"].map((put) => ({ put, value: "1" })) });
  const reports = [];
  const shown = ({ type, key, previous, entry }) => `${type} ${key} ${previous?.value} ${entry?.value}`;
  const onChange = (changes) => reports.push(changes.map(shown));
  const flags = await reader.namespace("app/").mirror("f/", { onChange });
  await writer.txn({ success: [{ put: "f/a", value: "2" }, { put: "f/0", value: "1" }] });
  await store.advance(0);
  reader.goOffline();
  await writer.put("f/a", "3");
  await writer.delete("f/b");
  await store.discardHistory();
  await store.advance(60_000);
  assert.equal(flags.get("f/a").value, "2");
  reader.goOnline();
  await store.advance(10_000);
  assert.deepEqual(reports, [
    ["put f/a 1 2", "put f/0 undefined 1"],
    ["put f/a 2 3", "delete f/b 1 undefined"],
  ]);
  assert.deepEqual({ entries: flags.entries(), revision: flags.revision }, await writer.list("f/"));
  assert.throws(() => flags.get("a"), /outside the mirror/);
  await reader.close();
  assert.throws(() => flags.get("f/a"), /closed/);
});

test("a mirror keeps keys apart that are no text, and ends when it is refused", async () => {
  const store = new TestStore();
  const client = store.connect();
  const copy = await client.mirror("");
  const absent = store.connect();
  const absentCopy = await absent.mirror("");
  for (const byte of [255, 254]) await client.put(Uint8Array.of(byte), String(byte));
  await store.advance(0);
  assert.deepEqual(copy.entries().map(({ value }) => value), ["254", "255"]);
  await client.call("/v3/auth/user/add", { name: "root", options: { no_password: true } });
  await client.call("/v3/auth/user/grant", { user: "root", role: "root" });
  const aborted = once(copy.signal, "abort");
  absent.goOffline();
  await client.call("/v3/auth/enable");
  await store.until(aborted);
  assert.throws(copy.entries, /permission denied/);
  // A mirror that had no watch to cancel is rejected when it reconnects.
  assert.equal(absentCopy.entries().length, 2);
  absent.goOnline();
  await store.until(once(absentCopy.signal, "abort"));
  assert.throws(absentCopy.entries, /user name is empty/);
});
