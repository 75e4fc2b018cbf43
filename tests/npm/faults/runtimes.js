// Runs runtime-program.js in other runtimes, and with the globals of happy-dom.
//
//     runtimes.js RUNTIME...
import { connect } from "coracle";
import { execute, require } from "../install.mjs";
import { startLinks } from "../links.mjs";
import { ca, identity, TLS_FLAGS } from "./certificates.js";
import { HANG_MS, startSingle } from "./processes.js";

const installed = (name) => `${process.env.CORACLE_NODE_MODULES}/.bin/${name}`;
const ALL = ["testStore", "suite", "tls", "closing"];
const RUNTIMES = {
  node: { words: [process.execPath], parts: ALL },
  "happy-dom": { words: [process.execPath], parts: ["happyDom", "testStore"] },
  bun: { words: [installed("bun"), "--no-install"], parts: ALL },
  deno: { words: [installed("deno"), "run", "--allow-all"], parts: ALL },
};

for (const name of process.argv.slice(2)) {
  const { words, parts } = RUNTIMES[name];
  const plain = await startSingle("coracle", "http");
  const secure = await startSingle("coracle", "https", TLS_FLAGS);
  await connect(plain.url, { timeoutMs: HANG_MS }).get("any");
  const { control, close } = await startLinks(plain.url);
  const target = {
    url: plain.url,
    pid: plain.pid,
    control,
    secure: { url: secure.url, ca: `${ca}`, cert: `${identity.cert}`, key: `${identity.key}` },
    happyDom: require.resolve("@happy-dom/global-registrator"),
  };
  const given = [...words.slice(1), "faults/runtime-program.js", JSON.stringify(target), ...parts];
  const env = { ...process.env, DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" };
  // The process must end by itself.
  const { stdout } = await execute(words[0], given, { env, timeout: 2 * HANG_MS });
  if (stdout !== `${parts.join("\n")}\n`) throw new Error(`${name} has only passed: ${stdout}`);
  close();
  await Promise.all([plain.stop(), secure.stop()]);
}
