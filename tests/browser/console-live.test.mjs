// What the console shows agrees with the store and with itself: charts, searches and findings.
import { once } from "node:events";
import { connect } from "node:http2";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { assert, until } from "./harness.mjs";
import { base64, field, operator } from "./operator.mjs";

/** @typedef {Awaited<ReturnType<typeof operator>>} Operator */

const MAX_TXN_OPS = 128;

/** @type {(tools: Operator, prefix: string, count: number) => Promise<void>} */
async function putKeys({ post }, prefix, count) {
  const puts = Array.from({ length: count }, (_, number) => ({ request_put: { key: base64(prefix + number) } }));
  while (puts.length) await post("kv/txn", { success: puts.splice(0, MAX_TXN_OPS) });
}

/** @type {(tools: Operator, id: string) => Promise<string[]>} */
async function findings({ page }, id) {
  const collapsed = page.locator("[data-testid=more-findings][aria-expanded=false]");
  await collapsed.evaluateAll((buttons) => buttons.map((button) => button.click()));
  return page.locator(`[data-testid$="-${id}"]:is(.finding, details)`).evaluateAll((all) =>
    all.map((finding) => finding.querySelector("h2, summary").textContent));
}

test("the charts' past does not change when a member crashes, nor when it returns", async (t) => {
  const { page, go, shows, click } = await operator(t);
  // The cluster is 30 s old, at the end of one of the day's 4-minute steps.
  const now_ms = 1_800_000_000_000 + 235_000;
  const recorded = Array.from({ length: 6 }, (_, number) => now_ms - 30_000 + number * 5_000);
  /** @type {(step_ms: number, times: number[]) => object} */
  const timeline = (step_ms, times) => {
    const steps = Map.groupBy(times, (time) => time - (time % step_ms));
    const samples = [...steps].map(([at_ms, { length }]) =>
      ({ at_ms, millis: 5_000 * length, others: 7 * length, size: 9_000, keys: 3 }));
    return { step_ms, samples };
  };
  /** @type {number[] | undefined} */
  let remembered = recorded;
  await page.route("**/console/timeline", (route) => {
    const step = { 900: 5_000, 3600: 10_000, 86400: 240_000 }[route.request().postDataJSON().seconds];
    const bob = remembered ? { answer: timeline(step, remembered) } : { error: "timed out" };
    const members = [
      { id: "a", name: "ada", answer: timeline(step, recorded) },
      { id: "b", name: "bob", ...bob },
    ];
    return route.fulfill({ json: { now_ms, is_restricted: false, members } });
  });
  const lines = (selector) =>
    page.locator(`${selector} .plot-line:not(li *)`).evaluateAll((all) => all.map((it) => it.getAttribute("d")));
  const everyLine = async () => {
    await click("to-overview");
    await shows("recent", "None in the last day.");
    const overview = await lines(":is([data-testid=figure-requests], [data-testid=figure-size])");
    await go("charts&tab=store");
    await shows("legend", "bob");
    return [...overview, ...(await lines(".board"))];
  };
  await go("keys");
  const before = await everyLine();
  assert.equal(before.filter((line) => line.includes("L")).length, 8);
  for (remembered of [undefined, recorded.slice(0, 1)]) assert.deepEqual(await everyLine(), before);
});

test("search results follow the store, and keep the focus", async (t) => {
  const { page, put, ctl, go, shows } = await operator(t);
  for (const name of ["pear-1", "pear-2", "plum"]) await put(`/shop/${name}`, "x");
  await go("keys");
  await page.getByTestId("search").fill("pear");
  await page.getByTestId("found").getByRole("link", { name: "pear-2" }).focus();
  await ctl(["txn"], "\ndel /shop/pear-1\nput /shop/pear-3 x\n\n\n");
  await shows("found", /^\/shop\/pear-2\/shop\/pear-3$/);
  assert.equal(await page.locator(":focus").textContent(), "/shop/pear-2");
});

test("restored deletions leave the findings, and make room for an outstanding one", async (t) => {
  const tools = await operator(t);
  const { page, ctl, go, shows, click } = tools;
  // A member needs several steps to scan the first prefix.
  const sizes = { "/a/": 1_100, "/b/": 30, "/c/": 20, "/d/": 12 };
  for (const [prefix, count] of Object.entries(sizes)) {
    await putKeys(tools, prefix, count);
    await ctl(["del", "--prefix", prefix]);
  }
  /** @type {(expected: string) => Promise<boolean>} */
  const reports = (expected) =>
    until(`the findings are about ${expected}`, async () => {
      const titles = await findings(tools, "deletion");
      assert.equal(titles.map((title) => /below (\S+)/.exec(title)?.[1]).join(" "), expected);
      return true;
    });
  await go("");
  await reports("/a/ /b/ /c/");
  await page.getByTestId("deletions").getByRole("listitem").filter({ hasText: "/b/" })
    .getByRole("link", { name: "Bring back" }).click();
  await click("apply");
  await shows("status", "Done: changed 30 keys");
  await putKeys(tools, "/a/", 1_100);
  await putKeys(tools, "/c/", 20);
  await putKeys(tools, "/d/", 1);
  await click("to-overview");
  await reports("/d/");
  await click("to-keys");
  await click("to-overview");
  await shows("recent", "under /a/All were written again.");
  assert.equal(await page.getByTestId("recent").getByRole("link", { name: "Bring back" }).count(), 1);

  // Compaction removes the tombstones, but does not bring the keys back.
  const { header } = await tools.put("/other", "x");
  await ctl(["compact", "--physical", header.revision]);
  await reports("/d/");
  await shows("note-deletion", "has been compacted");
});

test("the finding about slow requests names the slowest one of the minute", async (t) => {
  const tools = await operator(t, ["--warning-unary-request-duration=1ns"]);
  const session = connect(tools.client);
  t.after(() => session.destroy());
  await once(session, "connect");
  const call = session.request({
    ":method": "POST", ":path": "/etcdserverpb.KV/Put", "content-type": "application/grpc", te: "trailers",
  });
  // A ping may overtake the call's headers, but the second one cannot.
  for (const _ of [1, 2]) await promisify(session.ping.bind(session))();
  await sleep(700);
  const put = field(1, "a");
  await once(call.end(Buffer.from([0, 0, 0, 0, put.length, ...put])).resume(), "close");
  session.close();
  for (let number = 0; number < 12; number++) await tools.put("a", "x");
  await tools.go("");
  const title = await until("the finding", async () => (await findings(tools, "slow-requests"))[0]);
  const [, number, unit] = /up to ([\d.]+) (m?s)$/.exec(title);
  assert.ok(number * (unit === "s" ? 1_000 : 1) >= 700, title);
});

test("a finding about the last minute links to the clients of that minute", async (t) => {
  const tools = await operator(t);
  await putKeys(tools, "/jobs/", 4_000);
  await tools.go("");
  await until("the finding", async () => (await findings(tools, "heavy-writer"))[0]);
  await tools.page.getByTestId("note-heavy-writer").getByRole("link").click();
  assert.equal(await tools.page.getByTestId("counted").locator("[aria-current]").textContent(), "1 min");
});

test("a cancelled undo returns to the changes, and a new key's name can be taken", async (t) => {
  const { page, put, go, shows, click, stored } = await operator(t);
  for (const value of ["old", "new"]) await put("a", value);
  await go("history&key=a&revision=2&show=undo");
  await click("cancel-plan");
  await shows("past-changes", "revision 3");
  await page.getByRole("link", { name: "Bring back…" }).click();
  await shows("plan", "change 1 key");

  await click("to-keys");
  await click("new-key");
  await page.getByTestId("edit-key").fill("a");
  await click("save");
  await shows("conflict", /this key already exists.*new/);
  assert.deepEqual(await stored(), { a: "new" });
});
