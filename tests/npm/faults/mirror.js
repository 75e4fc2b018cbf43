// Mirrors follow a prefix while random faults and compactions hit the store.
//
//     mirror.js WORLD SECONDS
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { Code } from "coracle";
import { eventually, HANG_MS } from "./processes.js";
import { randomOf } from "./random.js";
import { WORLDS } from "./worlds.js";

const kind = process.argv[2];
const seconds = Number(process.argv[3]);
const EXPECTED = [Code.Unavailable, Code.DeadlineExceeded, Code.Canceled, Code.OutOfRange];
const report = { faults: 0, writes: 0, compactions: 0, changes: 0 };

/** A mirror, and a second copy that only its reports keep current. */
async function follow(client) {
  const reported = new Map();
  const onChange = (changes) => {
    for (const { key, entry, previous } of changes) {
      assert.deepEqual(previous, reported.get(key));
      if (entry) reported.set(key, entry);
      else reported.delete(key);
    }
    report.changes += changes.length;
    assert.deepEqual(new Map(mirror.entries().map((entry) => [entry.key, entry])), reported);
    assert.equal(mirror.get("m/left")?.value, mirror.get("m/right")?.value, "half a transaction");
  };
  const mirror = await client.mirror("m/", { onChange });
  return mirror;
}

const writes = randomOf("writes");
async function write(client) {
  const key = `m/${writes.below(500)}`;
  const value = String(writes.below(1e6));
  const success = writes.pick([
    [{ put: key, value }],
    [{ put: key, value }, { put: "m/left", value }, { put: "m/right", value }],
    [{ delete: { prefix: key } }],
    [{ put: "other", value }],
  ]);
  const { revision } = await client.txn({ success });
  report.writes += 1;
  if (writes.below(15) > 0) return;
  await client.compact(revision);
  report.compactions += 1;
}

await WORLDS[kind](async (world) => {
  const { below, pick } = randomOf("faults");
  const judge = world.connect({ timeoutMs: HANG_MS });
  const writer = world.connect({ timeoutMs: 2000 });
  await world.heal(true);
  // A client of only the first member misses whole compactions.
  const readers = [world.connect, world.connectToFirst].flatMap((open) =>
    [true, false].map((webSockets) => open({ webSockets })),
  );
  const mirrors = await Promise.all(readers.map(follow));
  const end = Date.now() + seconds * 1000;
  while (Date.now() < end || report.compactions === 0) {
    const fault = pick(Object.keys(world.faults));
    let isOver = false;
    const writing = (async () => {
      for (; !isOver; await sleep(20)) {
        await write(writer).catch((error) => assert.ok(EXPECTED.includes(error.code), error));
      }
    })();
    await sleep(below(1000));
    console.log(fault);
    await world.faults[fault]();
    await sleep(1000 + below(Math.min(12_000, seconds * 400)));
    isOver = true;
    await Promise.all([writing, world.heal(below(2) === 0)]);
    report.faults += 1;
    // No later write can hide a missed change.
    await eventually(async () => {
      const { entries } = await judge.list("m/");
      return mirrors.every((mirror) => isDeepStrictEqual(mirror.entries(), entries));
    });
  }
  assert.ok(report.changes > 0);
  console.log(kind, report);
  await Promise.all([judge, writer, ...readers].map((client) => client.close()));
});
