// Answers that are not the store's: from another service at a wrong URL, and from a proxy that has
// lost its route or refuses WebSockets for a while. All in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, connect } from "coracle";
import { enableAuth, ROOT } from "./processes.js";
import { SimulatedProxy } from "./simulated-proxy.js";

const SUCCESSES = [
  '{"status":"ok"}',
  '{"status":"ok"}\n',
  "{}",
  "[]",
  "null",
  "",
  "<html>\nWelcome</html>",
  '{"code":0,"message":"ok"}',
  '{"code":200,"message":"ok"}\n',
  '{"result":"ok"}',
  '{"result":{"created":true},"success":true}\n',
  '{"header":{"title":"Shop"}}',
];

const CALLS = [
  (client) => client.put("a", "1"),
  (client) => client.get("a"),
  (client) => client.list("a"),
  (client) => client.delete("a"),
  (client) => client.txn({ success: [{ put: "a", value: "" }] }),
  (client) => client.transact((tx) => tx.put("a", "")),
  (client) => client.compact(1),
  (client) => client.grant(5),
  (client) => client.revoke("7"),
  (client) => client.lease(),
  (client) => client.lock("a"),
  (client) => client.leader("a"),
  (client) => client.observe("a").next(),
  (client) => client.mirror("a"),
  (client) => client.watch("a").ready,
  (client) => client.call("/v3/auth/role/add", { name: "a" }),
  (client) => client.call("/v3/lease/keepalive", { ID: "7" }),
  (client) => client.call("/v3/maintenance/defragment"),
  (client) => client.deleteStore(),
];

/** Makes each call with a new client, which has one or two URLs, or a user. */
async function failsAtOnce(answer, expected) {
  const { clock } = new SimulatedProxy();
  const wrong = { fetch: answer };
  const failures = [];
  for (const [target, login] of [[wrong], [[wrong, wrong]], [wrong, ROOT]]) {
    for (const call of CALLS) {
      const client = connect(target, { ...login, clock });
      const unwrapped = call(client).catch((error) => {
        throw error.code === Code.Unimplemented ? error.cause : error;
      });
      failures.push(assert.rejects(unwrapped, expected, String(call)));
    }
  }
  // The clock stands still, so a call that waits for a repetition leaves the test pending.
  await Promise.all(failures);
}

for (const body of SUCCESSES) {
  test(`200 ${JSON.stringify(body)} is no success`, () =>
    failsAtOnce(() => new Response(body), { code: Code.Unknown, message: /not etcd's gateway/ }));
}

test("a wrong URL fails with the code of its status", () =>
  failsAtOnce(() => new Response("none", { status: 404 }), {
    code: Code.NotFound,
    outcomeUnknown: false,
  }));

test("call returns any object from a path that is not etcd's", async () => {
  const client = connect({ fetch: () => Response.json({ status: "ok" }) });
  assert.deepEqual(await client.call("/own/route"), { status: "ok" });
});

/** A mirror, a watch, an observer, a lease, a lock and its waiter. Returns their test. */
async function useEverything(proxy, client) {
  const direct = proxy.store.connect(ROOT);
  const lease = await client.lease({ ttl: 30 });
  const lock = await client.lock("lock", { ttl: 30 });
  const waiter = client.lock("lock", { ttl: 30 });
  const mirror = await client.mirror("key");
  const watch = client.watch("key");
  const leaders = client.observe("election");
  await leaders.next();
  const leader = leaders.next();
  await proxy.advance(1000);
  return async () => {
    assert.deepEqual([lease, lock, mirror].map(({ signal }) => signal.reason).filter(Boolean), []);
    await direct.put("key", "new");
    await direct.elect("election", "one");
    await lock.release();
    const [event, observed] = await proxy.until(Promise.all([watch.next(), leader, waiter]));
    const values = [event.value.value, observed.value.value, mirror.get("key").value];
    assert.deepEqual(values, ["new", "one", "new"]);
  };
}

const PAGES = [
  ...[302, 400, 401, 403, 404, 405, 410, 421, 502].map((status) => [status, "<p>Not here</p>"]),
  [404, '{"code":404,"message":"no route"}'],
  [404, '{"code":5,"message":"Not Found"}'],
  [200, "<html>\nBack soon</html>"],
  [200, '{"result":{"state":"maintenance"}}\n'],
  [200, '{"code":200,"message":"maintenance"}\n'],
];

for (const [index, [status, body]] of PAGES.entries()) {
  test(`everything outlasts ${status} ${JSON.stringify(body)}`, async () => {
    const proxy = new SimulatedProxy();
    const webSockets = index % 2 === 0;
    const client = proxy.connect({ webSockets });
    const check = await useEverything(proxy, client);
    proxy.intercept = () => new Response(body, { status });
    proxy.dropConnections();
    await assert.rejects(proxy.until(client.get("key")));
    const read = client.get("key");
    await proxy.advance(2000);
    proxy.intercept = () => undefined;
    assert.equal(await proxy.until(read), undefined);
    const connections = webSockets ? proxy.sockets : proxy.streams;
    for (let rest = 30; connections.size < 5 && rest > 0; rest--) await proxy.advance(1000);
    assert.ok(connections.size >= 5);
    await check();
  });
}

test("a user outlasts a proxy's 401, and logs in if it hides an expired token", async () => {
  const proxy = new SimulatedProxy();
  await enableAuth(proxy.store.connect());
  const client = proxy.connect(ROOT);
  const check = await useEverything(proxy, client);
  const page = () => new Response("<p>Log in</p>", { status: 401 });
  proxy.intercept = page;
  proxy.dropConnections();
  await proxy.advance(5000);
  let expired;
  proxy.intercept = ({ headers }) => {
    expired ??= headers.get("authorization");
    return expired && headers.get("authorization") === expired && page();
  };
  await proxy.advance(10_000);
  expired = undefined;
  assert.equal(await proxy.until(client.get("key"), 1000), undefined);
  await check();
});

test("a second URL serves while the first has a proxy's page", async () => {
  const { store } = new SimulatedProxy();
  const lost = { fetch: () => new Response("", { status: 404 }) };
  const open = () => connect([lost, { fetch: (request) => store.fetch(request) }]);
  await open().put("key", "1");
  assert.equal((await open().get("key")).value, "1");
});

test("a write whose answer a proxy has replaced is not repeated", async () => {
  const proxy = new SimulatedProxy();
  const client = proxy.connect();
  await client.get("any");
  for (const status of [200, 404, 405]) {
    proxy.intercept = async (request) => {
      await proxy.store.fetch(request);
      return new Response("<p>Sorry</p>", { status });
    };
    await assert.rejects(client.put(`${status}`, ""), { outcomeUnknown: true });
    assert.equal((await proxy.store.connect().get(`${status}`)).version, 1);
  }
  proxy.intercept = () => new Response("", { status: 403 });
  await assert.rejects(client.put("a", ""), { code: Code.PermissionDenied, outcomeUnknown: false });
  proxy.intercept = () => undefined;
  await assert.rejects(client.call("/v3/kv/typo"), { code: Code.NotFound, outcomeUnknown: false });
});

const UPGRADE_FAULTS = {
  refused: () => new Response("", { status: 400 }),
  "answered with a page": () => new Response("<p>Welcome</p>\n"),
  unanswered: () => new Promise(() => {}),
};

/** A proxy at which WebSockets fail until `mend` is called. */
function withoutSockets(fault = UPGRADE_FAULTS.refused) {
  const proxy = new SimulatedProxy();
  proxy.intercept = (_, isUpgrade) => isUpgrade && fault();
  const mend = () => {
    proxy.intercept = () => undefined;
  };
  return { proxy, mend };
}

for (const [name, fault] of Object.entries(UPGRADE_FAULTS)) {
  test(`streams become WebSockets again after upgrades were ${name}`, async () => {
    const { proxy, mend } = withoutSockets(fault);
    const client = proxy.connect();
    const seen = Array.from({ length: 8 }, () => []);
    for (const values of seen) {
      void (async () => {
        for await (const { value } of client.watch("key", { revision: 1 })) values.push(value);
      })();
    }
    const written = [];
    const write = async (seconds) => {
      for (let second = 0; second < seconds; second++) {
        written.push(`${written.length}`);
        await proxy.store.connect().put("key", written.at(-1));
        await proxy.advance(1000);
      }
    };
    await write(37);
    assert.deepEqual([proxy.sockets.size, proxy.streams.size], [0, 8]);
    assert.ok(proxy.upgrades <= 8 + 3, `the watches share their trials: ${proxy.upgrades}`);
    mend();
    await write(30);
    assert.deepEqual([proxy.sockets.size, proxy.streams.size], [8, 0]);
    assert.deepEqual(seen, Array(8).fill(written));
    const { requests } = proxy;
    await proxy.advance(20_000);
    assert.equal(proxy.requests, requests);
  });
}

for (const isTested of [true, false]) {
  const when = isTested ? "after" : "before";
  test(`a compaction ${when} the test of an idle stream ends nothing at the return`, async () => {
    const { proxy, mend } = withoutSockets();
    proxy.dropsProgress = true;
    const client = proxy.connect();
    const direct = proxy.store.connect();
    const mirror = await client.mirror("key");
    const event = client.watch("key").next();
    await proxy.advance(3000);
    for (const value of "123") await direct.put("other", value);
    if (isTested) await proxy.advance(8000);
    await proxy.store.discardHistory();
    mend();
    await proxy.advance(30_000);
    // Only its stream can show that the watch has missed nothing in the lost history.
    assert.equal(proxy.streams.size, isTested ? 0 : 1);
    await direct.put("key", "1");
    assert.equal((await proxy.until(event)).value.value, "1");
    await proxy.advance(30_000);
    assert.deepEqual([mirror.get("key").value, proxy.sockets.size], ["1", 2]);
  });
}

test("closing a client during a trial leaves no connection", async () => {
  const { proxy, mend } = withoutSockets();
  const client = proxy.connect();
  await client.watch("key").ready;
  mend();
  await proxy.advance(2500);
  assert.deepEqual([proxy.sockets.size, proxy.streams.size], [1, 1]);
  await client.close();
  await proxy.advance(1000);
  assert.deepEqual([proxy.sockets.size, proxy.streams.size], [0, 0]);
});

for (const webSockets of [true, false]) {
  test(`a mirror tells when it last heard from the store (${webSockets})`, async () => {
    const proxy = new SimulatedProxy();
    await proxy.store.connect().put("key", "1");
    const mirror = await proxy.connect({ webSockets }).mirror("key");
    const age = () => proxy.clock.now() - mirror.heardAt;
    assert.equal(age(), 0);
    await proxy.advance(20_000);
    assert.ok(age() <= 2000, `an idle mirror has the age ${age()}`);
    // Reads still work, and must not count while the mirror cannot watch.
    proxy.intercept = ({ url }) => url.endsWith("/watch") && Response.json({ status: "ok" });
    proxy.dropConnections();
    await proxy.advance(60_000);
    assert.ok(age() >= 60_000 && age() <= 62_000, `the age is ${age()}`);
    assert.equal(mirror.get("key").value, "1");
    proxy.intercept = () => undefined;
    await proxy.advance(10_000);
    assert.ok(age() <= 2000, `the age is ${age()} after the outage`);
  });
}

test("outside of a Worker, a mirror answers although its timers are late", async () => {
  const { store } = new SimulatedProxy();
  let now = 0;
  const clock = { now: () => now, setTimeout() {}, clearTimeout() {} };
  const mirror = await connect({ fetch: (request) => store.fetch(request) }, { clock }).mirror("");
  now = 3_600_000;
  assert.deepEqual(mirror.entries(), []);
});
