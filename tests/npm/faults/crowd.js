// Many stores that sleep in one isolate are woken together, and none of them rejects a request.
// Plain requests show that, because the client would retry.
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { folder, unlessHanging } from "./processes.js";
import { withEdge } from "./workerd.js";

const NAMES = Array.from({ length: 60 }, (_, number) => `store-${number}`);
const data = mkdtempSync(`${folder}/data-`);
// This Worker ends an object if the isolate exceeds the platform's memory.
const prepare = (app) => cpSync("hosted", app, { recursive: true });

/** Each call is a new process, in which all stores sleep. */
async function askAll(path, request) {
  const ask = async (url, name) => {
    const init = { method: "POST", body: JSON.stringify(request(name)) };
    const response = await fetch(`${url}/store/${name}${path}`, init);
    assert.equal(response.status, 200, await response.clone().text());
    return response.json();
  };
  return withEdge({ main: "breakable.js", prepare, vars: {}, data }, (url) =>
    unlessHanging(Promise.all(NAMES.map((name) => ask(url, name)))),
  );
}

const key = btoa("key");
await askAll("/v3/kv/put", () => ({ key }));
await askAll("/v3/kv/put", (name) => ({ key, value: btoa(name) }));
const found = await askAll("/v3/kv/range", () => ({ key }));
assert.deepEqual(found.map(({ kvs }) => atob(kvs[0].value)), NAMES);
