// An idle watcher of three members sends nothing while its member confirms its health. The test
// runs each check of the client itself, so that a busy machine cannot make a confirmation late.
import assert from "node:assert/strict";
import { connect } from "coracle";
import { makeLink } from "../links.mjs";
import { eventually, HANG_MS, unlessHanging } from "./processes.js";
import { withBreakable } from "./workerd.js";

const CHECK_MS = 2000;
let check;
const clock = {
  now: Date.now,
  setTimeout(callback, ms) {
    if (ms !== CHECK_MS) return setTimeout(callback, ms);
    check = callback;
  },
  clearTimeout,
};

await withBreakable(3, async (url) => {
  const { report, set, close } = await makeLink(new URL(`${url}/member/1`));
  const writer = connect(`${url}/member/2`, { timeoutMs: HANG_MS });
  const reader = connect(report.url, { clock, timeoutMs: HANG_MS });
  const confirmed = async (count) => {
    const before = report.confirmations;
    await eventually(() => report.confirmations >= before + count);
  };
  await writer.get("key");
  const watch = reader.watch("key");
  await watch.ready;
  await new Promise(setImmediate);
  check();
  await confirmed(2);
  const { sent } = report;
  for (let round = 0; round < 3; round++) {
    await writer.compact((await writer.put("other", "")).revision);
    await confirmed(3);
    check();
  }
  assert.equal(report.sent, sent);
  // The member's reports have kept the watch ahead of the compactions.
  set("open");
  await writer.put("key", "1");
  assert.equal((await unlessHanging(watch.next())).value.value, "1");
  void watch.next();
  await new Promise(setImmediate);
  check();
  await confirmed(1);
  await fetch(`${url}/test/cut/1`);
  // This read fails only after seconds, so it separates earlier confirmations from later ones.
  const isReady = async () => (await fetch(`${url}/member/1/readyz/linearizable_read`)).ok;
  assert.equal(await isReady(), false);
  const before = { ...report };
  check();
  assert.equal(await isReady(), false);
  check();
  await eventually(() => report.sent > before.sent);
  assert.equal(report.confirmations, before.confirmations);
  await reader.close();
  close();
});
