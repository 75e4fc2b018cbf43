// Tests that a `TestStore` fires the timers of the application under test.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { connect } from "coracle";
import { TestStore } from "coracle/testing";

// No test waits for an hour of real time, so only a store can fire such a timer.
const [SECOND, HOUR] = [1_000, 3_600_000];

function storeWithFakeTimers() {
  const store = new TestStore();
  store.useFakeTimers();
  return store;
}

/** @type {Record<string, (millis: number) => Promise<unknown>>} */
const PAUSES = {
  "the global setTimeout": (millis) => new Promise((resolve) => setTimeout(resolve, millis)),
  "node:timers/promises": (millis) => sleep(millis),
  promisify: (millis) => promisify(setTimeout)(millis),
  "AbortSignal.timeout": (millis) =>
    new Promise((resolve) => AbortSignal.timeout(millis).addEventListener("abort", resolve)),
};

for (const [name, pause] of Object.entries(PAUSES)) {
  test(`an application that backs off with ${name} outlasts an outage`, async () => {
    for (const store of [new TestStore(), await TestStore.cluster()]) {
      const client = store.connect({ timeoutMs: SECOND });
      client.goOffline();
      let failures = 0;
      async function write() {
        for (; ; await pause(2 * SECOND)) {
          if (await client.put("a", "1").catch(() => false)) return;
          if (++failures === 2) client.goOnline();
        }
      }
      const start = store.now();
      await store.until(write());
      assert.ok(store.now() - start >= 4 * SECOND);
      assert.equal((await client.get("a")).value, "1");
    }
  });

  test(`${name} fires at the exact time of the store`, async () => {
    const store = storeWithFakeTimers();
    await store.advance(5 * SECOND);
    const start = store.now();
    const fired = pause(HOUR).then(() => store.now());
    await store.advance(2 * HOUR);
    assert.equal((await fired) - start, HOUR);
  });

  test(`${name} still fires in real time`, async () => {
    const store = new TestStore();
    const start = store.now();
    // A timeout signal does not keep the process running.
    const running = setInterval(() => {}, HOUR);
    await pause(5);
    clearInterval(running);
    assert.equal(store.now(), start);
  });
}

test("a deadline and a lease expire in the order of the store's time", async () => {
  const store = new TestStore();
  const [holder, waiter] = [store.connect(), store.connect()];
  await holder.lock("job", { ttl: 10 });
  holder.goOffline();
  const [early, late] = [8, 12].map((seconds) =>
    waiter.lock("job", { signal: AbortSignal.timeout(seconds * SECOND) }),
  );
  await assert.rejects(store.until(early), { name: "TimeoutError" });
  assert.equal((await store.until(late)).signal.aborted, false);
});

test("real time waits while a store advances, and catches up afterwards", async () => {
  const store = storeWithFakeTimers();
  const start = store.now();
  const fired = Object.values(PAUSES).map((pause) => pause(20).then(() => store.now() - start));
  const afterwards = sleep(30).then(() => store.now() - start);
  // The real timers become due before the store reaches them.
  setTimeout(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50), 1);
  await store.advance(25);
  assert.deepEqual(await Promise.all([...fired, afterwards]), [20, 20, 20, 20, 25]);
});

test("a timer fires once, with its arguments and its asynchronous context", async () => {
  const [store, context, calls] = [storeWithFakeTimers(), new AsyncLocalStorage(), []];
  const record = (...given) => calls.push([context.getStore(), ...given]);
  context.run("request", () => setTimeout(record, 20, "a", "b"));
  await store.advance(SECOND);
  await sleep(40);
  await store.advance(SECOND);
  assert.deepEqual(calls, [["request", "a", "b"]]);
});

test("a cancelled timer does not fire", async () => {
  const store = storeWithFakeTimers();
  const cancels = [clearTimeout, clearInterval, (it) => it.close(), (it) => clearTimeout(+it)];
  const fired = [];
  const timers = cancels.map((_, index) => setTimeout(() => fired.push(index), HOUR));
  const controller = new AbortController();
  const slept = sleep(HOUR, 0, { signal: controller.signal });
  await store.advance(SECOND);
  for (const [index, cancel] of cancels.entries()) cancel(timers[index]);
  controller.abort("enough");
  await assert.rejects(slept, { name: "AbortError", cause: "enough" });
  await store.advance(HOUR);
  assert.deepEqual(fired, []);
});

test("an interval repeats, and a refreshed timeout starts again", async () => {
  const store = storeWithFakeTimers();
  const [start, ticks, timeouts] = [store.now(), [], []];
  const hours = () => (store.now() - start) / HOUR;
  const interval = setInterval(() => ticks.push(hours()) === 3 && clearInterval(interval), HOUR);
  const timeout = setTimeout(() => timeouts.push(hours()), 2 * HOUR);
  await store.advance(HOUR);
  timeout.refresh();
  await store.advance(3 * HOUR);
  timeout.refresh();
  await store.advance(3 * HOUR);
  assert.deepEqual({ ticks, timeouts }, { ticks: [1, 2, 3], timeouts: [3, 6] });
});

test("a timeout that the store has fired can be refreshed in real time", async () => {
  const store = storeWithFakeTimers();
  let fired = () => {};
  const timeout = setTimeout(() => fired(), 20);
  await store.advance(SECOND);
  await new Promise((resolve) => {
    fired = resolve;
    timeout.refresh();
  });
});

test("a watchdog keeps real time, and until says so", async () => {
  const [store, fired] = [new TestStore(), []];
  const watch = () => setTimeout(() => fired.push("watchdog"), HOUR);
  const [before, advanced, after] = [watch(), store.advance(2 * HOUR), watch()];
  await advanced;
  await assert.rejects(store.until(new Promise(() => {})), /after 60000 ms; .*useFakeTimers/);
  for (const watchdog of [before, after]) clearTimeout(watchdog);
  assert.deepEqual(fired, []);
});

test("a short pause before until is shorter than a deadline", async () => {
  const store = new TestStore();
  const signal = AbortSignal.timeout(5 * SECOND);
  await store.until(sleep(900, null, { signal }));
});

test("older timers, and those after useRealTimers, keep real time", async () => {
  const older = AbortSignal.timeout(HOUR);
  const [store, other] = [new TestStore(), new TestStore()];
  await store.advance(2 * HOUR);
  other.useRealTimers();
  const newer = AbortSignal.timeout(HOUR);
  await other.advance(2 * HOUR);
  assert.deepEqual([older.aborted, newer.aborted], [false, false]);
});

test("a client of another store keeps real time", async () => {
  const store = new TestStore();
  const client = connect({ fetch: () => new Promise(() => {}) }, { timeoutMs: HOUR });
  let isSettled = false;
  const read = client.get("a").catch(() => {
    isSettled = true;
  });
  await store.advance(3 * HOUR);
  assert.equal(isSettled, false);
  await Promise.all([client.close(), read]);
});

test("the test's own timeout keeps real time", { timeout: HOUR }, async (t) => {
  const store = new TestStore();
  await t.test("also in a subtest", { timeout: HOUR }, () => store.advance(2 * HOUR));
});

test("a mock may call back at once", async (t) => {
  t.mock.method(globalThis, "setTimeout", (callback) => callback());
  const [store, callback] = [storeWithFakeTimers(), t.mock.fn()];
  setTimeout(callback, HOUR);
  await store.advance(2 * HOUR);
  assert.equal(callback.mock.callCount(), 1);
});

test("fake timers can be enabled before or after the store is created", async (t) => {
  for (const isBefore of [true, false]) {
    if (isBefore) t.mock.timers.enable({ apis: ["setTimeout"] });
    const store = new TestStore();
    if (!isBefore) t.mock.timers.enable({ apis: ["setTimeout"] });
    const callback = t.mock.fn();
    setTimeout(callback, HOUR);
    t.mock.timers.tick(HOUR);
    await store.advance(2 * HOUR);
    assert.equal(callback.mock.callCount(), 1);
    t.mock.timers.reset();
  }
  await storeWithFakeTimers().until(sleep(HOUR / 100));
});
