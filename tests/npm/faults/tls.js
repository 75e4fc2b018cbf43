// TLS with a private authority and client certificates, against Coracle and etcd.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "coracle";
import { ca, identity, issue, TLS_FLAGS } from "./certificates.js";
import { enableAuth, HANG_MS, ROOT, startSingle } from "./processes.js";

const otherCa = issue("other", "/CN=other").cert;
const [stranger, named] = [issue("stranger", "/O=x", "other"), issue("named", "/CN=root", "ca")];

for (const kind of ["coracle", "etcd"]) {
  test(`${kind} with client certificates`, { timeout: HANG_MS }, async (t) => {
    const { url, stop } = await startSingle(kind, "https", TLS_FLAGS);
    t.after(stop);
    // A call that repeated its attempts would outlast the test.
    const open = (options, target = url) => {
      const client = connect(target, { timeoutMs: 2 * HANG_MS, ...options });
      t.after(() => client.close());
      return client;
    };
    const use = async (client) => {
      const [watch, value] = [client.watch("key"), "é".repeat(100_000)];
      await watch.ready;
      await client.put("key", value);
      assert.equal((await watch.next()).value.value, value);
      await (await client.lock("lock")).release();
    };
    const refuses = async (client, message) => {
      const expected = { message, outcomeUnknown: false };
      await assert.rejects(client.get("key"), expected);
      await assert.rejects(client.put("key", ""), expected);
      await assert.rejects(client.watch("key").next(), expected);
      await assert.rejects(client.lock("lock"), expected);
    };
    await use(open({ ca, ...identity }));
    await use(open({ ca: [otherCa, String(ca)], ...identity, webSockets: false }));
    const misnamed = url.replace("127.0.0.1", "localhost");
    await use(open({ ca, ...identity }, [misnamed, url]));
    // In TLS 1.2, the server refuses the client before Node checks the server.
    await refuses(open({}), /option ca|pass cert and key/);
    await refuses(open({ ca: otherCa, ...identity }, [url, url]), /option ca/);
    await refuses(open({ ca }), /pass cert and key/);
    await refuses(open({ ca, ...stranger }), /pass cert and key/);
    await refuses(open({ ca, ...identity }, misnamed), /an address that/);
    await refuses(open({ ca, ...identity, key: named.key }), /must belong to cert/);
    await enableAuth(open({ ca, ...identity }));
    await refuses(open({ ca, ...named }), /CommonName: use a certificate without one/);
    await use(open({ ca, ...identity, ...ROOT }));
  });
}

test("certificates that cannot work are refused at once", () => {
  assert.throws(() => connect("127.0.0.1:2379"), /must begin with http:.*127.0.0.1:2379/);
  assert.throws(() => connect("http://127.0.0.1", { ca }), /https/);
  assert.throws(() => connect("https://127.0.0.1", { ca: "ca.pem" }), /content of a PEM file/);
  assert.throws(() => connect("https://127.0.0.1", { cert: identity.cert }), /both cert and key/);
});
