// Stores in workerd: stubs after a reset, eviction, restoration and deletion.
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { describe, test } from "node:test";
import { Code, connect } from "coracle";
import { enableAuth, eventually, HANG_MS, ROOT, unlessHanging } from "./processes.js";
import { withBreakable, withEdge } from "./workerd.js";

function prepare(app) {
  cpSync("node_modules/coracle/client", `${app}/client`, { recursive: true });
  cpSync("faults/objects-worker.js", `${app}/main.js`);
}

/** The system's clock. It knows its timers, and drops those that are due while `isStopped` is set. */
class Clock {
  timers = new Set();
  isStopped = false;
  now = Date.now;

  setTimeout(callback, ms) {
    const timer = setTimeout(() => this.timers.delete(timer) && !this.isStopped && callback(), ms);
    this.timers.add(timer);
    return timer;
  }

  clearTimeout(timer) {
    this.timers.delete(timer);
    clearTimeout(timer);
  }
}

function toolsFor(t, url, members) {
  const act = async (action, name) => (await fetch(`${url}/test/${action}?name=${name}`)).json();
  const objects = (name) => (members === 1 ? [name] : [1, 2, 3].map((n) => `${name}/member-${n}-of-3`));
  return {
    url,
    members,
    act,
    open(name, options) {
      const client = connect(`${url}/store/${name}`, { secret: "s", timeoutMs: 60_000, ...options });
      t.after(() => client.close());
      return client;
    },
    post: (path, body) =>
      fetch(`${url}/store/${path}`, { method: "POST", headers: { authorization: "s" }, body }),
    async isGone(name) {
      const remains = await Promise.all(objects(name).map((object) => act("remains", object)));
      return !remains.flat().some(Boolean);
    },
  };
}

const TESTS = {
  async "a client outlives its stub"({ act }) {
    for (const kind of ["stub", "factory"]) {
      assert.deepEqual(await act(kind, kind), ["1", "1", "2", "2", false]);
    }
  },

  async "tokens rise across restorations"({ open, post }) {
    const store = open("restored");
    const token = async (client) => {
      const lock = await client.lock("lock", { ttl: 600 });
      await lock.release();
      return lock.token;
    };
    await store.get("key");
    await store.put("key", "old");
    const lines = (await (await post("restored/v3/maintenance/snapshot")).text()).trim().split("\n");
    const blobs = lines.map((line) => Buffer.from(JSON.parse(line).result.blob ?? "", "base64"));
    const restore = async (path) => (await post(path, Buffer.concat(blobs))).status;
    for (const _ of [1, 2]) {
      await store.put("key", "new");
      const held = await store.lock("lock", { ttl: 600 });
      assert.equal(await restore("restored/restore?replace=true"), 200);
      assert.ok((await token(store)) > held.token);
      assert.equal((await store.get("key")).value, "old");
      await eventually(() => held.signal.aborted);
    }
    assert.equal(await restore("restored/restore?replace=true&bump-revision=x"), 400);
    assert.equal(await restore("restored/restore?replace=true&bump-revision=1"), 400);
    assert.equal(await restore(`restored/restore?replace=true&bump-revision=${1e15}`), 200);
    assert.ok((await token(store)) > 1e15);
    await store.deleteStore();
  },

  async "a store is deleted with the secret, or by root"({ open, isGone }) {
    const [store, clock] = [open("gone"), new Clock()];
    await store.put("key", "");
    await assert.rejects(open("gone", { secret: "x" }).deleteStore(), { code: Code.Unauthenticated });
    await assert.rejects(open("member-1").deleteStore(), /only a store with a name/);
    await store.call("/v3/auth/user/add", { name: "ada", password: "a" });
    await enableAuth(store);
    const watch = open("gone", { ...ROOT, clock }).watch("quiet");
    await watch.ready;
    // A regular read of the watch that arrives after the deletion would create the store again.
    clock.isStopped = true;
    await assert.rejects(open("gone").deleteStore(), /invalid auth token/);
    await assert.rejects(open("gone", { user: "ada", password: "a" }).deleteStore(), /permission/);
    assert.equal(await isGone("gone"), false);
    await open("gone", ROOT).deleteStore();
    await assert.rejects(watch.next(), /the store was deleted/);
    assert.equal(await isGone("gone"), true);
    assert.equal(await store.get("key"), undefined);
    assert.equal((await store.put("key", "")).revision, 2);
    await store.deleteStore();
  },
};

async function interruptedDeletion({ open, act, isGone }) {
  const store = open("half");
  await store.get("key");
  await act("fail", "half/member-3-of-3");
  await assert.rejects(store.deleteStore(), { outcomeUnknown: true });
  await eventually(() => isGone("half"));
}

async function readAfterDeletion({ url, open }) {
  const [store, clock] = [open("read"), new Clock()];
  await store.get("key");
  let refusals = 0;
  const refuseReads = async (request) => {
    const { pathname } = new URL(request.url);
    const init = { method: "POST", headers: { authorization: "s" }, body: await request.text() };
    if (pathname !== "/v3/kv/range") return fetch(`${url}/store/read${pathname}`, init);
    refusals += 1;
    return Response.json({ code: Code.Unavailable, message: "refused" }, { status: 503 });
  };
  const client = connect({ fetch: refuseReads }, { clock, webSockets: false, timeoutMs: HANG_MS });
  try {
    const watch = client.watch("quiet");
    await watch.ready;
    await eventually(() => refusals > 0);
    await store.deleteStore();
    await assert.rejects(watch.next(), /the store was deleted/);
    await new Promise(setImmediate);
    assert.equal(clock.timers.size, 0, "the client will repeat the read");
  } finally {
    await client.close();
  }
}

describe("objects", { concurrency: 3 }, () => {
  for (const members of [3, 1]) {
    const more = members === 3 && {
      "an interrupted deletion completes": interruptedDeletion,
      "a watch of a deleted store does not repeat its read": readAfterDeletion,
    };
    const vars = { CORACLE_MEMBERS: `${members}`, CORACLE_SECRET: "s" };
    for (const [name, run] of Object.entries({ ...more, ...TESTS })) {
      const work = (t) => (url) => unlessHanging(run(toolsFor(t, url, members)));
      test(`${name} (${members})`, (t) => withEdge({ main: "main.js", prepare, vars }, work(t)));
    }
  }

  test("pings let a store sleep, and all operations continue after its eviction", (t) =>
    withBreakable(1, async (url) => {
      const store = connect(url, { timeoutMs: HANG_MS });
      t.after(() => store.close());
      const [watch, ttl] = [store.watch("key"), 3000];
      const [lock, leader] = [await store.lock("l", { ttl }), await store.elect("e", "", { ttl })];
      const waiters = [store.lock("l", { ttl }), store.elect("e", "", { ttl })];
      await watch.ready;
      // This returns only when the store sleeps.
      assert.equal(await (await unlessHanging(fetch(`${url}/test/hibernate/1`))).text(), "ok");
      await store.transact((tx) => tx.put("key", "1"), { guard: lock.guard });
      assert.equal((await watch.next()).value.value, (await store.get("key")).value);
      await Promise.all([lock.release(), leader.resign()]);
      for (const { token } of await Promise.all(waiters)) assert.ok(token > leader.token);
      await store.close();
    }));
});
