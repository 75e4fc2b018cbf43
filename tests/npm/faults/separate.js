// Stores at the edge stay apart: by their names, their jurisdictions, and across a deletion.
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { describe, test } from "node:test";
import { Code, connect } from "coracle";
import { makeLink } from "../links.mjs";
import { eventually, folder, HANG_MS, unlessHanging } from "./processes.js";
import { withEdge } from "./workerd.js";

function configure({ durable_objects, migrations }) {
  durable_objects.bindings.push({ name: "EU", class_name: "MemberInEu" });
  migrations[0].new_sqlite_classes.push("MemberInEu");
}

function deploy({ members, jurisdiction, data }, work) {
  const vars = { CORACLE_MEMBERS: `${members}`, CORACLE_JURISDICTION: jurisdiction, CORACLE_SECRET: "s" };
  const prepare = (app) => cpSync("faults/jurisdiction-worker.js", `${app}/main.js`);
  return withEdge({ main: "main.js", prepare, vars, configure, data }, async (url) => {
    const clients = [];
    const open = (path, base = url) => {
      clients.push(connect(base + path, { secret: "s", timeoutMs: HANG_MS }));
      return clients.at(-1);
    };
    const created = async (path, value) => {
      const client = open(path);
      assert.equal(await client.get("key"), undefined);
      await client.put("key", value);
      return client;
    };
    const states = async (place, store) => {
      const names = members === 1 ? [store] : [1, 2, 3].map((n) => `${store}%2Fmember-${n}-of-3`);
      const state = async (name) => (await fetch(`${url}/test/${place}/${name}`)).text();
      return [...new Set(await Promise.all(names.map(state)))].join();
    };
    await unlessHanging(work({ url, open, created, states })).finally(() =>
      Promise.all(clients.map((client) => client.close())),
    );
  });
}

async function names({ url, open, created }) {
  const shop = await created("/store/shop", "kept");
  for (const name of ["shop%2Fmember-1-of-3", "member-2-of-3", "member-1%2Fmember-3-of-3"]) {
    const other = open(`/test/MEMBER/${name}`);
    for (const call of [() => other.get("key"), () => other.deleteStore()]) {
      await assert.rejects(call, { code: Code.InvalidArgument, message: /another name/ });
    }
  }
  for (const member of ["/member/1", "?member=1"]) {
    assert.equal((await fetch(`${url}/store/shop${member}`, { method: "DELETE" })).status, 400);
  }
  assert.equal((await open("/test/MEMBER/shop").get("key")).value, "kept");
  await open("/store/shop/member/1").deleteStore();
  assert.equal(await shop.get("key"), undefined);
}

async function madeAgain(t, { url, open, created }) {
  const link = await makeLink(new URL(url));
  t.after(link.close);
  const first = await created("/store/shop", "old");
  const reader = open("/store/shop", link.report.url);
  const mirror = await reader.mirror("");
  const watch = reader.watch("key");
  await watch.ready;
  link.set("refusing");
  await first.deleteStore();
  await created("/store/shop", "new");
  link.set("open");
  await assert.rejects(watch.next(), /the store was replaced/);
  await eventually(() => mirror.get("key").value === "new");
}

async function assertDisplaced(store, message) {
  for (const call of [() => store.get("key"), () => store.put("key", ""), () => store.watch("key").ready]) {
    await assert.rejects(call, { code: Code.FailedPrecondition, message });
  }
}

/** A store that has only been read has objects too, but no data to protect. */
async function otherMembers(members) {
  const [data, other] = [mkdtempSync(`${folder}/data-`), 4 - members];
  await deploy({ members: other, data }, ({ open }) => open("").get("key"));
  await deploy({ members, data }, async ({ open, created }) => {
    await created("", "kept");
    await open("/store/users").call("/v3/auth/role/add", { name: "reader" });
    await (await created("/store/deleted", "gone")).deleteStore();
  });
  await deploy({ members: other, data }, async ({ url, open, created, states }) => {
    for (const path of ["", "/store/users"]) {
      await assertDisplaced(open(path), new RegExp(`with CORACLE_MEMBERS=${members}`));
      assert.equal((await fetch(`${url}${path}/health`)).ok, false);
    }
    await assert.rejects(open("/store/users").deleteStore(), { code: Code.FailedPrecondition });
    assert.equal(await states("MEMBER", "users"), "empty");
    await created("/store/deleted", "new");
  });
  await deploy({ members, data }, async ({ open, states }) => {
    assert.equal((await open("").get("key")).value, "kept");
    assert.equal(await states("MEMBER", "deleted"), "empty");
  });
}

async function jurisdictions(members) {
  const data = mkdtempSync(`${folder}/data-`);
  await deploy({ members, data }, async ({ created, states }) => {
    await created("/store/old", "outside");
    await created("/test/EU/opened", "without the setting");
    await eventually(async () => (await states("MEMBER", "old")) === "running");
  });
  // A new store wakes the objects outside by name, so only the next deployment has none in memory.
  await deploy({ members, data, jurisdiction: "eu" }, ({ created }) => created("/store/named", "inside"));
  await deploy({ members, data, jurisdiction: "eu" }, async ({ open, created, states }) => {
    await assert.rejects(open("/test/ID_MEMBER/named").put("key", "lost"), /getByName/);
    await created("/test/MEMBER/new", "inside");
    for (const path of ["/store/new", "/test/EU/new"]) {
      assert.equal((await open(path).get("key")).value, "inside");
    }
    await eventually(async () => (await states("EU", "new")) === "running");
    assert.equal(await states("MEMBER", "new"), "empty");
    await open("/store/new").deleteStore();
    assert.equal(await states("EU", "new"), "empty");
    // The former members must not contact those with their names in the jurisdiction.
    assert.equal(await states("MEMBER", "old"), "stopped");
    if (members === 1) await assert.rejects(open("/test/MEMBER/old").get("key"), /data is outside/);
    await assertDisplaced(open("/store/old"), /and no CORACLE_JURISDICTION/);
    assert.equal(await states("EU", "old"), "empty");
  });
  await deploy({ members, data }, async ({ open }) => {
    await assertDisplaced(open("/store/named"), /and CORACLE_JURISDICTION=eu/);
    assert.equal((await open("/store/old").get("key")).value, "outside");
    assert.equal((await open("/test/EU/opened").get("key")).value, "without the setting");
  });
}

describe("stores", { concurrency: 2 }, () => {
  for (const members of [3, 1]) {
    test(`a member's name or address is not a store's (${members})`, () => deploy({ members }, names));
    test(`a store that is made again is another cluster (${members})`, (t) =>
      deploy({ members }, (tools) => madeAgain(t, tools)));
    test(`a jurisdiction has all members (${members})`, () => jurisdictions(members));
    test(`another number of members serves no empty store (${members})`, () => otherMembers(members));
  }
  test("an unknown jurisdiction is named", () =>
    deploy({ members: 1, jurisdiction: "moon" }, ({ open }) =>
      assert.rejects(open("").get("key"), /CORACLE_JURISDICTION is "moon"/),
    ));
});
