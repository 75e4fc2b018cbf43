// An edge store rejects callers if its secret is missing, blank, misspelt or outdated.
import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync } from "node:fs";
import http from "node:http";
import { describe, test } from "node:test";
import { Code } from "coracle";
import { require, variable } from "../install.mjs";
import { eventually, unlessHanging } from "./processes.js";
import { withEdge } from "./workerd.js";

const PUT = JSON.stringify({ key: btoa("key"), value: btoa("private") });
const WATCH = JSON.stringify({ create_request: { key: btoa("key") } });

/** @param {string} url @param {string} body @param {string} [secret] */
const post = (url, body, secret) =>
  fetch(url, { method: "POST", body, headers: secret ? { authorization: secret } : {} });

/** @param {object} vars @param {(url: string) => Promise<void>} work */
function deployed(vars, work) {
  const prepare = (app) => cpSync("faults/access-worker.js", `${app}/main.js`);
  return withEdge({ main: "main.js", prepare, vars }, (url) => unlessHanging(work(url)));
}

/** @param {(url: string, deploy: (vars: object) => Promise<unknown>) => Promise<void>} work */
function redeployable(work) {
  function prepare(app) {
    cpSync("hosted", app, { recursive: true });
    cpSync("faults/redeploy-worker.js", `${app}/main.js`);
  }
  return withEdge({ main: "main.js", prepare, vars: {} }, (url) =>
    unlessHanging(work(url, (vars) => post(`${url}/vars`, JSON.stringify(vars)))),
  );
}

/** The status of a put with this `Host` header. @param {string} url @param {string} host */
async function statusAs(url, host) {
  const [response] = await once(http.request(url, { method: "POST", headers: { host } }).end(PUT), "response");
  return response.resume().statusCode;
}

/** Runs in a page, and returns what each of its attempts has achieved. */
async function inPage({ url, put, watch }) {
  const status = (path, init) => fetch(url + path, init).then((it) => it.status);
  const socket = (path, message, protocols) =>
    new Promise((resolve) => {
      const opened = new WebSocket(url.replace("http", "ws") + path, protocols);
      opened.onopen = () => opened.send(message);
      opened.onmessage = ({ data }) => resolve(JSON.parse(data).code);
      opened.onerror = () => resolve("no handshake");
    });
  await status("/v3/kv/put", { method: "POST", body: put, mode: "no-cors" });
  return [
    await status("/v3/kv/put", { method: "POST", body: put }),
    await status("/v3/kv/range", { method: "POST", body: put }),
    await status("/metrics"),
    await status("/store/shop", { method: "DELETE" }),
    await socket("/v3/watch", watch),
    await socket("/v3/kv/put", put),
    await socket("/v3/kv/put", put, ["Bearer", "guess"]),
  ];
}

async function pagesGetNothing(t) {
  const site = http.createServer((_, response) => response.end()).listen(0, "127.0.0.1");
  await once(site, "listening");
  t.after(() => void site.close());
  const browser = await require("playwright-core").chromium.launch({
    executablePath: variable("CORACLE_CHROMIUM"),
    args: ["--disable-gpu", "--disable-background-networking", "--host-resolver-rules=MAP rebound.test 127.0.0.1"],
  });
  t.after(() => browser.close());
  const page = await browser.newPage();
  for (const secret of [undefined, "s"]) {
    await deployed({ CORACLE_SECRET: secret }, async (direct) => {
      const [rebound, local] = ["rebound.test", "localhost"].map((it) => direct.replace("127.0.0.1", it));
      for (const { origin, url } of [
        { origin: `http://127.0.0.1:${site.address().port}`, url: direct },
        { origin: rebound, url: rebound },
        { origin: local, url: local },
      ]) {
        await page.goto(`${origin}/health`);
        const seen = await page.evaluate(inPage, { url, put: PUT, watch: WATCH });
        const refused = [401, 401, 401, 401, "no handshake", "no handshake", Code.Unauthenticated];
        assert.deepEqual(seen, refused, origin);
      }
      const found = await post(`${direct}${secret ? "" : "/stub"}/v3/kv/range`, PUT, secret);
      assert.equal((await found.json()).header.revision, "1");
    });
  }
}

/** Each row has the variables, and the start of the error message. */
const INVALID = [
  ...["SECRET", "MEMBERS", "JURISDICTION", "LOCATIONS"].flatMap((short) => {
    const name = `CORACLE_${short}`;
    const typos = [name.slice(0, -1), name.toLowerCase(), `CORALCE_${short}`, `${name} `];
    return [
      ...["", " \n", null].map((blank) => [{ [name]: blank }, `${name} is blank`]),
      ...typos.map((typo) => [{ [typo]: "1" }, `${typo} is not a setting: did you mean ${name}?`]),
    ];
  }),
  ...["private\n", " private", "Bearer private", "privaté", { private: 1 }, true].map((secret) => [
    { CORACLE_SECRET: secret },
    "CORACLE_SECRET must be",
  ]),
  [{ CORACLE_SECRET: "old", CORACLE_SECERT: "private" }, "CORACLE_SECERT is not a setting"],
  ...["0", "2", "three", true].map((it) => [{ CORACLE_MEMBERS: it }, "CORACLE_MEMBERS is"]),
  [{ CORACLE_JURISDICTION: "europe" }, "CORACLE_JURISDICTION is"],
  ...[",", "weur-1", "weur,eeur"].map((it) => [{ CORACLE_LOCATIONS: it }, "CORACLE_LOCATIONS is"]),
  [{ CORACLE_JURISDICTION: "eu", CORACLE_LOCATIONS: "enam" }, "CORACLE_LOCATIONS is"],
  ...["example.com", "https://a:private@example.com"].map((it) => [{ CORACLE_URL: it }, "CORACLE_URL must"]),
  ...["-1", "1GB", 2e10].map((it) => [{ CORACLE_QUOTA_BACKEND_BYTES: it }, "CORACLE_QUOTA_BACKEND_BYTES is"]),
  [{ CORACLE_QUOTA_BACKEND_BYTE: "1" }, "CORACLE_QUOTA_BACKEND_BYTE is not a setting"],
];

/** etcd's own settings may be blank, and an application may have variables and bindings. */
const VALID = {
  CORACLE_AUTO_COMPACTION_MODE: "",
  CORACLE_AUTO_COMPACTION_RETENTION: "",
  CORACLE_QUOTA_BACKEND_BYTES: "",
  CORACLE_LOCATIONS: "apac-ne",
  CORACLE_PASSWORD: "a",
  CORACLE_URLS: "b",
  CORACLE_MEMBER: {},
};

describe("access", { concurrency: 2 }, () => {
  test("a page of any origin gets nothing without credentials", pagesGetNothing);

  test("without a secret, only a Worker's own requests are served", () =>
    deployed({}, async (url) => {
      for (const way of ["", "/forwarded", "/without-headers", "/copied"]) {
        for (const host of ["localhost", "127.0.0.1:8787", "[::1]", "example.com"]) {
          assert.equal(await statusAs(`${url}${way}/v3/kv/put`, host), 401, `${way} ${host}`);
        }
      }
      assert.equal((await post(`${url}/service/store/shop/v3/kv/put`, PUT)).status, 200);
      assert.equal((await fetch(`${url}/store/shop`, { method: "DELETE" })).status, 401);
      const written = await post(`${url}/stub/v3/kv/put`, PUT);
      assert.equal((await written.json()).header.revision, "2");
    }));

  test("a blank, misspelt or contradicted setting is an error that names it", () =>
    redeployable(async (url, deploy) => {
      for (const [vars, start] of INVALID) {
        await deploy(vars);
        const { code, message } = await (await post(`${url}/v3/kv/put`, PUT)).json();
        assert.equal(code, Code.FailedPrecondition, start);
        assert.ok(message.startsWith(start) && !message.includes("privat"), message);
      }
      await deploy(VALID);
      assert.equal((await post(`${url}/v3/kv/put`, PUT)).status, 200);
      await deploy({ CORACLE_QUOTA_BACKEND_BYTES: 1e6 });
      const status = await post(`${url}/store/small/v3/maintenance/status`, "{}");
      assert.equal((await status.json()).dbSizeQuota, "1000000");
    }));

  for (const secret of ["old", "new", undefined]) {
    test(`a hibernated socket continues only with its secret (now: ${secret})`, () =>
      redeployable(async (url, deploy) => {
        await deploy({ CORACLE_SECRET: "old" });
        const socket = new WebSocket(`${url}/v3/watch`, ["Bearer", "old"]);
        const messages = [];
        socket.onopen = () => socket.send(WATCH);
        socket.onmessage = ({ data }) => messages.push(JSON.parse(data));
        await eventually(() => messages.length === 1);
        await deploy({ CORACLE_SECRET: secret });
        assert.equal(await (await fetch(`${url}/test/hibernate/1`)).text(), "ok");
        assert.equal((await post(`${url}/v3/kv/put`, PUT, secret)).status, 200);
        await eventually(() => messages.length > 1);
        if (secret === "old") return assert.equal(messages[1].result.events.length, 1);
        await eventually(() => socket.readyState !== WebSocket.OPEN);
        const error = { code: Code.Unauthenticated, message: "the store's secret has changed" };
        assert.deepEqual(messages.slice(1), [{ error }]);
      }));
  }
});
