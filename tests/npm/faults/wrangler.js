// The package under the tools that its users develop with: `wrangler dev`, and Cloudflare's Vitest
// integration. CORACLE_WRANGLER is a `node_modules` with both.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { connect } from "coracle";
import { execute, variable } from "../install.mjs";
import { CALLS, WAITS } from "./endings.js";
import { eventually, folder, freePort, HANG_MS, unlessHanging } from "./processes.js";

const tools = variable("CORACLE_WRANGLER");
const node = process.execPath;
const MANUAL = readFileSync("edge.md", "utf8");
const SECRET = "sesame";

/** A project with the manual's configuration and its one-line Worker. */
function project(vars) {
  const cwd = mkdtempSync(`${folder}/project-`);
  cpSync("node_modules/coracle", `${cwd}/node_modules/coracle`, { recursive: true });
  writeFileSync(`${cwd}/package.json`, '{ "type": "module" }');
  writeFileSync(`${cwd}/index.js`, 'export { default, Member } from "coracle/worker";');
  const configuration = JSON.parse(/```json\n(.*?)```/s.exec(MANUAL)[1]);
  Object.assign(configuration.vars, vars);
  writeFileSync(`${cwd}/wrangler.json`, JSON.stringify(configuration));
  // These settings keep the tools from contacting any other host.
  const offline = {
    WRANGLER_SEND_METRICS: "false",
    WRANGLER_SEND_ERROR_REPORTS: "false",
    WRANGLER_HIDE_BANNER: "true",
    CLOUDFLARE_CF_FETCH_ENABLED: "false",
  };
  return { cwd, env: { PATH: process.env.PATH, HOME: cwd, CI: "1", NO_COLOR: "1", ...offline } };
}

async function wranglerDev(t, members) {
  const [port, inspector] = [await freePort(), await freePort()];
  const words = ["dev", "--ip=127.0.0.1", `--port=${port}`, `--inspector-port=${inspector}`];
  const child = spawn(node, [`${tools}/wrangler/bin/wrangler.js`, ...words], {
    ...project({ CORACLE_SECRET: SECRET, CORACLE_MEMBERS: `${members}` }),
    stdio: ["ignore", "ignore", "inherit"],
    // Its own process group, which also has the processes that it starts.
    detached: true,
  });
  const exited = once(child, "exit");
  const kill = () => process.kill(-child.pid, "SIGKILL");
  process.once("exit", kill);
  t.after(async () => {
    process.off("exit", kill);
    kill();
    await exited;
  });
  const url = `http://127.0.0.1:${port}`;
  await eventually(async () => (await fetch(`${url}/health`).catch(() => ({}))).ok);
  return url;
}

/** Begins a stream as a client that accepts compression, and returns a function that waits for a
 * text in it. The request's body ends at once, as it does with a browser's `fetch`. */
async function stream(t, url, request) {
  const headers = { authorization: SECRET, "accept-encoding": "gzip, br" };
  const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(request) });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  t.after(() => reader.cancel());
  let received = "";
  return async (text) => {
    while (!received.includes(text)) {
      const { done, value } = await reader.read();
      assert.ok(!done, `the stream has ended without ${text}: ${received}`);
      received += value;
    }
  };
}

async function streamsArrive(t, url) {
  const options = { secret: SECRET, timeoutMs: HANG_MS };
  const [store, streamed] = [connect(url, options), connect(url, { ...options, webSockets: false })];
  try {
    const leadership = await store.elect("leader", "first", { ttl: 600 });
    const create = { create_request: { key: btoa("key") } };
    const watches = [await stream(t, `${url}/v3/watch`, create), await stream(t, `${url}/v3beta/watch`, create)];
    for (const sees of watches) await sees('"created":true');
    const observer = await stream(t, `${url}/v3/election/observe`, { name: btoa("leader") });
    await observer(btoa("first"));
    await (await stream(t, `${url}/v3/lease/keepalive`, { ID: leadership.lease }))('"TTL":"600"');
    await (await stream(t, `${url}/v3/maintenance/snapshot`, {}))('"blob"');
    const [watch, mirror] = [streamed.watch("key"), await streamed.mirror("key")];
    const successor = streamed.elect("leader", "second", { ttl: 600 });
    await watch.ready;
    await store.put("key", "new");
    await leadership.resign();
    for (const sees of watches) await sees(btoa("new"));
    await observer(btoa("second"));
    assert.equal((await watch.next()).value.value, "new");
    assert.ok((await successor).token > leadership.token);
    await eventually(() => mirror.get("key")?.value === "new");
  } finally {
    await Promise.all([store.close(), streamed.close()]);
  }
}

for (const members of [1, 3]) {
  test(`each stream arrives at once under wrangler dev (${members})`, async (t) =>
    unlessHanging(streamsArrive(t, await wranglerDev(t, members))));
}

const VITEST_CONFIGURATION = `
  import { cloudflareTest } from "@cloudflare/vitest-plugin";
  export default { plugins: [cloudflareTest({ wrangler: { configPath: "./wrangler.json" } })] };`;
const VITEST_TESTS = `
  import { env } from "cloudflare:workers";
  import { connect } from "coracle";
  import { expect, test } from "vitest";
  import { CALLS, endAtEachMoment, WAITS } from "./endings.js";
  test.each(Object.keys({ ...CALLS, ...WAITS }))("%s", { timeout: ${HANG_MS} }, async (name) => {
    const open = (options) => connect(env.MEMBER.getByName("shop"), { timeoutMs: ${HANG_MS}, ...options });
    const { succeeded, failed } = await endAtEachMoment(open, name);
    expect(failed > 0 && (succeeded > 0 || name in WAITS)).toBe(true);
  });`;

test("Vitest reports no unhandled rejection, however a call ends", async () => {
  const { cwd, env } = project({});
  mkdirSync(`${cwd}/node_modules/@cloudflare`);
  for (const name of ["vitest", "@cloudflare/vitest-plugin"]) {
    symlinkSync(`${tools}/${name}`, `${cwd}/node_modules/${name}`);
  }
  cpSync("faults/endings.js", `${cwd}/endings.js`);
  writeFileSync(`${cwd}/vitest.config.js`, VITEST_CONFIGURATION);
  writeFileSync(`${cwd}/endings.test.js`, VITEST_TESTS);
  // Vitest fails after an unhandled rejection, even if all tests have passed.
  const run = execute(node, [`${tools}/vitest/vitest.mjs`, "run"], { cwd, env });
  const { stdout } = await run.catch((error) => assert.fail(error.stdout + error.stderr));
  assert.match(stdout, new RegExp(`Tests +${Object.keys({ ...CALLS, ...WAITS }).length} passed`));
});

test("the manual's test with a store in the process also runs under plain Vitest", async () => {
  const { cwd, env } = project({});
  symlinkSync(`${tools}/vitest`, `${cwd}/node_modules/vitest`);
  const section = readFileSync("javascript.md", "utf8").split("## Testing with Vitest")[1];
  const example = /```js\n(.*?)```/s.exec(section)[1];
  writeFileSync(`${cwd}/manual.test.js`, example.replace('"node:test"', '"vitest"'));
  const words = [`${tools}/vitest/vitest.mjs`, "run", `--testTimeout=${HANG_MS}`];
  assert.match((await execute(node, words, { cwd, env })).stdout, /Tests +1 passed/);
});
