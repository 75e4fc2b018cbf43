// Locks whose holder is paused or suspended, or cannot release them.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { connect, LostError } from "coracle";
import { TestStore } from "coracle/testing";
import { HANG_MS } from "./processes.js";

const TTL = 6000;

/** A client with the system's clock, whose requests go through `relay`. */
function open(t, relay = (_, pass) => pass()) {
  const store = new TestStore();
  store.useRealTimers();
  const client = connect({ fetch: (request) => relay(request, () => store.fetch(request)) });
  t.after(() => client.close());
  return client;
}

/** Makes one of the system's clocks jump, without firing a timer. */
function shift(t, clock, seconds) {
  const now = clock.now.bind(clock);
  t.mock.method(clock, "now", () => now() + seconds * 1000);
}

// The test would time out before the next keep-alive.
test("listeners learn of a suspend", { timeout: HANG_MS }, async (t) => {
  const { signal } = await open(t).lock("l", { ttl: TTL });
  const aborted = once(signal, "abort");
  shift(t, Date, TTL);
  await aborted;
  assert.ok(signal.reason instanceof LostError);
});

test("a pause counts although the system's time was set back", async (t) => {
  const { signal } = await open(t).lock("l", { ttl: TTL });
  shift(t, Date, -TTL);
  assert.equal(signal.aborted, false);
  shift(t, performance, TTL);
  assert.equal(signal.aborted, true);
});

test("withLock throws after a pause, whatever its function does", async (t) => {
  const client = open(t);
  const works = [
    () => "done",
    (locked) => locked.put("a", ""),
    (locked) => once(new EventTarget(), "never", { signal: locked.signal }),
  ];
  for (const work of works) {
    const paused = (locked) => {
      shift(t, Date, TTL);
      return work(locked);
    };
    await assert.rejects(client.withLock("l", paused, { ttl: TTL }), LostError);
  }
  assert.equal(await client.get("a"), undefined);
});

test("withLock holds the lock until writes that were not awaited have finished", async () => {
  const client = new TestStore().connect();
  await client.withLock("l", (locked) => void locked.put("a", "1"));
  assert.deepEqual((await client.list("")).entries.map(({ key }) => key), ["a"]);
});

test("withLock reports that a write's outcome is unknown, also if the lock is lost", async (t) => {
  let isBroken = false;
  const client = open(t, async (request, pass) => {
    const response = await pass();
    if (!isBroken || !request.url.endsWith("/txn")) return response;
    shift(t, Date, TTL);
    throw new Error("the response is lost");
  });
  const work = (locked) => {
    isBroken = true;
    return locked.put("a", "");
  };
  await assert.rejects(client.withLock("l", work), { name: "LostError", outcomeUnknown: true });
});

test("release and resign never throw", async (t) => {
  const denied = () => Response.json({ code: 7, message: "permission denied" }, { status: 403 });
  const client = open(t, (request, pass) => (request.url.endsWith("/revoke") ? denied() : pass()));
  await (await client.lock("a")).release();
  await (await client.lock("b")).release({ signal: AbortSignal.abort() });
  await (await client.elect("c", "")).resign();
  assert.equal(await client.withLock("d", () => "done"), "done");
  await assert.rejects((await client.lease()).revoke(), { code: 7 });
});
