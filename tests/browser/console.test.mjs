// The console, on real processes: the demo's faults, keys, rights, and pages of other origins.
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { assert, browser, newTab, ready, until, violations, visit } from "./harness.mjs";
import { cluster, demo, exists } from "./members.mjs";
import * as css from "./selectors.mjs";
import { blankTab } from "./tabs.mjs";

/// The browser reports each request that a member refuses or does not answer.
const FAILED_REQUEST = /Failed to load resource/;
const LEADER = ".node[data-role=leader][data-condition=up]";
const TRIP = ".link-quality";
const LAPTOP = { viewport: { width: 1280, height: 800 } };

const newPage = (t, options = {}) => blankTab(t, options, FAILED_REQUEST);

async function openConsole(t, url, options = {}) {
  const page = await newPage(t, options);
  await page.goto(url);
  return page;
}

/// Waits until the element has this text.
const shows = (page, id, hasText) => page.getByTestId(id).filter({ hasText }).first().waitFor();
const click = (page, id) => page.getByTestId(id).click();
const select = (page, node) => page.getByTestId(`node-${node}`).locator(".node-member").click();
const leader = (page) => page.locator(LEADER).first().getAttribute("data-node");

const isAccessible = async (page) => assert.deepEqual(await violations(page), []);

/**
 * Names what leaves the window, and the labels of the ring that a link or the table touches.
 * @type {(page: import("playwright-core").Page) => Promise<string[]>}
 */
const layoutFaults = (page) =>
  page.evaluate(async () => {
    await document.fonts.ready;
    const box = (selector) => document.querySelector(selector).getBoundingClientRect();
    const faults = [];
    if (box(".first-screen").bottom > innerHeight) faults.push("too high");
    if (box(".rows-members").right > box(".members").right) faults.push("too wide");
    const points = [...document.querySelectorAll(".link-line")].flatMap((line) =>
      Array.from({ length: 51 }, (_, part) => line.getPointAtLength((line.getTotalLength() * part) / 50))
        .map(({ x, y }) => new DOMPoint(x, y).matrixTransform(line.getScreenCTM())),
    );
    for (const label of document.querySelectorAll(".ring text")) {
      const { left, right, top, bottom } = label.getBoundingClientRect();
      const isCrossed = points.some(({ x, y }) => x > left && x < right && y > top && y < bottom);
      if (isCrossed || right + 16 > box(".rows-members").left) faults.push(label.textContent);
    }
    return faults;
  });

/// Tries a write through a node. Returns its outcome and its sentence.
async function tryWrite(page, node) {
  await select(page, node);
  await click(page, "try-write");
  const result = page.locator("[data-outcome=done], [data-outcome=failed]");
  const outcome = [await result.getAttribute("data-outcome"), await result.textContent()];
  await click(page, "popover-close");
  return outcome;
}

test("in the console, a click kills the leader's process, and another one leads", async (t) => {
  const { url } = await demo(t);
  const page = await openConsole(t, url, LAPTOP);
  const first = await leader(page);
  await shows(page, "figure-backup", /Oldest write not backed up.*allowed.*page opened/);
  await until("all links have a label", async () => (await page.locator(TRIP).count()) === 3);
  assert.deepEqual(await layoutFaults(page), []);
  await select(page, first);
  const id = Number(await page.locator("[data-fact=process]").textContent());
  assert.ok(exists(id));
  await isAccessible(page);
  await click(page, "action-crash");
  await until("the process is gone", () => !exists(id));
  await page.locator(`${LEADER}:not([data-node="${first}"])`).first().waitFor();
  await shows(page, "situation", /^Writes work.*reaches 2 of 3 members, a majority\./);
  await shows(page, "warning-down", "was killed");
  assert.deepEqual(await layoutFaults(page), []);
  await isAccessible(page);
  await click(page, "heal");
  await shows(page, "situation", /^Writes work\. .*reaches all 3 members\./);
  assert.deepEqual([page.workers(), await page.evaluate(() => "coracle" in window)], [[], false]);
});

test("in the console, a write fails in the minority, and the caption says why", async (t) => {
  const { url } = await demo(t);
  const page = await openConsole(t, url);
  const alone = await leader(page);
  await select(page, alone);
  await click(page, "action-isolate");
  await shows(page, "situation", `member-${alone} is isolated: writes through it fail`);
  const [outcome, sentence] = await tryWrite(page, alone);
  assert.equal(outcome, "failed");
  assert.match(sentence, /etcdserver: /);
  const next = page.locator(`${LEADER}:not([data-node="${alone}"])`).first();
  assert.equal((await tryWrite(page, await next.getAttribute("data-node")))[0], "done");
});

test("the demo links its console and its laboratory, and keeps its token in the tab", async (t) => {
  const { url } = await demo(t);
  const page = await newTab(await browser(t, { serviceWorkers: "allow" }, FAILED_REQUEST));
  await page.goto(url);
  await leader(page);
  assert.equal(page.url(), url.split("#")[0]);
  await page.getByRole("link", { name: "Experiment" }).click();
  await ready(page);
  await page.waitForFunction(() => navigator.serviceWorker.controller);
  const [response] = await Promise.all([
    page.waitForResponse((it) => it.url().endsWith("?console")),
    click(page, "to-console"),
  ]);
  assert.equal(response.fromServiceWorker(), false);
  await leader(page);
  await page.reload();
  await leader(page);
  const kept = await page.evaluate(
    () => JSON.stringify(localStorage) + document.cookie + document.documentElement.outerHTML,
  );
  assert.ok(!kept.includes(url.split("token=")[1]));

  const other = await page.context().newPage();
  await other.goto(url.split("#")[0]);
  await shows(other, "outage", "the token is missing");
});

test("a static host has no link to a console, and gets no request for one", async (t) => {
  const page = await blankTab(t);
  const asked = [];
  page.on("request", (request) => asked.push(request.url()));
  await visit(page, "#laboratory");
  assert.equal(await page.getByTestId("to-console").count(), 0);
  const stored = await (await fetch(new URL("files.json", page.url()))).json();
  assert.ok("coracle.wasm" in stored);
  const isOfConsole = (file) => /console|values|activity/.test(file);
  assert.deepEqual([...asked, ...Object.keys(stored)].filter(isOfConsole), []);
});

test("a member's console says only what it knows, and recovers from its own crash", async (t) => {
  const [own, second, third] = await cluster(t, ["ada", "bob", "cy"]);
  const page = await openConsole(t, own.url, LAPTOP);
  await shows(page, "situation", /^Writes work\. \w+ leads in term \d+, and reaches all 3 voting/);
  await shows(page, "identity", /^Cluster [\da-f]+Release \d/);
  await shows(page, "figure-backup", /No backup.*--backup-to/);
  await select(page, 2);
  await shows(page, "member-panel", "bob");
  assert.equal(await page.locator("[data-testid^=action-], [data-testid=heal]").count(), 0);
  await click(page, "popover-close");

  await Promise.all([second.child.end(), third.child.end()]);
  await shows(page, "situation", /^Writes through ada may fail.* cannot tell .* respond to ada\.$/);
  await shows(page, "member-2", "no response");
  await shows(page, "figure-requests", /only 1 of 3 members.*partial: without bob.* and cy/);
  await shows(page, "totals", "0 watchers on 1 of 3 members");
  // Both critical findings are visible without a click, and the members stay on the screen.
  await shows(page, "warning-leader", /^ada cannot reach a majority.*endpoint status/);
  await page.getByTestId("warning-silent").getByText("bob and cy").first().waitFor();
  assert.deepEqual(await layoutFaults(page), []);
  await isAccessible(page);
  await click(page, "to-charts");
  await shows(page, "legend", /^Requests.*ada \S+\/sbob no responsecy no response$/);
  await click(page, "to-overview");
  await own.child.end();
  await shows(page, "outage", /is not responding.*What you see is from/);
  await shows(page, "situation", "The current state is unknown.");
  own.start();
  second.start();
  await shows(page, "situation", /^Writes work\. .* a majority\. cy does not respond to ada\.$/);
  await page.getByTestId("outage").waitFor({ state: "detached" });
});

test("the console shows what etcdctl puts, as text, and is read-only by default", async (t) => {
  const [{ url, ctl }] = await cluster(t, ["ada"]);
  const page = await openConsole(t, `${url}/?console#changes`);
  await page.getByTestId("no-changes").waitFor();
  const markup = "<img src=x onerror=alert(1)>";
  const [, lease] = (await ctl(["lease", "grant", "600"])).split(" ");
  await ctl(["put", `/app/${markup}`, markup, `--lease=${lease}`]);
  await shows(page, "changes", `/app/${markup}`);
  await isAccessible(page);
  await click(page, "to-leases");
  await shows(page, "leases", lease);
  await page.getByRole("link", { name: `/app/${markup}` }).click();
  await shows(page, "value", markup);
  await page.getByTestId("read-only").waitFor();
  assert.equal(await page.locator("img, [data-testid=edit], [data-testid=new-key]").count(), 0);
  const status = await page.evaluate(async () => {
    const body = JSON.stringify({ key: btoa("a"), value: btoa("b"), mod_revision: 0 });
    const headers = { "Content-Type": "application/json" };
    return (await fetch("console/edit", { method: "POST", headers, body })).status;
  });
  assert.deepEqual([status, await ctl(["get", "a"])], [403, ""]);

  const puts = Array.from({ length: 120 }, (_, number) => `put /many/${1000 + number} x\n`);
  await ctl(["txn"], `\n${puts.join("")}\n\n`);
  await page.getByTestId("prefix").fill("/m");
  await page.getByRole("link", { name: "many/ 120 keys" }).click();
  await click(page, "next-page");
  await shows(page, "keys", "1119");
  assert.equal(await page.getByTestId("keys").getByRole("link").count(), 20);
  await click(page, "to-overview");
  await shows(page, "usage", "/many/");
});

test("the console shows a key's history, and an edit overwrites no other change", async (t) => {
  const [{ url, ctl }] = await cluster(t, ["ada"], ["--console-write"]);
  const value = async (key) => (await ctl(["get", key, "--print-value-only"])).slice(0, -1);
  for (const size of [1, 2, 3]) await ctl(["put", "config", `name: a\nsize: ${size}\n`]);
  const page = await openConsole(t, `${url}/?console#keys&key=config`);
  const changed = () => page.locator(".difference :is(del, ins)").allTextContents();
  await shows(page, "difference", /revision 3 to revision 4.*size/s);
  assert.deepEqual(await changed(), ["size: 2\n", "size: 3\n"]);
  await page.getByRole("radio", { name: "From revision 2" }).click();
  await shows(page, "difference", /revision 2 to revision 4.*size/s);
  assert.deepEqual(await changed(), ["size: 1\n", "size: 3\n"]);

  await click(page, "edit");
  await page.getByTestId("edit-value").fill("mine");
  await ctl(["put", "config", "theirs"]);
  await page.getByRole("radio", { name: "To revision 5" }).waitFor();
  await click(page, "save");
  await shows(page, "conflict", "theirs");
  assert.equal(await page.getByTestId("edit-value").inputValue(), "mine");
  assert.equal(await value("config"), "theirs");
  await isAccessible(page);
  await click(page, "save");
  await shows(page, "value", "mine");
  assert.equal(await value("config"), "mine");
  await click(page, "delete");
  await click(page, "confirm-delete");
  await page.getByTestId("no-key").waitFor();

  await click(page, "new-key");
  await page.getByTestId("edit-key").fill("binary");
  await click(page, "save");
  await shows(page, "key-name", "binary");
  await ctl(["put", "binary"], Buffer.from("a\r\n\xff\0\\x", "latin1"));
  await shows(page, "value", "\\xff");
  const { header } = JSON.parse(await ctl(["put", "other", "x", "-w", "json"]));
  await ctl(["compact", String(header.revision)]);
  await click(page, "edit");
  const field = page.getByTestId("edit-value");
  await field.fill(`${await field.inputValue()}!`);
  await click(page, "save");
  await shows(page, "value", "!");
  assert.equal(await value("binary"), "a\r\n\xff\0\\x!");
  // The earlier value is from before the compaction.
  await shows(page, "difference", /\\xff.*\\xff.*!/s);
});

test("in the console, a user without rights learns no key's name", async (t) => {
  const flags = ["--bcrypt-cost=4", "--warning-unary-request-duration=1ns"];
  const [{ url, ctl }] = await cluster(t, ["ada"], flags);
  const [, lease] = (await ctl(["lease", "grant", "600"])).split(" ");
  for (const line of ["user add root:r", "user grant-role root root", "user add eve:e"]) {
    await ctl(line.split(" "));
  }
  await ctl(["auth", "enable"]);
  const put = () => ctl(["--user=root:r", "put", "/secret/plan", "x", `--lease=${lease}`]);
  await put();

  const page = await newPage(t);
  const bodies = [];
  await page.route("**/console/*", async (route) => {
    // The page gets a response only after it is recorded. The member ends before the browser.
    try {
      const response = await route.fetch();
      bodies.push([route.request().url().split("/").pop(), await response.text()]);
      await route.fulfill({ response });
    } catch {
      await route.abort().catch(() => {});
    }
  });
  // Keys are base64 in JSON, and lists of numbers in the entries of a log.
  const forms = ["secret", btoa("/secre"), [...Buffer.from("secret")].join()];
  const leaks = () => bodies.filter(([, body]) => forms.some((form) => body.includes(form)));
  const logIn = async (name, password) => {
    await page.getByLabel("User").fill(name);
    await page.getByLabel("Password").fill(password);
    await page.getByRole("button", { name: "Log in" }).click();
  };
  await page.goto(url);
  await logIn("eve", "wrong");
  await shows(page, "problem", "authentication failed");
  await isAccessible(page);
  await logIn("eve", "e");
  await shows(page, "usage", "no keys that you can read");
  await page.getByTestId("slow").waitFor();
  await shows(page, "slow-requests", "Only the root role sees the keys and callers");
  await shows(page, "recent", "Only the root role sees deletions");
  for (const route of ["keys", "changes", "leases"]) {
    await click(page, `to-${route}`);
    const answers = () => bodies.filter(([name]) => name === route).length;
    await until(`an answer about ${route}`, answers);
    if (route !== "changes") continue;
    await put();
    const before = answers();
    await until("an answer after the put", () => answers() > before + 1);
  }
  await shows(page, "withheld", "You cannot list the leases");
  assert.doesNotMatch(await page.locator(css.MAIN).textContent(), /permission denied/);
  await page.evaluate(() => location.assign("#keys&key=other"));
  await shows(page, "withheld", "You cannot see this key");
  assert.doesNotMatch(await page.locator(css.MAIN).textContent(), /permission denied/);
  await click(page, "to-leases");
  assert.deepEqual(leaks(), []);

  // The same search finds the name in what an administrator gets.
  await click(page, "log-out");
  await logIn("root", "r");
  await shows(page, "leases", "/secret/plan");
  await page.reload();
  await click(page, "to-overview");
  await shows(page, "usage", "/secret/");
  const routes = new Set(leaks().map(([name]) => name));
  assert.deepEqual([...routes].sort(), ["cluster", "leases", "usage"]);
  await click(page, "log-out");
  await page.getByTestId("login").waitFor();
  assert.doesNotMatch(await page.content(), /secret/);
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});

test("a page of another origin can neither read nor change nor frame the console", async (t) => {
  const [{ url, ctl }] = await cluster(t, ["ada"], ["--console-write"]);
  const server = createServer((_, response) => {
    response.setHeader("Content-Type", "text/html").end("<!doctype html><body>");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const page = await newTab(await browser(t, {}, /Failed to load|CORS|fram(e|ing)/i));
  await page.goto(`http://127.0.0.1:${server.address().port}/`);
  const body = JSON.stringify({ key: btoa("abc"), value: btoa("def"), mod_revision: 0 });
  const post = ([address, body, mode]) =>
    fetch(address, { method: "POST", headers: { "Content-Type": "application/json" }, body, mode })
      .then((response) => response.text())
      .catch(() => "");
  for (const [route, mode] of [["keys", "cors"], ["edit", "cors"], ["edit", "no-cors"]]) {
    assert.equal(await page.evaluate(post, [`${url}/console/${route}`, body, mode]), "");
  }

  await page.evaluate(async (src) => {
    const frame = Object.assign(document.createElement("iframe"), { src });
    await new Promise((onload) => document.body.append(Object.assign(frame, { onload })));
  }, `${url}/?console`);
  await until("the frame is refused", () => page.frames()[1].url().startsWith("chrome-error:"));

  // A form of plain text sends `name=value`, which is valid JSON here.
  await page.setContent(`<form method="post" enctype="text/plain" action="${url}/console/edit">
    <input name='${body.slice(0, -1)},"rest":"' value='"}'><button>Send</button></form>`);
  const [response] = await Promise.all([
    page.waitForResponse(`${url}/console/edit`),
    page.getByRole("button").click(),
  ]);
  assert.equal(response.status(), 403);
  assert.equal(await ctl(["get", "abc"]), "");

  // The same request works from the console's own page.
  const own = await page.context().newPage();
  await own.goto(url);
  assert.match(await own.evaluate(post, ["console/edit", body, "cors"]), /done/);
});
