// However a store's object is addressed or woken, a request reaches that store or is rejected.
import assert from "node:assert/strict";
import { mkdtempSync } from "node:fs";
import { describe, test } from "node:test";
import { Code, connect } from "coracle";
import { bundle } from "../install.mjs";
import { folder, HANG_MS, unlessHanging } from "./processes.js";
import { withEdge } from "./workerd.js";

/** It must be encoded in a header. */
const NAME = "shop/größe 7";
const BY_NAME = ["getByName", "idFromName", "function"];

/** Each deployment is a new process, so its objects have no instances yet. */
function deploy({ members, data }, work) {
  const prepare = (app) => bundle("faults/addresses-worker.js", `${app}/main.js`);
  const vars = { CORACLE_MEMBERS: `${members}` };
  return withEdge({ main: "main.js", prepare, vars, data }, (url) => {
    const act = async (action, by, more) => {
      const body = JSON.stringify({ action, by, name: NAME, ...more });
      return (await fetch(`${url}/test`, { method: "POST", body })).json();
    };
    const open = (name) => connect(`${url}/store/${encodeURIComponent(name)}`, { timeoutMs: HANG_MS });
    const unique = async () => (await fetch(`${url}/unique`)).text();
    return unlessHanging(work({ act, open, unique }));
  });
}

function assertRejected({ code, message, outcomeUnknown }) {
  assert.deepEqual([code, outcomeUnknown], [Code.FailedPrecondition, false]);
  assert.match(message, /getByName\(name\).*newUniqueId\(\).*getByName\(id\.toString\(\)\)/);
}

async function create(store) {
  await store.get("key");
  await store.put("key", "kept");
}

const membersOf = (store) => [1, 2, 3].map((number) => `${store}/member-${number}-of-3`);

describe("addresses", { concurrency: 2 }, () => {
  test("one member is the same store by its name and by its ID", () =>
    deploy({ members: 1 }, async ({ act, unique }) => {
      assert.equal(await act("put", "getByName", { value: "kept" }), "done");
      const urls = await act("urls", "getByName");
      await act("evict", "getByName");
      for (const by of ["idFromString", ...BY_NAME]) assert.equal(await act("get", by), "kept");
      assert.deepEqual(await act("urls", "idFromString"), urls);
      const id = await unique();
      assert.equal(await act("put", "idFromString", { id, value: "own" }), "done");
      assert.equal(await act("get", "idFromString", { id }), "own");
    }));

  test("an ID opens no second store of three members, and does not hide the name", async () => {
    const deployment = { members: 3, data: mkdtempSync(`${folder}/data-`) };
    // New members ask the object of the store's name for data, which tells it that name.
    await deploy(deployment, ({ open }) => create(open(NAME)));
    await deploy(deployment, async ({ act, open }) => {
      const store = open(NAME);
      for (const by of BY_NAME) {
        assertRejected(await act("get", "idFromString"));
        assertRejected(await act("put", "idFromString", { value: "lost" }));
        assertRejected(await act("watch", "idFromString"));
        for (const value of ["another", "%"]) {
          assert.equal(await act("claim", "idFromString", { value }), Code.FailedPrecondition);
        }
        // The instance that the ID has woken is still there.
        assert.equal(await act("put", by, { value: by }), "done");
        assert.equal((await store.get("key")).value, by);
        assert.equal(await act("get", "idFromString"), by);
        assert.equal(await act("hasData", "getByName"), false);
        await act("evict", "getByName");
      }
    });
  });

  test("three members keep an existing store from newUniqueId, and create none", () =>
    deploy({ members: 3 }, async ({ act, open, unique }) => {
      const id = await unique();
      assertRejected(await act("put", "idFromString", { id, value: "lost" }));
      for (const name of membersOf(id)) assert.equal(await act("hasData", "getByName", { name }), false);
      // Earlier releases kept such a store under its ID as the name.
      await open(id).get("key");
      for (const action of ["get", "put", "watch", "deleteStore"]) {
        assertRejected(await act(action, "idFromString", { id, value: "lost" }));
      }
      await open(id).call("/v3/auth/role/add", { name: "reader" });
      assert.equal(await act("get", "idFromString", { id }), "no such key");
      await create(open(id));
      for (const _ of [1, 2, 3]) assert.equal(await act("get", "idFromString", { id }), "kept");
      assert.equal(await act("get", "getByName", { name: id }), "kept");
      assert.equal(await act("deleteStore", "idFromString", { id }), "done");
      assertRejected(await act("get", "idFromString", { id }));
    }));

  for (const hasName of [true, false]) {
    test(`members that are woken by ID serve their store (stored name: ${hasName})`, async () => {
      const deployment = { members: 3, data: mkdtempSync(`${folder}/data-`) };
      await deploy(deployment, async ({ act, open }) => {
        await create(open(NAME));
        for (const name of hasName ? [] : membersOf(NAME)) await act("forgetName", "getByName", { name });
      });
      await deploy(deployment, async ({ act, open }) => {
        for (const name of membersOf(NAME)) {
          const isRunning = await act("runAlarm", "idFromString", { name });
          if (hasName) assert.ok(isRunning);
          assert.ok((await act("get", "idFromString", { name })).code, "a member is no store");
        }
        assert.equal((await open(NAME).get("key")).value, "kept");
      });
    });
  }
});
