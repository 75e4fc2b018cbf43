// Meters the operations in the table of docs/edge.md, in real time, and checks its written rows.
// It prints the times that the store was awake, which depend on the machine.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "coracle";
import { bundle } from "../install.mjs";
import { enableAuth, eventually, HANG_MS, ROOT } from "./processes.js";
import { withEdge } from "./workerd.js";

/** The runtime ends an object that has slept for ten seconds. */
const HIBERNATION_MS = 12_000;
/** Longer than the time between two writes of a member's state. */
const QUIET_MS = 3000;
const ROUNDS = 3;

const get = ({ store }) => store.get("key");
const put = ({ store }) => store.put("key", "v".repeat(100));

async function fill({ store }) {
  for (let first = 0; first < 10_000; first += 100) {
    const keys = Array.from({ length: 100 }, (_, number) => `filler/${first + number}`);
    await store.txn({ success: keys.map((key) => ({ put: key, value: "v".repeat(100) })) });
  }
}

/** By the first cell of their rows. `run` is metered; `prepare` returns what it needs besides. */
const OPERATIONS = {
  "a read that wakes the store": { run: get },
  "the same with 10,000 keys": { prepare: fill, run: get },
  "the same with a lease and an idle WebSocket watch": {
    async prepare({ store }) {
      await store.grant(3600);
      await store.watch("quiet").ready;
    },
    run: get,
  },
  "the same with a user's token": {
    async prepare({ store, open }) {
      await enableAuth(store);
      const user = open(ROOT);
      await user.get("key");
      return { store: user };
    },
    run: get,
  },
  "a keep-alive that wakes the store": {
    prepare: async ({ store }) => ({ ID: await store.grant(3600) }),
    run: ({ store, ID }) => store.call("/v3/lease/keepalive", { ID }),
  },
  "a put that wakes the store": { run: put },
  "a put that wakes a store with 10,000 keys": { prepare: fill, run: put },
  "a login and a read that wake the store": {
    prepare: ({ store }) => enableAuth(store),
    run: ({ open }) => open(ROOT).get("key"),
  },
  "a lock and its release that wake the store": {
    run: async ({ store }) => (await store.lock("lock")).release(),
  },
  "a put while the store is awake": { isAwake: true, run: put },
  "a put while a store with 10,000 keys is awake": { isAwake: true, prepare: fill, run: put },
  "a read, three members": { members: 3, isAwake: true, run: get },
  "a keep-alive, three members": {
    members: 3,
    isAwake: true,
    prepare: async ({ store }) => ({ ID: await store.grant(3600) }),
    run: ({ store, ID }) => store.call("/v3/lease/keepalive", { ID }),
  },
  "a put, three members": { members: 3, isAwake: true, run: put },
};

async function meter(t, url, { members = 1, isAwake, prepare, run }) {
  const objects = members === 1 ? ["shop"] : [1, 2, 3].map((number) => `shop/member-${number}-of-3`);
  async function read() {
    const sums = {};
    for (const name of objects) {
      const counts = await (await fetch(`${url}/meter?name=${name}`)).json();
      for (const [key, count] of Object.entries(counts)) sums[key] = (sums[key] ?? 0) + count;
    }
    return sums;
  }
  /** Waits until the store has written its state, or until its object has ended. */
  const settle = () =>
    eventually(async () => {
      const before = await read();
      await sleep(isAwake ? QUIET_MS : HIBERNATION_MS);
      const after = await read();
      return (isAwake ? before.rows === after.rows : before.awakeMs === after.awakeMs) && after;
    });
  const clients = [];
  const open = (options) => {
    clients.push(connect(`${url}/store/shop`, { timeoutMs: HANG_MS, ...options }));
    return clients.at(-1);
  };
  const given = { store: open(), open };
  try {
    await get(given);
    await put(given);
    Object.assign(given, await prepare?.(given));
    // A plain watch keeps a single member awake.
    if (isAwake && members === 1) await open({ webSockets: false }).watch("quiet").ready;
    const rounds = [];
    for (let before = await settle(); rounds.length < ROUNDS; ) {
      await run(given);
      const after = await settle();
      rounds.push(Object.fromEntries(Object.keys(after).map((key) => [key, after[key] - before[key]])));
      before = after;
    }
    t.diagnostic(JSON.stringify(rounds));
    return rounds;
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

const manual = readFileSync("edge.md", "utf8");
const prepare = (app) => bundle("faults/costs-worker.js", `${app}/main.js`);

describe("costs", { concurrency: true }, () => {
  for (const [name, operation] of Object.entries(OPERATIONS)) {
    const vars = { CORACLE_MEMBERS: `${operation.members ?? 1}` };
    test(name, (t) =>
      withEdge({ main: "main.js", prepare, vars }, async (url) => {
        const rounds = await meter(t, url, operation);
        const stated = Number(manual.split(`\n| ${name} | `)[1]?.match(/\d+/));
        // The rows of a write vary with the pages that it happens to touch.
        const tolerance = stated <= 3 ? 0 : stated / 4;
        // A store that stays awake sets an alarm every 30 seconds, whatever its clients do.
        const rowsOf = ({ rows, alarmRows }) => (operation.isAwake ? rows : rows + alarmRows);
        const rows = rounds.map(rowsOf).sort((one, other) => one - other);
        const checked = stated <= 2 ? rows.at(-1) : rows[(ROUNDS - 1) / 2];
        assert.ok(Math.abs(checked - stated) <= tolerance, `${rows} rows; the manual says ${stated}`);
        if (!operation.isAwake) assert.ok(rounds.every(({ starts }) => starts === 1), "it has not slept");
      }));
  }
});
