// The table of faults in docs/javascript.md: each fault hits all operations at once, and lasts
// until they have all ended.
//
//     table.js WORLD...
//
// Durations are asserted in simulated time, and only printed in real time.
import assert from "node:assert/strict";
import { Code } from "coracle";
import { enableAuth, HANG_MS, ROOT } from "./processes.js";
import { WORLDS } from "./worlds.js";

const isLong = (process.env.CORACLE_LONG ?? "0") !== "0";
const [CONTINUES_MS, WRITE_MS] = [10_000, 20_000];
const LASTING = ["killed", "paused", "cut off", "silent"];
const TRANSIENT = [Code.Unavailable, Code.DeadlineExceeded, Code.Canceled];

/** A write happens once, or fails and says whether it may have happened. */
const write = (send) => async ({ open, other }) => {
  const client = open({ timeoutMs: 10_000 });
  await other.get("key");
  return async () => {
    const error = await send(client).then(() => undefined, (failure) => failure);
    assert.ok(!error || TRANSIENT.includes(error.code), error);
    const allowed = error ? [undefined, error.outcomeUnknown && 1] : [1];
    assert.ok(allowed.includes((await other.get("key"))?.version), error);
  };
};

async function queued(client, count) {
  while ((await client.list("queue/")).entries.length < count);
}

/** The client is in the middle of a queue, so it must both take its turn and pass it on. */
const queue = (join) => async ({ open, other, ttl }) => {
  const [client, first] = [open(), await join(other, { ttl })];
  const second = join(client, { ttl });
  await queued(other, 2);
  const third = join(other, { ttl });
  await queued(other, 3);
  return async () => {
    await first[Symbol.asyncDispose]();
    const held = await second;
    assert.equal((await client.leader("queue")).key, held.key);
    await held[Symbol.asyncDispose]();
    assert.ok(first.token < held.token && held.token < (await third).token);
  };
};

/** Each function prepares an operation, and returns what continues it after the fault. */
const CELLS = {
  async get({ open }) {
    const client = open();
    await client.put("key", "1");
    return async () => assert.equal((await client.get("key")).value, "1");
  },
  put: write((client) => client.put("key", "1")),
  txn: write((client) => client.transact(async (tx) => tx.put("key", `${await tx.get("key")}`))),
  async watch({ open, other }) {
    const watch = open().watch({ prefix: "" });
    await watch.ready;
    const expect = async (type, key) => {
      const { value } = await watch.next();
      assert.deepEqual([value.type, value.key], [type, key]);
    };
    // Revocations cause the later events, because they cannot end with an unknown outcome.
    const leases = { a: await other.grant(600), b: await other.grant(600) };
    for (const [key, lease] of Object.entries(leases)) {
      await other.put(key, "", { lease });
      await expect("put", key);
    }
    const first = expect("delete", "a");
    return async () => {
      await Promise.all([first, other.revoke(leases.a)]);
      await Promise.all([expect("delete", "b"), other.revoke(leases.b)]);
    };
  },
  lock: queue((client, options) => client.lock("queue", options)),
  election: queue((client, options) => client.elect("queue", "candidate", options)),
  async observe({ open, other, ttl }) {
    const [leadership, leaders] = [await other.elect("e", "1", { ttl }), open().observe("e")];
    assert.equal((await leaders.next()).value.value, "1");
    const next = leaders.next();
    return async () => {
      await leadership.resign();
      assert.deepEqual(await next, { value: undefined, done: false });
    };
  },
};

/** A lease and a lock outlive the fault. */
async function holder({ open, other, ttl }) {
  const [lease, lock] = [await open().lease({ ttl }), await open().lock("l", { ttl })];
  await other.put("key", "", { lease });
  return async () => {
    assert.deepEqual([lease.signal.reason, lock.signal.reason], [undefined, undefined]);
    assert.ok((await other.txn({ compare: [lock.guard, { key: "key", lease }] })).succeeded);
  };
}

/** A holder that reaches no other member has lost its lock before the next one gets it. */
async function stranded(world, login, { other, prefix }) {
  const client = (world.connectToFirst ?? world.connect)(login);
  const held = await client.namespace(prefix).lock("l", { ttl: 10 });
  const reason = other.lock("l").then(() => held.signal.reason);
  return async () => {
    client.goOffline?.();
    assert.equal((await reason)?.name, "LostError");
    await client.close();
  };
}

let prefixes = 0;

/** Runs one row, and returns the seconds that each operation took. */
async function row(world, name, fault, login) {
  // In the short run, no time limit is near enough for a busy machine to reach it.
  const isTimed = world.isVirtual || isLong;
  const [ttl, timeoutMs] = isTimed ? [world.isVirtual ? 10 : 20, 10_000] : [600, HANG_MS / 3];
  const [working, holding] = [new Map(), new Map()];
  const close = (clients) => Promise.all([...clients.values()].map((each) => each.close()));
  const tools = (webSockets, clients) => {
    const prefix = `${prefixes++}/`;
    const open = (options) => {
      // With users, operations share their clients, because each login hashes a password.
      const id = login ? JSON.stringify([webSockets, options]) : clients.size;
      const all = { ...login, timeoutMs, webSockets, ...options };
      if (!clients.has(id)) clients.set(id, world.connect(all));
      return clients.get(id).namespace(prefix);
    };
    return { open, other: open(), ttl, prefix };
  };
  const prepare = (webSockets) =>
    Object.entries(CELLS).map(async ([cell, begin]) => {
      return [cell, await begin(tools(webSockets, working))];
    });
  // The store for tests has no WebSockets.
  const kinds = world.isVirtual ? [false] : [false, true];
  const cells = await world.until(Promise.all(kinds.flatMap(prepare)));
  const checkHolder = await world.until(holder(tools(true, holding)));
  const strands = isTimed && LASTING.includes(name);
  const strand = strands ? await world.until(stranded(world, login, tools(true, holding))) : null;
  await fault();
  const [start, took] = [world.now(), {}];
  const finish = async ([cell, rest]) => {
    await rest().catch((cause) => assert.fail(new Error(`${name}: ${cell}`, { cause })));
    const ms = world.now() - start;
    const limit = ["put", "txn"].includes(cell) ? WRITE_MS : CONTINUES_MS;
    assert.ok(!world.isVirtual || ms <= limit, `${name}: ${cell} took ${ms} ms`);
    took[cell] = (ms / 1000).toFixed(1);
  };
  const finished = Promise.all(cells.map(finish)).then(() => close(working));
  await world.until(Promise.all([finished, strand?.()]));
  if (isTimed) await world.sleep(Math.max(0, start + (ttl + 1) * 1000 - world.now()));
  await world.until(checkHolder());
  await world.until(close(holding));
  return Object.keys(CELLS).map((cell) => `${cell} ${took[cell]}`);
}

async function table(kind, world) {
  const run = async (name, fault, leads, login) => {
    await world.heal(leads);
    const variant = `${leads ? "leader" : "follower"}${login ? ", with users" : ""}`;
    const times = await row(world, name, fault, login);
    console.log(`${kind}, ${name} (${variant}): ${times.join(", ")}`);
  };
  for (const [name, fault] of Object.entries(world.faults)) {
    await run(name, fault, true);
    if (isLong && LASTING.includes(name)) await run(name, fault, false);
  }
  const admin = (login) => world.connect({ ...login, timeoutMs: HANG_MS });
  const compact = async (client) => client.compact((await client.put("busy", "")).revision);
  await run("compacted", () => world.until(compact(admin())), true);
  await world.until(enableAuth(admin()));
  // The watches then connect again, with their old tokens.
  const expire = async () => {
    await world.expireTokens(admin(ROOT));
    await (world.faults["cut off"] ?? world.faults.reset)();
  };
  await run("token expired", expire, false, ROOT);
}

for (const kind of process.argv.slice(2)) await WORLDS[kind]((world) => table(kind, world));
