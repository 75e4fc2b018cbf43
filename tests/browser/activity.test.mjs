// The console's charts, clients and findings, on real processes.
import { execFile } from "node:child_process";
import { test } from "node:test";

import { DEADLINE_MS, LONG, assert, until, violations } from "./harness.mjs";
import { cluster, freeUrl } from "./members.mjs";
import { base64, operator } from "./operator.mjs";
import { blankTab } from "./tabs.mjs";
import { Troubles } from "./troubles.mjs";

const { CORACLE_BIN } = process.env;

const shows = (page, id, hasText) => page.getByTestId(id).filter({ hasText }).first().waitFor();
const follow = (page, id, name) => page.getByTestId(id).getByRole("link", { name }).click();

async function open(t, url, options = {}) {
  const page = await blankTab(t, options, /Failed to load resource/);
  await page.goto(url);
  return page;
}

async function isUsable(page) {
  assert.deepEqual(await violations(page), []);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
}

/// The exit code of `diagnose`, and a line for each finding.
function diagnose(endpoint) {
  const flags = [`--endpoints=${endpoint}`, `--command-timeout=${DEADLINE_MS}ms`, "-w=json"];
  return new Promise((resolve) => {
    execFile(CORACLE_BIN, ["ctl", "diagnose", ...flags], (error, output) => {
      const lines = JSON.parse(output).findings.map((it) => `${it.severity}: ${it.title}`);
      resolve({ code: error?.code ?? 0, lines });
    });
  });
}

test("on a dark phone, the keyboard leads from a deletion to its caller's prefixes", async (t) => {
  const [{ url, ctl }] = await cluster(t, ["ada"], ["--console-write"]);
  const prefix = "/app/<img>&%41/";
  const puts = Array.from({ length: 12 }, (_, number) => `put ${prefix}deep/${number} x\n`);
  await ctl(["txn"], `\n${puts.join("")}\n\n`);
  await ctl(["del", "--prefix", prefix]);
  const page = await open(t, url, { viewport: { width: 360, height: 740 }, colorScheme: "dark" });
  await shows(page, "recent", `12 keys deleted under ${prefix}`);
  await page.getByTestId("more-findings").press("Enter");
  await shows(page, "note-deletion", `The client at 127.0.0.1 deleted 12 keys below ${prefix}`);
  await page.getByTestId("note-deletion").getByRole("link").press("Enter");
  await shows(page, "plan", "create 12 keys");
  await page.evaluate(() => location.assign("#charts&seconds=3600"));
  await shows(page, "events", `12 keys under ${prefix} were deleted in revision 3 by 127.0.0.1`);
  await page.getByTestId("marker").filter({ hasText: "12 keys deleted", visible: true }).waitFor();
  await page.getByRole("link", { name: "Store" }).press("Enter");
  await shows(page, "chart", /^Database size.*ada \d.* [kM]B0\d.* [kM]Bada$/);
  assert.match(page.url(), /#charts&seconds=3600&tab=store$/);
  await isUsable(page);

  const slider = page.getByRole("slider");
  const before = Number(await slider.inputValue());
  await slider.press("PageDown");
  const earlier = Number(await slider.inputValue());
  await page.keyboard.press("ArrowRight");
  assert.ok(earlier < before);
  assert.equal(Number(await slider.inputValue()), earlier + 1, "drawing keeps the focus");
  await shows(page, "legend", /^Database size.*ada –$/);

  await page.getByTestId("to-clients").press("Enter");
  await follow(page, "counted", "1 day");
  await shows(page, "callers", /127\.0\.0\.1.*13.*12 keys deleted/);
  for (const name of ["/app/", prefix]) await follow(page, "prefixes", name);
  await shows(page, "prefixes", `${prefix}deep/12`);
  assert.equal(await page.locator("img").count(), 0);
  await isUsable(page);
});

test("lines have distinct labels, and a member's line outlives the member", LONG, async (t) => {
  const names = ["a", "b", "c"].map((zone) => `etcd-production-eu-west-1${zone}-control-plane`);
  const [own, , last] = await cluster(t, names);
  const page = await open(t, `${own.url}/#charts&seconds=180&tab=store`);
  const chart = page.getByTestId("chart").filter({ hasText: "Database size" });
  const labels = async () => (await chart.locator(".plot-name").allInnerTexts()).sort();
  await chart.locator(".plot-name").nth(2).waitFor();
  const before = await labels();
  assert.deepEqual(before.map((it) => /1[abc]/.exec(it)?.[0]), ["1a", "1b", "1c"]);
  await last.child.end();
  await shows(page, "missing", "Its past stays in the charts");
  await page.getByTestId("to-overview").click();
  await page.goBack();
  await shows(page, "missing", "Its past stays in the charts");
  assert.deepEqual(await labels(), before);
  assert.match(await chart.locator(".plot > div .plot-line.series-2").getAttribute("d"), /^M/);
  await isUsable(page);
});

test("the ring, the table and the logs call members by their names, never by numbers", LONG, async (t) => {
  const names = ["ada", "bob", "cem"];
  const [own, , last] = await cluster(t, names);
  const page = await open(t, own.url);
  await page.locator(".ring [data-role=leader]").waitFor();
  const expectNames = async () => {
    for (const place of [".ring .node text:not(.node-member *)", ".member-name", ".logs tbody th"]) {
      const texts = await page.locator(place).allTextContents();
      assert.deepEqual(texts.map((it) => it.trim().split(" ")[0]).sort(), names, place);
    }
  };
  await expectNames();
  await last.child.end();
  await page.locator(".ring .node-troubles").filter({ hasText: "cem" }).waitFor();
  await expectNames();
  await isUsable(page);
});

test("a lock leads to its holder, which the operator disconnects", async (t) => {
  const phone = { viewport: { width: 360, height: 740 } };
  const { page, client, post, go, answer } = await operator(t, undefined, phone);
  for (const lease of [2, 1]) {
    await post("lease/grant", { ID: lease, TTL: 600 });
    await post("kv/put", { key: base64(`boss/${lease}`), value: base64(`pod-${lease}`), lease });
  }
  const body = JSON.stringify({ create_request: { key: base64("a") } });
  const watch = await fetch(`${client}/v3/watch`, { method: "POST", body });
  const ended = watch.text().catch(() => {});
  await go("leases");
  await shows(page, "locks", /boss127\.0\.0\.1: pod-2for \d+ .*pod-1/);
  await isUsable(page);
  await page.getByTestId("locks").getByRole("link", { name: "127.0.0.1" }).first().click();
  await shows(page, "held", /127\.0\.0\.1via ada\d+120/);
  await isUsable(page);
  assert.match(await answer(true, "disconnect"), /127\.0\.0\.1 on all members/);
  await shows(page, "status", "canceled 1 watcher");
  await ended;
  await go("charts&tab=processor");
  await shows(page, "legend", /^Memory.*ada \d+ MB$/);
  await go("charts&tab=connections");
  await shows(page, "legend", /^Leases.*ada 2$/);
});

test("the console and the command name six troubles, and none before", LONG, async (t) => {
  const troubles = new Troubles(CORACLE_BIN);
  t.after(() => troubles.end());
  await troubles.start(() => freeUrl(t));
  const [{ url, client }, , cedar] = troubles.members;
  await until("each member has recorded ten busy seconds", async () => {
    const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: "{}" };
    const { members } = await (await fetch(`${url}/console/cluster`, request)).json();
    return members.every(({ report: { recent } }) => recent.writes > 300 && !recent.sample.txns[0]);
  });
  const healthy = await diagnose(client);
  assert.equal(healthy.code, 0, healthy.lines.join("\n"));

  await troubles.causeElections();
  await troubles.causeTheRest();
  const page = await open(t, url);
  await page.getByTestId("more-findings").click();
  const lasting = {
    "slow-disk": /The disk of birch takes/,
    "slow-link": /Slow link: a round trip takes \d+ ms between alder and cedar/,
    "large-lists": /127\.0\.0\.21 keeps listing all keys/,
    "heavy-writer": /127\.0\.0\.22 writes .* below \/app\/jobs\/retry\//,
  };
  for (const [kind, title] of Object.entries(lasting)) await shows(page, `warning-${kind}`, title);
  await shows(page, "link-1-3", /\d{3} ms/);
  await shows(page, "note-deletion", "127.0.0.23 deleted 200 keys below /app/config/");
  await shows(page, "warnings", /\d elections in the last hour/);
  await shows(page, "note-crash", "Restarted after a crash");
  const { code, lines } = await diagnose(cedar.client);
  for (const title of Object.values(lasting)) assert.match(lines.join("\n"), title);
  assert.equal(code, 1);

  await follow(page, "warning-large-lists", "Show the clients");
  await follow(page, "callers", "127.0.0.21");
  await shows(page, "counted", "Only 127.0.0.21");
  await shows(page, "prefixes", /all keys.*large lists/);
  await page.getByTestId("to-charts").click();
  await shows(page, "events", /(became the leader.*){3}/);
  await shows(page, "events", /(restarted after a crash.*){3}/);
  await page.getByRole("link", { name: "Network" }).click();
  await shows(page, "legend", /alder–cedar \d{3} ms/);
  await isUsable(page);
  cedar.child.kill("SIGKILL");
  await shows(page, "missing", "cedar is not responding");
});
