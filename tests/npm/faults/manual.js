// Runs each example of docs/javascript.md as a program, against a real member.
import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { connect } from "coracle";
import { execute } from "../install.mjs";
import { ca, identity, TLS_FLAGS } from "./certificates.js";
import { folder, HANG_MS, startSingle } from "./processes.js";

const plain = await startSingle("coracle", "http");
const secure = await startSingle("coracle", "https", TLS_FLAGS);
await connect(plain.url, { timeoutMs: HANG_MS }).get("any");
await connect(secure.url, { ca, ...identity, timeoutMs: HANG_MS }).get("any");
for (const name of ["ca.pem", "client.pem", "client-key.pem"]) cpSync(`${folder}/${name}`, name);

/** What the examples without imports take for granted. A watch gets one event, and then ends. */
const completed = (example) => `
  import { connect } from "coracle";
  const store = connect("${plain.url}", { timeoutMs: ${HANG_MS} });
  const addUp = async () => "42";
  const watch = store.watch.bind(store);
  store.watch = async function* (...given) {
    await store.put("config/size", "7");
    yield (await watch(...given).next()).value;
  };
  ${example}
  await store.close();`;

const manual = readFileSync("javascript.md", "utf8");
let printed = "";
for (const [, example] of manual.matchAll(/```js\n(.*?)```/gs)) {
  // flags.js runs the Worker.
  if (example.includes("coracle/worker")) continue;
  const program = (example.startsWith("import") ? example : completed(example))
    .replace("http://127.0.0.1:2379", plain.url)
    .replace("https://127.0.0.1:2379", secure.url);
  writeFileSync("example.js", program);
  printed += (await execute(process.execPath, ["example.js"], { timeout: HANG_MS })).stdout;
}
assert.match(printed, /^green\n.*put config\/size 7\nLostError: the lease/s);
assert.match(printed, /^green\ncolour\n1\non\nput config/);
await Promise.all([plain.stop(), secure.stop()]);
