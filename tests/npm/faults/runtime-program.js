// The program that runtimes.js starts. It prints the name of each part that has passed.
import assert from "node:assert/strict";
import process from "node:process";

const target = JSON.parse(process.argv[2]);
const timeoutMs = 180_000;

const PARTS = {
  async happyDom() {
    (await import(target.happyDom)).GlobalRegistrator.register({ url: "http://localhost:3000" });
  },

  async testStore() {
    const { TestStore } = await import("coracle/testing");
    for (const store of [new TestStore(), await TestStore.cluster()]) {
      const first = store.connect();
      const second = store.connect();
      const mirror = await second.mirror("");
      const held = await first.lock("job", { ttl: 10, signal: new AbortController().signal });
      const waiting = second.lock("job");
      first.goOffline();
      await store.advance(12_000);
      assert.ok(held.signal.aborted);
      await second.transact((tx) => tx.put("a", "1"), { guard: (await waiting).guard });
      await store.advance(0);
      assert.equal(mirror.get("a").value, "1");
      await assert.rejects(second.get(""), { code: 3 });
      const signal = AbortSignal.timeout(40_000);
      await assert.rejects(store.until(second.lock("job", { signal })), { name: "TimeoutError" });
      store.useFakeTimers();
      await store.until(new Promise((resolve) => setTimeout(resolve, 40_000)));
      const init = { method: "POST", body: '{"key":"YQ=="}' };
      assert.equal((await (await store.fetch("http://localhost/v3/kv/range", init)).json()).count, "1");
    }
  },

  async suite() {
    const results = await (await import("../suite.js")).run((await import("coracle")).connect, target);
    assert.ok(results.length > 0);
    assert.deepEqual(results.filter(({ error }) => error), []);
  },

  async tls() {
    const { url, ...certificates } = target.secure;
    const store = (await import("coracle")).connect(url, { ...certificates, timeoutMs });
    const watch = store.watch("a", await store.put("a", "1"));
    assert.equal((await watch.next()).value.value, "1");
    await store.close();
  },

  /** The member stays paused, and so confirms the end of no connection. */
  async closing() {
    const { connect } = await import("coracle");
    const stores = [true, false].map((webSockets) => connect(target.url, { webSockets, timeoutMs }));
    await Promise.all(stores.map((store) => store.watch("a").ready));
    await stores[0].lock("job");
    process.kill(target.pid, "SIGSTOP");
    await Promise.all(stores.map((store) => store.close()));
  },
};

for (const part of process.argv.slice(3)) {
  await PARTS[part]();
  process.stdout.write(`${part}\n`);
}
