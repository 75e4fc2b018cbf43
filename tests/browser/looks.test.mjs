// Tests the calls of `window.coracle` that read the state, and those that wait for a condition.
// `tests/tests/in_process/queries.rs` and `lab_clients.rs` test their results natively.
import { test } from "node:test";
import { assert, lab } from "./harness.mjs";
import { openSite } from "./tabs.mjs";

test("scripts read the cluster's state and wait for a condition", async (t) => {
  const page = await openSite(t);
  const coracle = lab(page);
  await coracle.start({ storage: "memory" });
  const took = await coracle.until({ state: { nodes: [{ role: "leader" }] } });
  assert.ok(took > 0 && (await coracle.state()).paused);
  await coracle.exec("put /a 1");
  const before = (await coracle.state()).time_ms;
  const { count, keys } = await coracle.keys({ prefix: "/", node: undefined });
  assert.deepEqual([count, keys[0].key, keys[0].value, keys[0].lease], [1, "/a", "1", null]);
  assert.equal((await coracle.state()).time_ms, before);
  assert.equal(await coracle.holds({ keys: { key: "/a", keys: [{ value: "2" }] } }), false);
  const everywhere = (state) => state.nodes.every((node) => node.revision === "2");
  const waited = page.evaluate(`coracle.until(${everywhere}, 1000)`);
  assert.ok((await waited) >= 0);
  const { events } = await coracle.events({ limit: 1000 });
  const put = events.find(({ kind, change }) => kind === "applied" && change.kind === "put");
  assert.match(put.text, /put "?\/a/);

  await coracle.act({ add_client: { does: { register: { key: "/web", ttl: 10 } } } });
  await coracle.until({ clients: [{ id: 11, status: "registered" }] });
  assert.equal((await coracle.leases()).leases[0].keys[0], "/web");

  const refused = [
    ["keys", { nod: 2 }, /keys has no option `nod`/],
    ["keys", { node: 9 }, /there is no node 9/],
    ["until", { keys: { key: "/b", count: 1 } }, /did not hold within 10000 ms/],
    ["until", {}, /a condition is an object such as/],
    ["act", { add_client: { does: {} } }, /add_client does not take/],
  ];
  for (const [call, argument, why] of refused) {
    await assert.rejects(coracle[call](argument), why, call);
  }
});
