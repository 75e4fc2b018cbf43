// A page has many more streamed watches and locks than the browser has connections.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "coracle";
import { require, variable } from "../install.mjs";
import { startLinks } from "../links.mjs";
import { enableAuth, HANG_MS, startSingle, unlessHanging } from "./processes.js";

/** Runs in the page. Returns the values that each watch has reported. */
async function inPage(options) {
  const control = async (path) => (await fetch(path, { method: "POST" })).json();
  const link = await control("/link");
  const store = globalThis.connect(link.url, options);
  const locks = [];
  for (let index = 0; index < 7; index++) {
    locks.push(await globalThis.connect(link.url, options).lock(`p/lock${index}`, { ttl: 600 }));
  }
  const waiter = store.lock("p/lock0", { ttl: 600 });
  const watches = [];
  const next = () => Promise.all(watches.map(async (watch) => (await watch.next()).value.value));
  // Each further watch replaces a stream, on which earlier ones have unread events.
  const { revision } = await store.put("p/key", "0");
  for (const count of [1, 1, 1, 1, 60]) {
    watches.push(...Array.from({ length: count }, () => store.watch("p/key", { revision })));
    await watches.at(-1).ready;
  }
  const refusal = await store.watch("forbidden").ready.catch(({ code }) => code);
  const rounds = [await next()];
  for (const state of ["", "open"]) {
    await store.put("p/key", `before ${state}`);
    await control(`/link/${link.port}/${state}`);
    rounds.push(await next());
  }
  await locks.shift().release();
  await waiter;
  const lost = locks.pop();
  await Promise.all([new Promise((end) => lost.signal.addEventListener("abort", end)), store.delete(lost.key)]);
  const values = rounds.map((round) => [...new Set(round)]);
  return { refusal, values, isHeld: locks.every(({ signal }) => !signal.aborted) };
}

for (const kind of ["coracle", "etcd"]) {
  test(`64 streamed watches and 8 locks share the connections to ${kind}`, async (t) => {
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
    const page = await browser.newPage();
    await page.goto(links.control);
    await page.addScriptTag({ content: outputFiles[0].text });
    // etcd refuses a user's WebSocket, so the client falls back to streams by itself.
    const options = { user: "ada", password: "a", webSockets: kind === "etcd", timeoutMs: HANG_MS };
    assert.deepEqual(await unlessHanging(page.evaluate(inPage, options)), {
      refusal: 7,
      values: [["0"], ["before "], ["before open"]],
      isHeld: true,
    });
  });
}
