// Tests that the pictures of ideas show the cluster's real state, with the laboratory's views.
import { test } from "node:test";
import { choose, showView } from "./controls.mjs";
import { assert, lab, violations } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { openPage } from "./tabs.mjs";
import { advance, sees, settled } from "./time.mjs";
import { id } from "./visitor.mjs";

const OUTDATED = "No node with the latest data is running. This is the last known state.";

/// A paused cluster with this view. `type` runs a command, and lets half a second pass.
async function laboratory(t, view, options = {}) {
  const page = await openPage(t, "#laboratory", options);
  const coracle = lab(page);
  await coracle.until({ state: { nodes: [{ role: "leader" }] } });
  await coracle.run(1_000);
  await showView(page, view);
  const type = async (...lines) => {
    for (const line of lines) {
      await id(page, "terminal-input").fill(line);
      await id(page, "terminal-input").press("Enter");
    }
    await advance(page, 500);
  };
  /// Asserts that the elements of a selector have these texts.
  const shows = async (selector, wanted) => {
    await settled(page);
    const texts = await page.locator(`.ideas ${selector}`).allTextContents();
    assert.deepEqual(texts.map((text) => text.trim()), wanted);
  };
  return { page, coracle, type, shows };
}

test("keys and revisions: ranges, the past, compaction, and many keys", async (t) => {
  const { page, coracle, type, shows } = await laboratory(t, "key-order");
  for (const line of ["put a 1", "put b/1 <i>", "put b/2 2", "put a 3", "put c 4"])
    await type(line);
  await type("get b/ c");
  await shows(`.range ${css.KEY_ROW}`, ["b/1 <i>", "b/2 2"]);
  await shows(".picture-keys figcaption", ["get b/ c covers 2 of 4 keys."]);
  await showView(page, "revisions");
  await type("get a --rev=3");
  await shows(".version.is-read", ["1"]);
  await showView(page, "key-order");
  await type("del b/ --prefix");
  await shows(`${css.KEY_ROW}.is-deleted .key`, ["b/1", "b/2"]);
  await showView(page, "revisions");
  const described = () => page.locator(".tracks").getAttribute("aria-label");
  assert.match(
    await described(),
    / a: 1 from revision 2 to 4, 3 from revision 5 on.* b\/2: .*deleted/,
  );
  await showView(page, "key-order");
  await page.keyboard.press("Escape");
  while (!(await page.locator(css.KEY_ROW, { hasText: "a 1" }).count())) {
    assert.ok(await id(page, "run").count(), "no earlier moment has the old value");
    await page.keyboard.press("[");
    await settled(page);
  }
  await shows(css.KEY_ROW, ["a 1", "b/1 <i>", "b/2 2"]);
  await choose(page, "past", "to-now");
  await showView(page, "revisions");
  await type("compaction 7");
  await type("get a --rev=3");
  await shows(".version", ["3", "4"]);
  await shows(".flag", ["compacted", "read at 3"]);
  assert.deepEqual(await violations(page), []);
  await type("get a --rev=9223372036854775807");
  await shows(".flag.is-late", ["read at 9223372036854775807"]);

  await page.evaluate(() =>
    Promise.all(
      Array.from({ length: 200 }, (_, number) =>
        window.coracle.exec(`put k/${String(number).padStart(3, "0")} ${"v".repeat(5_000)}`),
      ),
    ),
  );
  await showView(page, "key-order");
  await type("get k/150 k/152 --keys-only");
  await shows(".range .key", ["k/150", "k/151"]);
  await shows(".picture-keys .note", ["194 more keys not shown"]);
  for (const crash of [1, 2, 3]) await coracle.act({ crash });
  await shows(".ideas-note", [OUTDATED]);
});

test("a node that is behind does not make the pictures contradict the cluster", async (t) => {
  const { page, coracle, type, shows } = await laboratory(t, "key-order");
  await type("put k old");
  await coracle.act({ partition: [[1], [2, 3]] });
  await coracle.run(5_000);
  await id(page, "terminal-node").selectOption("3");
  for (const line of ["put k new", "put l new", "lease grant 300", "get k m --limit=1"])
    await type(line);
  await shows(".picture-keys figcaption", ["get k m covers 2 of 2 keys."]);
  await id(page, "terminal-node").selectOption("1");
  await type("get k m --consistency=s");
  await shows(".picture-keys figcaption", [
    "get k m read revision 2. These are the current keys.",
  ]);
  for (const crash of [3, 2]) await coracle.act({ crash });
  await coracle.run(500);
  await shows(".ideas-note", [OUTDATED]);
  await shows(`.key-list ${css.KEY_ROW}`, ["k new", "l new"]);
  await showView(page, "leases");
  await shows(".lease:not(.is-ended) .card-title", ["Lease of 300 s"]);
});

test("a watcher keeps a single write among many, and says that its node is down", async (t) => {
  const { page, coracle, type, shows } = await laboratory(t, "watchers");
  await id(page, "terminal-node").selectOption("1");
  await type("watch f");
  for (let count = 1; count <= 30; count++)
    await coracle.exec(`put f "${count === 3 ? "ada" : "bob"} ${count}"`);
  await coracle.run(500);
  await shows(".event:not(.detail) .value", ["bob 2", "ada 3", "bob 4", "bob 30"]);
  await coracle.act({ crash: 1 });
  await shows(".watcher .problem", ["No connection: node 1 is down."]);
});

test("a lease counts down, and a watcher receives the deletion of its keys", async (t) => {
  const { page, coracle, type, shows } = await laboratory(t, "leases");
  await type("watch /svc/ --prefix");
  const register = { key: "/svc/web", value: "up", ttl: 9 };
  await coracle.act({ add_client: { name: "web", does: { register } } });
  await coracle.run(500);
  await shows(".flow :is(.actor-name, .large, .key)", ["web", "9 s left", "/svc/web"]);
  await coracle.act({ crash: 11 });
  await coracle.run(5_000);
  await shows(".picture-leases figcaption", [
    "Nothing renews the lease. It expires in 4 s, deleting 1 key.",
  ]);
  // The watch goes on at another node, and remains one watcher.
  await coracle.act({ crash: 1 });
  await coracle.run(15_000);
  await shows(".flow :is(.large, .is-deleted .key)", ["ended", "/svc/web"]);
  assert.deepEqual(await violations(page), []);
  await showView(page, "watchers");
  await shows(".event", ["2 PUT /svc/web up", "3 DELETE /svc/web"]);
  assert.deepEqual(await violations(page), []);
  await id(page, "picture-stop").click();
  await coracle.run(100);
  await sees(page.locator(".watcher.is-ended"));
});

test("a transaction shows the result of each comparison as it was then", async (t) => {
  const { page, type, shows } = await laboratory(t, "transaction");
  await type("put a 1");
  await type("txn", 'value("a") = "1"', 'version("b") > "0"', "", "put c yes", "", "put a 2", "");
  const results = [
    'value("a") = "1" ✓ true value was 1',
    'version("b") > "0" ✗ false the key did not exist',
  ];
  await shows(".comparison", results);
  await shows(".is-taken", ["Else · done put a 2"]);
  await type("put b 1");
  await shows(".comparison", results);
  assert.deepEqual(await violations(page), []);
});

test("a lock is a queue with tokens, and Kubernetes lacks the pods that it wants", async (t) => {
  const { page, coracle, type, shows } = await laboratory(t, "queue");
  await coracle.act({ add_client: { name: "ada", does: { lock: { name: "l", ttl: 3 } } } });
  await coracle.run(500);
  await type("lock l");
  await shows(".place :is(.card-title, .large, .actor-name, code)", [
    "Holds the lock",
    "token 2",
    "ada",
    "Waits for token 2",
    "token 3",
    "lock l",
  ]);
  await coracle.act({ pause: 11 });
  await coracle.run(5_000);
  await shows(".place :is(.problem, .large)", ["still believes it is first", "token 3"]);
  assert.deepEqual(await violations(page), []);
  await showView(page, "kubernetes");
  await type("put /registry/deployments/shop/web replicas=3");
  await type("put /registry/pods/shop/web-1 running");
  await shows(".pod", ["web-1 running", "pod missing", "pod missing"]);
  await type("put /registry/deployments/shop/web 4000000000");
  await shows(".pods > .note", ["and 3999999992 more"]);
  assert.deepEqual(await violations(page), []);
});

test("with reduced motion, a message stands still and nothing is animated", async (t) => {
  const { page, coracle, type } = await laboratory(t, "key-order", { reducedMotion: "reduce" });
  await type("put a 1");
  await id(page, "terminal-input").fill("put b 2");
  await id(page, "terminal-input").press("Enter");
  const place = async () => {
    await coracle.run(3);
    await settled(page);
    return page.locator(css.MESSAGE_LABEL, { hasText: "put b=2" }).boundingBox();
  };
  assert.deepEqual(await place(), await place());
  assert.equal(await page.evaluate(() => document.getAnimations().length), 0);
});
