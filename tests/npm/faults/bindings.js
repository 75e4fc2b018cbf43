// `connect` writes and watches through each kind of binding that can reach a store.
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { connect } from "coracle";
import { bundle, withWorkerd } from "../install.mjs";
import { enableAuth, folder, HANG_MS, ROOT, startSingle, unlessHanging } from "./processes.js";

const TO_DEFAULT_STORE = `namespace stub service entrypoint exportedNamespace exportedStub
  exportedDefault exportedEntrypoint withProps namespaceFactory rpcFactory list rpcPromise
  rpcProperty rpcStub rpcObject`.split(/\s+/);

/** NETWORK stands for the mTLS and VPC bindings, which also send a request to the host in its URL.
 * The global `fetch` reaches nothing. */
const configuration = (etcd) => `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  sockets = [(name = "http", http = (), service = "main")],
  services = [
    (name = "main", worker = (
      modules = [
        (name = "main.js", esModule = embed "main.js"),
        (name = "coracle.wasm", wasm = embed "coracle.wasm"),
      ],
      compatibilityDate = "2026-01-01",
      compatibilityFlags = ["enable_request_signal"],
      durableObjectNamespaces = [(className = "Member", uniqueKey = "member", enableSql = true)],
      durableObjectStorage = (localDisk = "disk"),
      bindings = [
        (name = "MEMBER", durableObjectNamespace = "Member"),
        (name = "SERVICE", service = "main"),
        (name = "ENTRYPOINT", service = (name = "main", entrypoint = "Entrypoint")),
        (name = "NETWORK", service = "loopback"),
        (name = "KV", kvNamespace = "internet"),
        (name = "ETCD", text = "${etcd}"),
        (name = "CORACLE_SECRET", text = "s"),
      ],
    )),
    (name = "disk", disk = (path = ".", writable = true)),
    (name = "loopback", network = (allow = ["127.0.0.1/32"])),
    (name = "internet", network = (allow = [])),
  ],
);`;

test("bindings", async (t) => {
  const etcd = await startSingle("etcd", "http");
  t.after(etcd.stop);
  async function valueAt(url, options, key) {
    const client = connect(url, { timeoutMs: HANG_MS, ...options });
    return (await client.get(key).finally(() => client.close()))?.value;
  }
  await valueAt(etcd.url, {}, "any");
  await enableAuth(connect(etcd.url, { timeoutMs: HANG_MS }));
  const app = mkdtempSync(`${folder}/edge-`);
  await bundle("faults/bindings-worker.js", `${app}/main.js`);
  cpSync("node_modules/coracle/coracle.wasm", `${app}/coracle.wasm`);
  writeFileSync(`${app}/config.capnp`, configuration(etcd.url));

  await withWorkerd(app, ["config.capnp"], async (url) => {
    const use = async (kind) => (await unlessHanging(fetch(`${url}/test/${kind}`))).text();
    for (const [kind, store, options] of [
      ...TO_DEFAULT_STORE.map((kind) => [kind, url, { secret: "s" }]),
      ["namedStore", `${url}/store/named`, { secret: "s" }],
      ["network", etcd.url, ROOT],
    ]) {
      await t.test(kind, async () => {
        assert.equal(await use(kind), "written");
        assert.equal(await valueAt(store, options, kind), "written");
      });
    }
    assert.match(await use("missing"), /^TypeError: the address must be a URL, .* not undefined$/);
    assert.match(await use("withoutFetch"), /^TypeError: .* a fetch method, not .* KvNamespace$/);
    assert.match(await use("objectWithUrl"), /^TypeError: pass a Durable Object namespace/);
  });
});
