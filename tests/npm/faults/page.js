// A page has more streamed watches and locks than the browser has connections.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import { test } from "node:test";
import { connect } from "coracle";
import { require, variable } from "../install.mjs";
import { startLinks } from "../links.mjs";
import { identity } from "./certificates.js";
import { enableAuth, HANG_MS, startSingle, unlessHanging } from "./processes.js";

/** Runs in the page. Returns what each watch has reported. */
async function inPage({ url, options }) {
  const store = globalThis.connect(url, options);
  const locks = [];
  for (let index = 0; index < 7; index++) {
    locks.push(await globalThis.connect(url, options).lock(`p/lock${index}`, { ttl: 600 }));
  }
  const watches = Array.from({ length: 8 }, () => store.watch("p/key"));
  await Promise.allSettled(watches.map(({ ready }) => ready));
  const waiter = store.lock("p/lock0", { ttl: 600 });
  const changed = Promise.withResolvers();
  await store.mirror("p/key", { onChange: changed.resolve });
  await store.put("p/key", "event");
  const next = (watch) => watch.next().then(({ value }) => value.value, ({ code }) => `code ${code}`);
  const seen = await Promise.all(watches.map(next));
  await locks.shift().release();
  const lost = locks.shift();
  const noticed = new Promise((end) => lost.signal.addEventListener("abort", end));
  await Promise.all([waiter, changed.promise, noticed, store.delete(lost.key)]);
  return { seen: seen.sort(), isHeld: locks.every(({ signal }) => !signal.aborted) };
}

/** A proxy with TLS in front of a member. */
async function secure(t, url, createServer) {
  const server = createServer(identity, (request, response) => {
    const headers = Object.fromEntries(Object.entries(request.headers).filter(([it]) => it[0] !== ":"));
    const passed = http.request(url + request.url, { method: request.method, headers }, (answer) => {
      const cors = Object.entries(answer.headers).filter(([name]) => name.startsWith("access-"));
      answer.pipe(response.writeHead(answer.statusCode, Object.fromEntries(cors)));
    });
    request.pipe(passed).on("error", () => response.destroy());
    response.on("close", () => passed.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  return `https://127.0.0.1:${server.address().port}`;
}

const CASES = [
  { name: "Coracle", kind: "coracle", refused: 3 },
  { name: "etcd", kind: "etcd", refused: 3 },
  { name: "HTTP/1.1 with TLS", kind: "coracle", proxy: https.createServer, refused: 3 },
  { name: "HTTP/2", kind: "coracle", proxy: http2.createSecureServer, refused: 0 },
];

for (const { name, kind, proxy, refused } of CASES) {
  test(`8 streamed watches and 8 locks leave a connection for requests: ${name}`, async (t) => {
    const member = await startSingle(kind, "http");
    t.after(member.stop);
    const admin = connect(member.url, { timeoutMs: HANG_MS });
    await admin.get("any");
    const perm = { permType: "READWRITE", key: btoa("p/"), range_end: btoa("p0") };
    await admin.call("/v3/auth/user/add", { name: "ada", password: "a" });
    await admin.call("/v3/auth/role/add", { name: "ada" });
    await admin.call("/v3/auth/role/grant", { name: "ada", perm });
    await admin.call("/v3/auth/user/grant", { user: "ada", role: "ada" });
    await enableAuth(admin);
    const links = await startLinks(member.url);
    t.after(links.close);
    const contents = 'import { connect } from "coracle"; globalThis.connect = connect;';
    const stdin = { contents, resolveDir: process.cwd() };
    const { outputFiles } = await require("esbuild").build({ stdin, bundle: true, write: false });
    const browser = await require("playwright-core").chromium.launch({
      executablePath: variable("CORACLE_CHROMIUM"),
      args: ["--disable-gpu", "--disable-background-networking"],
    });
    t.after(() => browser.close());
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    await page.goto(links.control);
    await page.addScriptTag({ content: outputFiles[0].text });
    // etcd refuses a user's WebSocket, so the client falls back to streams by itself.
    const options = { user: "ada", password: "a", webSockets: kind === "etcd", timeoutMs: HANG_MS };
    const url = proxy ? await secure(t, member.url, proxy) : member.url;
    // The trial for HTTP/2 waits for a part of this time, in vain if the proxy lacks it.
    if (proxy && refused > 0) options.timeoutMs /= 6;
    assert.deepEqual(await unlessHanging(page.evaluate(inPage, { url, options })), {
      seen: [...Array(refused).fill("code 8"), ...Array(8 - refused).fill("event")],
      isHeld: true,
    });
  });
}
