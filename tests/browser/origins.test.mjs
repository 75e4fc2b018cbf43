// What pages of other origins can do to real members and the demo, also with DNS rebinding.
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { assert, browser, newTab } from "./harness.mjs";
import { cluster, demo } from "./members.mjs";

/// The browser reports rejected requests, and a console header that it ignores on plain HTTP.
const REJECTED = /Failed to load|CORS|WebSocket|Cross-Origin-Opener-Policy/;
const args = ["--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1"];

/**
 * Runs in the page. Tries to write the key `a` in three ways, and to read the command line.
 * Returns what succeeded visibly.
 * @type {(url: string) => Promise<string[]>}
 */
async function useMember(url) {
  const body = JSON.stringify({ key: btoa("a"), value: btoa("page") });
  const isOk = (path, init) => fetch(url + path, init).then(({ ok }) => ok, () => false);
  const socket = new WebSocket(`${url}/v3/kv/put`);
  socket.onopen = () => socket.send(body);
  const outcomes = {
    socket: await new Promise((resolve) => {
      socket.onmessage = () => resolve(true);
      socket.onclose = () => resolve(false);
    }),
    blind: await isOk("/v3/kv/put", { method: "POST", body, mode: "no-cors" }),
    put: await isOk("/v3/kv/put", { method: "POST", body }),
    vars: await isOk("/debug/vars", { referrerPolicy: "no-referrer" }),
  };
  return Object.keys(outcomes).filter((name) => outcomes[name]);
}

test("other pages can use a member or the demo only if --cors names them", async (t) => {
  const server = createServer((_, response) => response.end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  /** @type {(host: string) => string} */
  const site = (host) => `http://${host}:${server.address().port}`;
  const [[member], [open], shown] = await Promise.all([
    cluster(t, ["ada"]),
    cluster(t, ["bob"], [`--cors=${site("app.test")}`]),
    demo(t),
  ]);
  const page = await newTab(await browser(t, { args }, REJECTED));

  for (const { client, ctl } of [member, open, shown]) {
    for (const other of [site("127.0.0.1"), site("page.test")]) {
      await page.goto(other);
      assert.deepEqual(await page.evaluate(useMember, client), [], other);
    }
    // After DNS rebinding, a page has the member's port and a name of its own.
    const rebound = client.replace("127.0.0.1", "page.test");
    assert.equal((await page.goto(`${rebound}/version`)).status(), 421);
    assert.deepEqual(await page.evaluate(useMember, rebound), []);
    assert.equal(await ctl(["get", "a"]), "");
    assert.equal((await page.goto(`${client}/version`)).status(), 200);
  }
  for (const url of [`${member.peer}/members`, member.url, shown.url]) {
    assert.equal((await page.goto(url.replace("127.0.0.1", "page.test"))).status(), 421, url);
  }

  await page.goto(site("app.test"));
  assert.deepEqual(await page.evaluate(useMember, open.client), ["socket", "put", "vars"]);
  assert.equal(await open.ctl(["get", "a"]), "a\npage\n");
});
