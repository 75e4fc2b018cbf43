// The tests of the JavaScript client. They use only what Node, workerd and browsers have in common.

/** Tests that run at the same time. */
const PARALLEL = 5;
/** The limit of a test and of a request. It only ends a test that hangs. */
const TEST_MS = 180_000;

const show = (value) =>
  JSON.stringify(value, (_, each) => (each instanceof Uint8Array ? [...each] : each));

function same(actual, expected) {
  if (show(actual) === show(expected)) return;
  throw new Error(`expected ${show(expected)?.slice(0, 300)}, got ${show(actual)?.slice(0, 300)}`);
}

function holds(condition, what) {
  if (!condition) throw new Error(`it is not true that ${what}`);
}

/** The error of a promise, which must have the expected properties. */
async function fails(promise, expected) {
  const error = await promise.then(
    (value) => holds(false, `it fails: it returned ${show(value)}`),
    (error) => error,
  );
  for (const [name, wanted] of Object.entries(expected)) {
    const matches = wanted instanceof RegExp ? wanted.test(error[name]) : wanted === error[name];
    holds(matches, `${name} is ${wanted} in ${error} (code ${error.code})`);
  }
  return error;
}

async function until(condition) {
  for (const end = Date.now() + TEST_MS; !(await condition()); ) {
    holds(Date.now() < end, `${condition} in time`);
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
}

const aborted = (signal) =>
  new Promise((resolve) => {
    if (signal.aborted) resolve(signal.reason);
    signal.addEventListener("abort", () => resolve(signal.reason));
  });

/** The next events of a watch, as `key=value` or `-key`, without the test's prefix. */
async function take(watch, count) {
  const taken = [];
  while (taken.length < count) {
    const { type, key, value } = (await watch.next()).value;
    const name = key.slice(key.indexOf("/") + 1);
    taken.push(type === "put" ? `${name}=${value}` : `-${name}`);
  }
  return taken;
}

const keysOf = ({ entries }) => entries.map(({ key }) => key.slice(key.indexOf("/") + 1));
const queued = (store, name, count) =>
  until(async () => (await store.list(`${name}/`)).entries.length === count);
const bytes = (text, ...more) => Uint8Array.of(...new TextEncoder().encode(text), ...more);

/** A clock that moves only when the test says so. */
function virtualClock() {
  const timers = new Set();
  let now = 0;
  return {
    timers,
    now: () => now,
    setTimeout(callback, ms) {
      const timer = { callback, at: now + ms };
      timers.add(timer);
      return timer;
    },
    clearTimeout: (timer) => timers.delete(timer),
    advance(ms) {
      now += ms;
      for (const timer of [...timers]) {
        if (timer.at <= now && timers.delete(timer)) timer.callback();
      }
    },
  };
}

/** A virtual clock that also moves by itself until it is closed, so that pauses between attempts
 * end. */
function runningClock() {
  const clock = virtualClock();
  const interval = setInterval(() => clock.advance(25), 25);
  return { ...clock, close: () => clearInterval(interval) };
}

/** Time for tests of leases: the client's clock jumps, and the store never reaches the TTL. */
function skippedTime(store, clock) {
  const ttl = 3000;
  const toRenewal = () => clock.advance((ttl * 1000) / 3);
  const isRenewed = () => [...clock.timers].some(({ at }) => at > clock.now() + ttl * 900);
  return {
    ttl,
    clock,
    toRenewal,
    async outliveTtl() {
      for (let renewals = 0; renewals < 4; renewals++) {
        toRenewal();
        await until(isRenewed);
      }
    },
    async expire(lease) {
      clock.advance(ttl * 1000);
      await store.revoke(lease);
    },
  };
}

/** The same in real time, which also shows that the client and the store count alike. */
function realTime(store, p) {
  const ttl = 10;
  return {
    ttl,
    toRenewal() {},
    async outliveTtl() {
      await store.put(`${p}expiring`, "", { lease: await store.grant(ttl + 1) });
      await until(async () => !(await store.get(`${p}expiring`)));
    },
    expire() {},
  };
}

/** The time between two checks of a watch's connection. */
const CHECK_MS = 2000;
/** Lets a client handle what it has read from a scripted store. */
const turn = () => new Promise((resolve) => setTimeout(resolve, 0));

/** A store whose watches send what the test gives to `connections[n].send`. `report` sends
 * progress, and waits until the client has read it, which takes I/O in workerd. */
function scripted(revision = 1) {
  const connections = [];
  const fetch = async (request) => {
    if (!request.url.endsWith("/v3/watch")) return Response.json({ header: { revision } });
    const { create_request } = await request.json();
    let onPull = () => {};
    const start = (stream) => {
      const write = (text) => stream.enqueue(new TextEncoder().encode(text));
      const send = (revision, result) =>
        write(`${JSON.stringify({ result: { header: { revision }, ...result } })}\n`);
      const report = async (revision) => {
        await new Promise((resolve) => {
          onPull = resolve;
          send(revision, {});
        });
        await turn();
      };
      connections.push({ ...create_request, write, send, report, end: () => stream.close() });
    };
    return new Response(new ReadableStream({ start, pull: () => onPull() }, { highWaterMark: 0 }));
  };
  const connection = async (index) => {
    await until(() => connections[index]);
    return connections[index];
  };
  return { fetch, connection };
}

const change = (key, revision) => ({ kv: { key: btoa(`/${key}`), mod_revision: revision } });

// Each test gets `store`, a client; `p`, a prefix of its own; `open`, which makes further clients;
// `link`, which makes a connection that the test can break; and `relay`, which makes a target that
// passes each request to a function. `time` returns `skippedTime`, or `realTime` in the long run.
const TESTS = {
  async "a lease outlives its TTL, and its keys end with it"({ store, p, open, time }) {
    const { ttl, clock, outliveTtl } = time();
    const lease = await open(undefined, { clock }).lease({ ttl });
    await store.put(`${p}kept`, "", { lease });
    await outliveTtl();
    lease.signal.throwIfAborted();
    same((await store.get(`${p}kept`)).lease, lease.id);
    await lease.revoke();
    same([await store.get(`${p}kept`), lease.signal.aborted], [undefined, true]);
    await lease.revoke();
  },

  async "a holder that is cut off knows it before the next one has the lock"(t) {
    const link = await t.link();
    const { ttl, clock, expire } = t.time();
    const first = await t.open(link.url, { clock }).lock(`${t.p}l`, { ttl });
    await link.set("silent");
    await expire(first.lease);
    const second = await t.store.lock(`${t.p}l`);
    same([first.signal.reason?.name, second.token > first.token], ["LostError", true]);
    const write = ({ guard }) => t.store.txn({ compare: [guard], success: [{ delete: t.p }] });
    same([(await write(first)).succeeded, (await write(second)).succeeded], [false, true]);
  },

  async "a waiter that is cut off never gets the lock"({ store, p, open, link: makeLink, time }) {
    const { ttl, clock, expire } = time();
    const link = await makeLink();
    const holder = await store.lock(`${p}l`);
    const waiter = fails(open(link.url, { clock }).lock(`${p}l`, { ttl }), { name: "LostError" });
    await queued(store, `${p}l`, 2);
    await link.set("refusing");
    await holder.release();
    await expire((await store.leader(`${p}l`))?.lease);
    await waiter;
    await queued(store, `${p}l`, 0);
  },

  async "a lease that another client revokes aborts its signal"({ store, open, time }) {
    const { ttl, clock, toRenewal } = time();
    const lease = await open(undefined, { clock }).lease({ ttl });
    await store.revoke(lease.id);
    toRenewal();
    holds(/was revoked/.test(await aborted(lease.signal)), "the reason is the revocation");
  },

  async "a lock survives dropped connections and the loss of an endpoint"(t) {
    const [one, two] = [await t.link(), await t.link()];
    const { ttl, clock, outliveTtl } = t.time();
    const lock = await t.open([one.url, two.url], { clock }).lock(`${t.p}l`, { ttl });
    await one.set("refusing");
    await two.set("open");
    await outliveTtl();
    same(lock.signal.aborted, false);
    await t.store.delete(lock.key);
    holds(/was deleted/.test(await aborted(lock.signal)), "the reason is the deletion");
  },

  async "text is stored, read at a revision, and deleted"({ store, p }) {
    const key = `${p}größe`;
    const { revision } = await store.put(key, "\ufeff🛶");
    const second = await store.put(key, "");
    const first = { key, value: "\ufeff🛶", createRevision: revision, modRevision: revision };
    same(await store.get(key, { revision }), { ...first, version: 1 });
    same(await store.get(key), { ...first, value: "", modRevision: second.revision, version: 2 });
    same([(await store.delete(key)).deleted, (await store.delete(key)).deleted], [1, 0]);
    same(await store.get(key), undefined);
  },

  async "lists keep to their bounds"({ store, p }) {
    const keys = [`${p}a`, `${p}b`, bytes(`${p}b`, 255), bytes(`${p}b`, 255, 1), `${p}c`];
    await store.txn({ success: keys.map((put) => ({ put, value: "v" })) });
    const count = async (...given) => (await store.list(...given)).entries.length;
    same(await count(p, { pageSize: 2 }), 5);
    same(await count(bytes(`${p}b`, 255)), 2);
    same(await count(p, { pageSize: 2, limit: 3 }), 3);
    same(keysOf(await store.list({ from: `${p}a`, to: `${p}b` })), ["a"]);
    same(keysOf(await store.list({ from: `${p}c` }, { limit: 1 })), ["c"]);
    same((await store.list(p, { keysOnly: true })).entries[0].value, "");
    same(await count("", { limit: 5, keysOnly: true }), 5);
    same((await store.delete({ prefix: `${p}b` })).deleted, 3);
    same(keysOf(await store.list(p)), ["a", "c"]);
  },

  async "a list has one revision, and takes smaller pages if it must"({ store, p, open, relay }) {
    const names = [..."abcdefg"];
    await store.txn({ success: names.map((name) => ({ put: p + name, value: "" })) });
    const small = relay(async (body, pass) => {
      if (body.limit > 3) return Response.json({ code: 8, message: "large" }, { status: 429 });
      const response = await pass();
      await store.txn({ success: [{ delete: `${p}g` }, { put: `${p}h`, value: "" }] });
      return response;
    });
    same(keysOf(await open(small).list(p, { pageSize: 40 })), names);
  },

  async "a transaction takes one branch"({ store, p }) {
    const key = `${p}k`;
    const create = {
      compare: [{ key, version: 0 }],
      success: [{ put: key, value: "1" }],
      failure: [{ get: key }, { delete: key }],
    };
    const { succeeded, revision } = await store.txn(create);
    const test = async (one) => (await store.txn({ compare: [{ key, ...one }] })).succeeded;
    same([succeeded, await test({ value: "1" }), await test({ lease: 0n })], [true, true, true]);
    same(await test({ is: "!=", value: "1" }), false);
    same(await test({ is: "<", modRevision: revision + 1 }), true);
    same(await test({ is: ">", createRevision: revision }), false);
    const { results, ...second } = await store.txn(create);
    same([second.succeeded, results[0].entries[0].value, results[1].deleted], [false, "1", 1]);
  },

  async "a namespace confines keys, ranges, watches and locks"({ store, p }) {
    await store.txn({ success: ["a", "b/", "b0"].map((key) => ({ put: p + key, value: "out" })) });
    const inner = store.namespace(p).namespace("b/");
    const watch = inner.watch({ from: "" }, { previous: true });
    await watch.ready;
    for (const key of ["x", "x", "y"]) await inner.put(key, key);
    const events = [(await watch.next()).value, (await watch.next()).value];
    same([events[0].key, events[1].previous.key], ["x", "x"]);
    same((await inner.list("", { pageSize: 1 })).entries.map(({ key }) => key), ["x", "y"]);
    same((await inner.delete({ prefix: "" })).deleted, 2);
    const [lock, outer] = [await inner.lock("l"), await store.lease()];
    const { results } = await inner.txn({ compare: [lock.guard], success: [{ get: lock.key }] });
    same(results[0].entries[0].key, lock.key);
    same((await store.leader(`${p}b/l`)).key, `${p}b/${lock.key}`);
    await fails(inner.get(""), { code: 3 });
    await fails(inner.call("/v3/kv/range", { key: btoa(p) }), { name: "TypeError" });
    await inner.close();
    same([keysOf(await store.list(p)), outer.signal.aborted], [["a", "b/", "b0"], false]);
    const [idle, held] = [store.namespace(p), await store.namespace(p).lock("m")];
    await store.close();
    same(held.signal.aborted, true);
    await fails(idle.get("a"), { message: /closed/ });
  },

  async "transact runs again after a conflict, and reads one revision"({ store, p }) {
    const own = store.namespace(p);
    const add = async (tx) => {
      tx.put("n", String(Number((await tx.get("n"))?.value ?? 0) + 1));
      return (await tx.get("n")).value;
    };
    same((await Promise.all([1, 2, 3, 4].map(() => own.transact(add)))).sort(), [..."1234"]);
    const disturbed = async (tx) => {
      const before = (await tx.get("a"))?.version;
      await own.txn({ success: [..."ab"].map((put) => ({ put, value: "" })) });
      same((await tx.get("b"))?.version, before);
      tx.delete("n");
    };
    await fails(own.transact(disturbed, { attempts: 2 }), { code: 10, message: /2 attempts/ });
    const failing = (tx) => add(tx).then(() => holds(false, "it commits"));
    await fails(own.transact(failing), { message: /it commits/ });
    const { guard, release } = await own.lock("l");
    await release();
    await fails(own.transact(add, { guard }), { name: "LostError" });
    same((await own.get("n")).value, "4");
  },

  async "unknown options are refused"({ store, p, open }) {
    const wrong = { tll: 1 };
    const calls = [
      () => open(undefined, wrong),
      ...["get", "list", "delete", "watch", "lock", "leader", "observe", "txn", "transact"].map(
        (name) => () => store[name](p, wrong),
      ),
      ...["put", "elect", "call"].map((name) => () => store[name](p, "", wrong)),
      () => store.lease(wrong),
    ];
    const expected = { name: "TypeError", message: /no option "tll"; its options are/ };
    for (const call of calls) await fails(Promise.resolve().then(call), expected);
  },

  async "a misspelt range deletes nothing, and options have their types"({ store, p, open }) {
    await store.put(p, "1");
    const calls = [
      () => store.delete({ from: p, end: `${p}a` }),
      () => store.namespace(p).delete({ from: "", end: "a" }),
      () => store.txn({ success: [{ delete: { prefix: p, to: p } }] }),
      () => store.txn({ success: [{ put: p, value: "2", delete: p }] }),
      () => store.lock(p, AbortSignal.abort()),
      () => store.get(p, { revision: Number.NaN }),
      () => store.call("v3/kv/range"),
      () => open(undefined, { timeoutMs: "5000" }),
    ];
    for (const call of calls) await fails(Promise.resolve().then(call), { name: "TypeError" });
    holds((await store.get(p)).value === "1", "the key is unchanged");
  },

  async "errors have etcd's code and message, and wrong input is refused"({ store, p }) {
    const message = "etcdserver: requested lease not found";
    await fails(store.put(p, "", { lease: "7" }), { name: "EtcdError", code: 5, message });
    await fails(store.get(""), { code: 3, message: /key is not provided/ });
    await fails(store.get(p, { revision: 2 ** 40 }), { code: 11, message: /future revision/ });
    await fails(store.put(p, 7), { name: "TypeError" });
    await fails(store.txn({ if: [], success: [{ delete: p }] }), { name: "TypeError" });
    await fails(store.txn({ compare: [{ key: p, revision: 1 }] }), { name: "TypeError" });
    for (const misspelt of [{ iss: "!=" }, { is: "<>" }, { is: null }, { modRevison: 1 }]) {
      const compare = [{ key: p, version: 0, ...misspelt }];
      await fails(store.txn({ compare, success: [{ delete: p }] }), { name: "TypeError" });
    }
    await fails(store.txn({ success: [{ delete: p }] }, { compare: [] }), { name: "TypeError" });
    const unknown = { key: p, modRevision: undefined };
    await fails(store.txn({ compare: [unknown] }), { name: "TypeError", message: /missing key/ });
    await fails(store.delete({ from: p, to: "\0" }), { name: "RangeError" });
    await fails(store.delete({ prefix: undefined }), { name: "TypeError" });
    await fails(store.lock(p, { ttl: 0.5 }), { name: "RangeError" });
  },

  async "the ID of a lease keeps all 64 bits"({ store, p }) {
    const id = String(2n ** 63n - 1n - BigInt(Date.now()));
    await store.call("/v3/lease/grant", { ID: id, TTL: 60 });
    await store.put(p, "", { lease: BigInt(id) });
    same((await store.get(p)).lease, id);
    await store.revoke(id);
    same(await store.get(p), undefined);
  },

  async "a read is repeated after a lost answer, and a write is not"({ store, p, open, relay }) {
    let requests = 0;
    const lossy = open(
      relay(async (_, pass) => {
        const response = await pass();
        if (++requests <= 2) throw new Error(`lost: ${await response.text()}`);
        return response;
      }),
    );
    await fails(lossy.put(p, "once"), { code: 14, outcomeUnknown: true, message: /unknown/ });
    same([(await lossy.get(p)).version, requests, (await store.get(p)).version], [1, 3, 1]);
  },

  async "requests find the endpoint that answers, below its path"({ p, open, link, target }) {
    const [refusing, silent] = [await link(), await link()];
    await Promise.all([refusing.set("refusing"), silent.set("silent")]);
    const clock = virtualClock();
    const store = open([refusing.url, silent.url, `${target.url}/`], { clock });
    const put = store.put(p, "v");
    await until(async () => (await silent.count()) > 0);
    clock.advance(TEST_MS);
    await put;
    same((await store.get(p)).version, 1);
    await fails(open(`${target.url}/no/such/path`).get(p), { code: 5 });
  },

  async "requests end at their timeout, and with their signal"({ p, open, link }) {
    const silent = await link();
    await silent.set("silent");
    await fails(open(silent.url, { timeoutMs: 100 }).put(p, ""), { code: 4 });
    const [store, stop, reason] = [open(silent.url), new AbortController(), new Error("enough")];
    const { signal } = stop;
    const calls = () => [store.get(p, { signal }), store.list(p, { signal }), store.lock(p, stop)];
    const waiting = calls();
    stop.abort(reason);
    await Promise.all([...waiting, ...calls()].map((call) => fails(call, { message: "enough" })));
  },

  async "a watch reports changes with their history, and ends cleanly"({ store, p }) {
    const { revision } = await store.put(`${p}a`, "1");
    const stop = new AbortController();
    const all = store.watch({ prefix: p }, { revision, signal: stop.signal });
    const deletions = store.watch(`${p}a`, { only: "delete", previous: true });
    await deletions.ready;
    await store.put(`${p}a`, "2");
    const deleted = await store.delete(`${p}a`);
    same(await take(all, 3), ["a=1", "a=2", "-a"]);
    for await (const { type, previous, modRevision } of deletions) {
      same([type, previous.value, modRevision], ["delete", "2", deleted.revision]);
      break;
    }
    const waiting = all.next();
    stop.abort();
    same([(await waiting).done, (await deletions.next()).done], [true, true]);
  },

  async "a watch resumes without a gap, also before its first event"({ store, p, open, link }) {
    const line = await link();
    const watch = open(line.url).watch({ prefix: p });
    await watch.ready;
    for (const round of [1, 2, 3]) {
      await line.set("refusing");
      await store.txn({ success: [..."ab"].map((key) => ({ put: p + key, value: `${round}` })) });
      await line.set("open");
      same(await take(watch, 1), [`a=${round}`]);
      await line.set("open");
      await store.delete(`${p}a`);
      same(await take(watch, 2), [`b=${round}`, "-a"]);
    }
  },

  async "a watch notices a dead connection"({ store, p, open, link }) {
    const [line, clock] = [await link(), virtualClock()];
    const watch = open(line.url, { clock }).watch({ prefix: p });
    await watch.ready;
    await line.set("dead");
    await store.put(`${p}a`, "1");
    let events;
    take(watch, 1).then((taken) => {
      events = taken;
    });
    await until(async () => events ?? clock.advance((await line.watches()).length > 1 ? 25 : CHECK_MS));
    same(events, ["a=1"]);
  },

  async "a watch that the store cancels throws the reason"({ open }) {
    const script = scripted();
    const watch = open(script).watch("k");
    (await script.connection(0)).send(5, { created: true });
    (await script.connection(0)).send(5, { canceled: true, cancel_reason: "too large" });
    await fails(watch.next(), { name: "EtcdError", message: /too large/ });
  },

  async "a watch skips whitespace, and repeats no part of a revision"({ open }) {
    const script = scripted();
    const watch = open(script).watch({ prefix: "/" });
    const first = await script.connection(0);
    first.send(5, { created: true });
    first.write(" \n\n ");
    first.send(9, {});
    first.send(9, { events: [change("a", 6)] });
    first.send(9, { events: [change("b", 7)], fragment: true });
    first.write('{"result":{"eve');
    first.end();
    same(await take(watch, 1), ["a="]);
    const rest = take(watch, 3);
    const second = await script.connection(1);
    second.send(9, { created: true });
    const history = [change("a", 6), change("b", 7), change("c", 7), change("d", 8)];
    const events = history.filter(({ kv }) => kv.mod_revision >= second.start_revision);
    second.send(9, { events });
    same(await rest, ["b=", "c=", "d="]);
  },

  async "an idle watch resumes from the last report of progress but one"({ open }) {
    const [script, clock] = [scripted(), virtualClock()];
    const watch = open(script, { clock }).watch("k");
    const first = await script.connection(0);
    first.send(5, { created: true });
    await watch.ready;
    for (const revision of [20, 30, 40]) {
      clock.advance(90_000);
      await first.report(revision);
    }
    first.end();
    same((await script.connection(1)).start_revision, 30);
  },

  async "a watch passes a compaction only if confirmed reports cover it"({ open }) {
    for (const compacted of [20, 21]) {
      const [script, clock] = [scripted(), virtualClock()];
      const watch = open(script, { clock }).watch("k");
      const first = await script.connection(0);
      first.send(5, { created: true });
      await watch.ready;
      for (const revision of [20, 30]) {
        clock.advance(CHECK_MS);
        await first.report(revision);
      }
      first.end();
      const second = await script.connection(1);
      second.send(30, { created: true });
      second.send(30, { canceled: true, compact_revision: compacted });
      if (compacted === 20) same((await script.connection(2)).start_revision, 20);
      else await fails(watch.next(), { name: "CompactedError" });
    }
  },

  async "a watch fails if the store has gone back to an older revision"({ open }) {
    const script = scripted(3);
    const watch = open(script).watch("k");
    (await script.connection(0)).send(50, { created: true });
    (await script.connection(0)).end();
    (await script.connection(1)).send(3, { created: true });
    await fails(watch.next(), { code: 11, message: /from revision 50 to 3/ });
  },

  async "a watch fails if the store has become another cluster"({ open }) {
    const script = scripted();
    const watch = open(script).watch("k");
    const created = (cluster_id, revision) => ({ created: true, header: { cluster_id, revision } });
    (await script.connection(0)).send(5, created("1", 5));
    (await script.connection(0)).end();
    (await script.connection(1)).send(9, created("2", 9));
    await fails(watch.next(), { code: 11, message: /was replaced/ });
  },

  async "the TTL counts from the sending of the last confirmed renewal"({ open, relay }) {
    const clock = virtualClock();
    let renewals = 0;
    const slow = relay(async ({ ID }, pass, path) => {
      if (path !== "/v3/lease/keepalive") return pass();
      if (++renewals > 1) return new Promise(() => {});
      clock.advance(4000);
      return Response.json({ result: { ID, TTL: "30" } });
    });
    const store = open(slow, { clock });
    const lease = await store.lease({ ttl: 30 });
    clock.advance(10_000);
    await until(() => [...clock.timers].some(({ at }) => at === 40_000));
    clock.advance(39_999 - clock.now());
    same(lease.signal.aborted, false);
    clock.advance(1);
    same(lease.signal.reason.name, "LostError");
    await store.close();
    same(clock.timers.size, 0);
  },

  async "contenders hold a lock one after the other, with rising tokens"({ store, p, open }) {
    const tokens = [];
    await store.put(p, "0");
    const contend = async (client) => {
      for (let round = 0; round < 3; round++) {
        const lock = await client.lock(`${p}l`);
        tokens.push(lock.token);
        await client.put(p, String(Number((await client.get(p)).value) + 1));
        await lock[Symbol.asyncDispose]();
      }
    };
    await Promise.all([store, store, open(), open()].map(contend));
    same([(await store.get(p)).value, new Set(tokens).size], ["12", 12]);
    same(tokens, tokens.toSorted((one, other) => one - other));
  },

  async "withLock guards each kind of write, and releases the lock"({ store, p }) {
    const own = store.namespace(p);
    const result = await own.withLock("l", async (locked) => {
      same(locked.token, (await own.get(locked.key)).createRevision);
      const { revision } = await locked.put("a", "1");
      same((await locked.get("a")).modRevision, revision);
      const compare = [{ key: "a", value: "2" }];
      const other = await locked.txn({ compare, failure: [{ put: "b", value: "" }, { get: "a" }] });
      same([other.succeeded, other.results[1].entries[0].key], [false, "a"]);
      same(other.revision, (await own.get("b")).modRevision);
      await locked.transact(async (tx) => tx.put("c", (await tx.get("a")).value));
      return (await locked.delete({ from: "a", to: "c" })).deleted;
    });
    same([result, keysOf(await store.list(p))], [2, ["c"]]);
    const failing = () => holds(false, "the work succeeds");
    await fails(own.withLock("l", failing), { name: "Error", message: /work succeeds/ });
    const late = await own.withLock("l", (locked) => locked);
    await fails(late.put("d", ""), { name: "LostError" });
    same(keysOf(await store.list(p)), ["c"]);
  },

  async "withLock writes nothing once its key is gone, and throws"({ store, p, open, relay }) {
    // Without a watch, only the store knows that the lock is lost.
    const blind = open(
      relay((_, pass, path) => (path === "/v3/watch" ? new Promise(() => {}) : pass())),
      { webSockets: false },
    );
    await store.put(`${p}a`, "kept");
    const works = [
      (locked) => locked.put(`${p}a`, "stale"),
      (locked) => locked.delete({ prefix: p }),
      (locked) => locked.txn({ compare: [{ key: p, version: 9 }], failure: [{ delete: `${p}a` }] }),
      (locked) => locked.transact((tx) => tx.put(`${p}a`, "stale")),
      (locked) => locked.put(`${p}a`, "stale").catch(() => "ignored"),
      () => "no write",
    ];
    for (const work of works) {
      const losing = (locked) => store.delete(locked.key).then(() => work(locked));
      await fails(blind.withLock(`${p}l`, losing), { name: "LostError", outcomeUnknown: false });
    }
    same((await store.get(`${p}a`)).value, "kept");
  },

  async "an expired lease shows in its signal before any timer fires"({ p, open }) {
    const reads = [
      (signal) => signal.aborted,
      (signal) => signal.reason?.name === "LostError",
      (signal) => fails(Promise.try(() => signal.throwIfAborted()), { name: "LostError" }),
      (_, held) => AbortSignal.any([held.signal]).aborted,
    ];
    let now = 0;
    const store = open(undefined, { clock: { ...virtualClock(), now: () => now } });
    const ttl = 3000;
    for (const read of reads) {
      const all = [store.lease({ ttl }), store.lock(`${p}l`, { ttl }), store.elect(p, "", { ttl })];
      const [held, start] = [await Promise.all(all), now];
      const signals = held.map(({ signal }) => signal);
      now = start + ttl * 1000 - 1;
      same(signals.map(({ aborted }) => aborted), [false, false, false]);
      now += 1;
      const seen = await Promise.all(held.map((each, index) => read(signals[index], each)));
      holds(seen.every(Boolean), `${read} shows the expiry`);
    }
  },

  async "waiters that abort or lose their lease leave the queue"({ store, p }) {
    const [name, stop] = [`${p}l`, new AbortController()];
    const holder = await store.lock(name, stop);
    const aborting = fails(store.lock(name, stop), { name: "AbortError" });
    await queued(store, name, 2);
    const losing = fails(store.lock(name), { name: "LostError" });
    await queued(store, name, 3);
    const { entries } = await store.list(`${name}/`);
    let last;
    const waiting = store.lock(name).then((lock) => {
      last = lock;
    });
    await queued(store, name, 4);
    const newest = entries.toSorted((one, other) => other.createRevision - one.createRevision)[0];
    await store.call("/v3/lease/revoke", { ID: newest.lease });
    await losing;
    stop.abort();
    await aborting;
    await queued(store, name, 2);
    same([last, holder.signal.aborted], [undefined, false]);
    await holder.release();
    await waiting;
    same((await store.list(`${name}/`)).entries.map(({ key }) => key), [last.key]);
  },

  async "locks and elections are those of etcd's own services"({ store, p }) {
    const [name, lease] = [`${p}l`, await store.lease()];
    const theirs = await store.call("/v3/lock/lock", { name: btoa(name), lease: lease.id });
    same(atob(theirs.key), `${name}/${BigInt(lease.id).toString(16)}`);
    const waiting = store.elect(name, "ours");
    await queued(store, name, 2);
    same((await store.leader(name)).key, atob(theirs.key));
    await store.call("/v3/lock/unlock", { key: theirs.key });
    const ours = await waiting;
    const { kv } = await store.call("/v3/election/leader", { name: btoa(name) });
    same([atob(kv.key), atob(kv.value)], [`${name}/${BigInt(ours.lease).toString(16)}`, "ours"]);
  },

  async "observers see each leader and what it proclaims"({ store, p, open }) {
    const [name, stop] = [`${p}e`, new AbortController()];
    const observer = store.observe(name, stop);
    const next = async () => (await observer.next()).value?.value ?? "none";
    same(await next(), "none");
    const first = await store.elect(name, "one");
    same(await next(), "one");
    const waiting = open().elect(name, "two");
    await queued(store, name, 2);
    await first.proclaim("one again");
    same(await next(), "one again");
    await first.resign();
    same(await next(), "two");
    await fails(first.proclaim("late"), { name: "LostError" });
    await (await waiting).resign();
    same([await next(), await store.leader(name)], ["none", undefined]);
    const last = observer.next();
    stop.abort();
    same((await last).done, true);
  },

  async "an object with fetch serves as a target"({ p, open, link, relay, target }) {
    const line = await link();
    const store = open((await target.stub?.(line.url)) ?? relay((_, pass) => pass()));
    const watch = store.watch(`${p}a`);
    await watch.ready;
    // A real stub must give a WebSocket, which begins with GET.
    if (target.stub) same(await line.watches(), ["GET"]);
    const lock = await store.lock(`${p}l`);
    await store.txn({ compare: [lock.guard], success: [{ put: `${p}a`, value: "1" }] });
    same(await take(watch, 1), ["a=1"]);
    await store.delete(lock.key);
    same((await aborted(lock.signal)).name, "LostError");
  },

  async "close releases locks, and ends waiters, watches and timers"({ store, p, open }) {
    const clock = virtualClock();
    const closing = open(undefined, { clock });
    const lock = await closing.lock(`${p}l`);
    const waiter = fails(closing.lock(`${p}l`), { code: 1 });
    const event = closing.watch(p).next();
    await queued(store, `${p}l`, 2);
    await closing.close();
    await waiter;
    same([lock.signal.aborted, (await event).done, clock.timers.size], [true, true, 0]);
    same(keysOf(await store.list(p)), []);
    await fails(closing.get(p), { code: 1, message: /closed/ });
    await lock.release();
  },
};

/** Each of these runs alone. They change the whole store, or send values that keep a store on a
 * busy machine from answering the renewals of other tests in time. */
const EXCLUSIVE_TESTS = {
  async "bytes and 1 MB pass through puts, reads and watches"({ store, p }) {
    const key = bytes(p, 0, 255, 128);
    const value = new Uint8Array(1_000_000).map((_, index) => index * 7);
    const watch = store.watch(key);
    await watch.ready;
    await store.put(key, value);
    for (const entry of [await store.get(key), (await watch.next()).value]) {
      same([entry.keyBytes, entry.valueBytes.length], [key, value.length]);
      holds(entry.valueBytes.every((byte, index) => byte === value[index]), "the bytes are equal");
    }
  },

  async "a slow reader gets every event"({ store, p }) {
    const [slow, fast] = [store.watch(p), store.watch(p)];
    await Promise.all([slow.ready, fast.ready]);
    const value = "x".repeat(500_000);
    for (let version = 1; version <= 10; version++) {
      await store.put(p, value);
      same((await fast.next()).value.version, version);
    }
    for (let version = 1; version <= 10; version++) {
      same((await slow.next()).value.version, version);
    }
  },

  async "a compaction fails a watch that missed it, but not a lock"({ store, p, open, link }) {
    const line = await link();
    const distant = open(line.url);
    const watch = distant.watch(p);
    await watch.ready;
    const holder = await store.lock(`${p}l`);
    const waiting = distant.lock(`${p}l`);
    await queued(store, `${p}l`, 2);
    await line.set("refusing");
    const old = await store.put(p, "1");
    await holder.release();
    const { revision } = await store.put(p, "2");
    await store.compact(revision);
    await line.set("open");
    await fails(watch.next(), { name: "CompactedError", code: 11, compactRevision: revision });
    await fails(store.get(p, old), { name: "CompactedError" });
    await fails(store.watch(p, old).next(), { name: "CompactedError" });
    same((await waiting).signal.aborted, false);
  },

  async "users log in, and again when their token has ended"({ store, p, open }) {
    const auth = (client, path, request) => client.call(`/v3/auth/${path}`, request);
    const [name, password] = [p.slice(0, -1), "pass wörd"];
    for (const each of ["root", name]) {
      await auth(store, "user/add", { name: each, password });
      await auth(store, "role/add", { name: each });
      await auth(store, "user/grant", { user: each, role: each });
    }
    const perm = { permType: "READWRITE", key: btoa(p), range_end: btoa(`${name}0`) };
    await auth(store, "role/grant", { name, perm });
    const [root, user] = ["root", name].map((user) => open(undefined, { user, password }));
    // The client also works before authentication is enabled.
    await auth(root, "enable");
    try {
      await user.put(`${p}a`, "1");
      await auth(root, "user/changepw", { name, password });
      const { revision } = await user.put(`${p}a`, "2");
      await auth(root, "user/changepw", { name, password });
      same(await take(user.watch({ prefix: p }, { revision }), 1), ["a=2"]);
      await (await user.lock(`${p}l`)).release();
      await fails(user.get("other"), { code: 7 });
      await fails(user.watch("other").next(), { code: 7, message: /permission denied/ });
      const guessing = open(undefined, { user: name, password: "wrong" });
      await fails(guessing.get(p), { code: 3, message: /authentication failed/ });
      await fails(guessing.watch(p).next(), { code: 3 });
    } finally {
      await auth(root, "disable");
      await auth(store, "user/delete", { name: "root" });
      await auth(store, "role/delete", { role: "root" });
    }
  },
};

/** These apply to a store with a secret. */
const SECRET_TESTS = {
  async "a wrong secret is refused"({ p, open }) {
    const stranger = open(undefined, { secret: "wrong" });
    await fails(stranger.get(p), { code: 16 });
    await fails(stranger.watch(p).next(), { code: 16 });
  },
};

/** These use WebSockets, which the client has in each runtime. */
const SOCKET_TESTS = {
  async "pings do not disturb a watch that starts in the future"({ store, p, open, link }) {
    const [line, clock] = [await link(), virtualClock()];
    const revision = (await store.put(p, "")).revision + 30;
    const watch = open(line.url, { clock }).watch(p, { revision });
    await watch.ready;
    await turn();
    clock.advance(CHECK_MS);
    let last;
    do last = await store.put(p, "");
    while (last.revision < revision);
    same([(await watch.next()).value.modRevision, await line.watches()], [last.revision, ["GET"]]);
  },

  async "a watch uses a WebSocket, and keeps it while it is idle"({ store, p, open, link }) {
    const [line, clock] = [await link(), virtualClock()];
    const watch = open(line.url, { clock }).watch(`${p}a`);
    await watch.ready;
    for (let round = 0; round < 3; round++) {
      const before = await line.count();
      clock.advance(CHECK_MS);
      await until(async () => (await line.count()) > before);
    }
    await store.put(`${p}a`, "1");
    same([await take(watch, 1), await line.watches()], [["a=1"], ["GET"]]);
  },
};

/** What a test gets. `clients` and `clocks` collect those that it makes. */
function toolsFor(connect, target, clients, clocks) {
  const open = (to = target.url, options = {}) => {
    clients.push(connect(to, { secret: target.secret, timeoutMs: TEST_MS, ...options }));
    return clients.at(-1);
  };
  const control = async (path) => (await fetch(target.control + path, { method: "POST" })).json();
  const link = async () => {
    const { port, url } = await control("/link");
    return {
      url,
      set: (state) => control(`/link/${port}/${state}`),
      count: async () => (await control(`/link/${port}`)).sent,
      watches: async () => (await control(`/link/${port}`)).watches,
    };
  };
  const relay = (handle) => ({
    async fetch(request) {
      const [{ pathname }, body] = [new URL(request.url), await request.text()];
      const { headers, signal } = request;
      const pass = () => fetch(target.url + pathname, { method: "POST", headers, body, signal });
      return handle(JSON.parse(body), pass, pathname);
    },
  });
  const p = `test-${Math.random().toString(36).slice(2)}/`;
  const store = open();
  const time = () => {
    if (target.isLong) return realTime(store, p);
    clocks.push(runningClock());
    return skippedTime(store, clocks.at(-1));
  };
  return { store, p, open, link, relay, target, time };
}

/**
 * Runs all tests, and returns `{ name, error }` for each.
 *
 * `target` has the store's `url` and `secret`, the address `control` of links.mjs, and in workerd
 * `stub`, which makes a Durable Object's stub for a URL. `isLong` is set in the long run.
 */
export async function run(connect, target) {
  const results = [];
  const work = async (queue) => {
    while (queue.length > 0) {
      const [[name, test], clients, clocks] = [queue.shift(), [], []];
      let timer;
      const late = new Promise((_, reject) => {
        timer = setTimeout(() => reject(new Error("the test did not end")), TEST_MS);
      });
      let error;
      const fail = (thrown) => {
        error ??= `${thrown}\n${thrown?.stack}`;
      };
      const start = async () => test(toolsFor(connect, target, clients, clocks));
      await Promise.race([start(), late]).catch(fail);
      // `close` waits on the client's clock, which a test may have stopped.
      await Promise.race([Promise.all(clients.map((client) => client.close())), late]).catch(fail);
      results.push({ name, error });
      clearTimeout(timer);
      for (const clock of clocks) clock.close();
    }
  };
  const queue = Object.entries({
    ...TESTS,
    ...(target.secret && SECRET_TESTS),
    ...SOCKET_TESTS,
  });
  await Promise.all(Array.from({ length: PARALLEL }, () => work(queue)));
  await work(Object.entries(EXCLUSIVE_TESTS));
  return results;
}
