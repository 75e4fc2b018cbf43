// Tests how the exercises' interpreter treats faulty and strange code. It needs no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { exercises, judge, told } from "./search.mjs";

/** `body` begins in line 2. */
const run = (body) => judge(exercises.counter, `export async function increment(etcd) {\n${body}\n}`);
const logs = ({ events }) => events.filter(({ kind }) => kind === "log").map(({ text }) => text);

const MISTAKES = [
  { body: "const = 1;", sentence: /SyntaxError/, line: 2 },
  { body: 'const entry = await etcd.get("/no");\nentry.value.trim();', sentence: /TypeError/, line: 3 },
  { body: '\nawait etcd.put("/counter", 1);', sentence: /must be a string/, line: 3 },
  { body: 'await etcd.put("/a", "", { lease: "7" });', sentence: /lease not found/, line: 2 },
  { body: 'setTimeout(() => missing(), 1);\nawait etcd.get("/a");', sentence: /ReferenceError/, line: 2 },
  { body: "try { await etcd.transact(() => {}); } catch {}", sentence: /not available/, line: 2 },
  { body: "await etcd.lease();", sentence: /lasts 30 s/, line: 2 },
  { body: "await etcd.compact(1);", sentence: /but not \/v3\/kv\/compaction/, line: 2 },
  { body: 'await etcd.put("/counter", "one");', sentence: /not an integer/ },
  { body: 'await import("node:fs");', sentence: /could not load module/ },
  { body: "throw 7;", sentence: /uncaught value: 7/ },
  { body: 'await etcd.get("/a");\nwhile (etcd) etcd.count++;', sentence: /infinite loop, on this line or a later/, line: 2 },
  { body: "for (;;) try { for (;;); } catch {}", sentence: /stuck in an infinite loop/ },
  { body: "for (;;) await null;", sentence: /stuck in an infinite loop/ },
  { body: "for (;;) console.log(1);", sentence: /too many/ },
  { body: 'for (;;) etcd.get("/a");', sentence: /was stopped/ },
  { body: 'for (let n = 0; ; n++) await etcd.put("/" + n, "");', sentence: /at most 100 keys/ },
  { body: "for (;;) await new Promise((go) => setTimeout(go));", sentence: /too many/ },
  { body: "for (const all = []; ; ) all.push(new Uint8Array(1e6));", sentence: /too much memory/ },
  { body: "const deep = () => 1 + deep();\ndeep();", sentence: /too deeply/, line: 2 },
  { body: `// ${"long ".repeat(5000)}`, sentence: /longer than 20000 bytes/ },
];

for (const { body, sentence, line } of MISTAKES) {
  test(`this gets a sentence: ${body.slice(0, 60).replaceAll("\n", " ")}`, async () => {
    const verdict = await run(body);
    assert.match(verdict.failure?.sentence ?? "", sentence, told(verdict));
    if (line) assert.equal(verdict.failure.line, line);
  });
}

test("a function without export gets a sentence", async () => {
  const { failure } = await judge(exercises.counter, "async function increment() {}");
  assert.match(failure.sentence, /must have "export async function increment"/);
});

test("the code has no network, no storage, and nothing of another client", async () => {
  const names = ["fetch", "WebSocket", "XMLHttpRequest", "importScripts", "postMessage", "indexedDB",
    "caches", "localStorage", "sessionStorage", "navigator", "process", "std", "os", "sendToHost", "seen"];
  const verdict = await run(`console.log(${JSON.stringify(names)}.filter((it) => it in globalThis));
    globalThis.seen = true;
    await etcd.get("/a");`);
  assert.deepEqual(logs(verdict), ["ada logs: []", "bob logs: []"]);
});

test("each client gets its own UUID", async () => {
  const verdict = await run('console.log(crypto.randomUUID()); await etcd.get("/a");');
  assert.equal(new Set(logs(verdict).map((text) => text.slice(-36))).size, 2, told(verdict));
});

test("a replaced client does not change the verdict", async () => {
  const { failure } = await run('etcd.get = async () => ({ value: "2" });');
  assert.match(failure.sentence, /An increment is lost/);
});

test("the same code gives the same run in any time zone", async () => {
  const body = `console.log(Math.random(), String(new Date()), +new Date(2030, 5), globalThis.performance?.now());
    await new Promise((go) => setTimeout(go, 100 * Math.random()));
    console.log((await etcd.lease({ ttl: 2 })).id);`;
  process.env.TZ = "Asia/Tokyo";
  const first = await run(body);
  assert.ok(logs(first).length >= 3, told(first));
  process.env.TZ = "America/Lima";
  assert.deepEqual(await run(body), first);
});

test("any text is stored and logged, and parallel requests keep their lines", async () => {
  const verdict = await run(`await Promise.all([
    etcd.put("/ä", "€\\n🙂"),
    etcd.put("/äb", ""),
  ]);
  console.log((await etcd.list("/ä")).entries.map(({ key, value }) => key + value));`);
  assert.match(logs(verdict)[0], /logs: \["\/ä€\\n🙂","\/äb"\]/);
  const puts = verdict.events.filter(({ text }) => text.startsWith("ada: put"));
  assert.deepEqual(puts.map(({ line }) => line), [3, 4]);
});

test("a wrong argument is listed although the code catches its error", async () => {
  const verdict = await run('for (;;) try { await etcd.put("/a", 1); } catch {}');
  assert.match(told(verdict), /ada gets TypeError: a key or value must be a string.* times\) \(line 2\)/);
});

test("a tool's wrong argument gets a sentence although the code catches its error", async () => {
  const code = "export async function append(etcd, disk) { try { await disk.read({}); } catch {} }";
  assert.match((await judge(exercises.fencing, code)).failure.sentence, /a token must be a number/);
});
