// Five clients increment a counter under a lock while random faults hit three real members.
//
//     counter.js coracle|etcd SECONDS
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Code, connect, LostError } from "coracle";
import { Cluster } from "./cluster.js";
import { eventually, HANG_MS, unlessHanging } from "./processes.js";

const [kind, seconds] = [process.argv[2], Number(process.argv[3])];
const TRANSIENT = [Code.Unavailable, Code.DeadlineExceeded, Code.Canceled];
const below = (count) => Math.floor(Math.random() * count);
const cluster = await Cluster.start(kind);
const judge = connect(cluster.urls, { timeoutMs: HANG_MS });
/** By fencing token: "done", "refused" or "unknown". */
const outcomes = new Map();
const report = { faults: 0, lost: 0, longestPauseMs: 0, longestWaitMs: 0 };
let [isOver, lastIncrement, holder] = [false, Date.now(), undefined];

async function increment(client) {
  const asked = Date.now();
  const lock = await client.lock("lock", { ttl: 10 });
  report.longestWaitMs = Math.max(report.longestWaitMs, Date.now() - asked);
  assert.ok(!holder || holder.signal.aborted, "two clients believe that they hold the lock");
  assert.ok(!holder || holder.token < lock.token, "a token has gone back");
  holder = lock;
  try {
    const value = String(Number((await client.get("counter"))?.value ?? 0) + 1);
    await sleep(below(200));
    const success = ["counter", `log/${lock.token}`].map((put) => ({ put, value }));
    const { succeeded } = await client.txn({ compare: [lock.guard], success });
    outcomes.set(lock.token, succeeded ? "done" : "refused");
    return succeeded;
  } catch (error) {
    outcomes.set(lock.token, error.outcomeUnknown ? "unknown" : "refused");
    throw error;
  } finally {
    await lock.release();
  }
}

/** Each client must succeed once more after the last fault. */
async function work(index) {
  const urls = [0, 1, 2].map((offset) => cluster.urls[(index + offset) % 3]);
  // The last client knows one member only, and so loses some of its locks.
  const client = connect(index === 4 ? urls[0] : urls, { webSockets: index % 2 === 0 });
  for (;;) {
    const isLast = isOver;
    const isDone = await unlessHanging(increment(client)).catch((error) => {
      if (error instanceof LostError) report.lost += 1;
      else if (!TRANSIENT.includes(error.code)) throw error;
    });
    if (!isDone) continue;
    report.longestPauseMs = Math.max(report.longestPauseMs, Date.now() - lastIncrement);
    lastIncrement = Date.now();
    if (isLast) return client.close();
  }
}

const watcher = connect(cluster.urls);
const views = [watcher, connect(cluster.urls, { webSockets: false })].map((client) => {
  const view = { client, count: 0, revision: 0 };
  void (async () => {
    for await (const { value, modRevision } of client.watch("counter", { revision: 1 })) {
      assert.equal(Number(value), ++view.count, "a watch has a gap or a repetition");
      view.revision = modRevision;
    }
  })();
  return view;
});

async function disturb() {
  const faults = ["crash", "freeze", "isolate", "cutOff", "forget", "elect"];
  for (const end = Date.now() + seconds * 1000; Date.now() < end; report.faults++) {
    await sleep(500 + below(1500));
    const [fault, member] = [faults[below(faults.length)], below(3)];
    const ms = 1000 + below(Math.min(14_000, seconds * 300));
    console.log(`${fault} ${member} for ${ms} ms, at the count ${views[0].count}`);
    await cluster[fault](member);
    await sleep(ms);
    await cluster.heal();
    await watcher.compact(Math.min(...views.map(({ revision }) => revision))).catch((error) => {
      if (![Code.OutOfRange, ...TRANSIENT].includes(error.code)) throw error;
    });
  }
  isOver = true;
}

await Promise.all([disturb(), ...[0, 1, 2, 3, 4].map(work)]);
const count = Number((await judge.get("counter")).value);
const { entries } = await judge.namespace("log/").list("");
entries.sort((one, other) => one.key - other.key);
const expected = Array.from({ length: count }, (_, index) => String(index + 1));
assert.deepEqual(entries.map(({ value }) => value), expected);
const logged = new Set(entries.map(({ key }) => Number(key)));
for (const [token, outcome] of outcomes) {
  report[outcome] = (report[outcome] ?? 0) + 1;
  if (outcome !== "unknown") assert.equal(logged.has(token), outcome === "done", `token ${token}`);
}
await eventually(() => views.every((view) => view.count === count));
console.log(kind, { count, ...report });
await Promise.all(views.map(({ client }) => client.close()));
await cluster.stop();
