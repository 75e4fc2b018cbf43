// Tests the page while its host fails or gets a new release.
import { createHash } from "node:crypto";
import { readdir } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";
import { EFFECT_MS, LONG, assert, browser, inTime, lab, newTab, ready, until } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { id } from "./visitor.mjs";

const { CORACLE_URL } = process.env;
/** With this name of a browser, the page creates the nodes' workers (www/boot.js). */
const FIREFOX = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0";
const NEXT = "0123456789abcdef";
const FAILURES = /ERR_|status of 503/;
/** The headers of a host without `Cache-Control`, whose files browsers then reuse for a long time. */
const UNCONTROLLED = { "cache-control": "", "last-modified": "Wed, 01 Jan 2020 00:00:00 GMT" };

/**
 * @typedef {Map<string, { type: string, body: Buffer }>} Release the files by name
 *
 * @typedef {object} Host a static host in a folder, which ignores queries
 * @property {string} address
 * @property {Release} files
 * @property {Record<string, string>} headers further headers of each answer
 * @property {(name: string) => "503" | "hang" | "stall" | undefined} [fault]
 * @property {() => void} close
 */

/** @type {(name: string) => Promise<{ type: string, body: Buffer }>} */
async function download(name) {
  const answer = await fetch(CORACLE_URL + name);
  return { type: answer.headers.get("content-type"), body: Buffer.from(await answer.arrayBuffer()) };
}

/** @type {() => Promise<Release>} */
async function built() {
  const names = Object.keys(await (await fetch(`${CORACLE_URL}files.json`)).json());
  const files = new Map();
  for (const name of [...names, "files.json"]) files.set(name, await download(name));
  return files;
}

const BUILT = await built();

/**
 * A later release, whose programs and scripts fit only each other, and whose lessons have other
 * titles.
 * @type {(files: Release) => Release}
 */
function successor(files) {
  const list = JSON.parse(files.get("files.json").body);
  const present = list["index.html"];
  const next = new Map();
  for (const name of Object.keys(list)) {
    const { type, body: before } = files.get(name);
    let text = before.toString("latin1").replaceAll(present, NEXT);
    if (/\.(js|wasm)$/.test(name)) text = text.replaceAll("__wbg_", "__WBG_");
    if (name.endsWith(".json")) text = text.replace(/"title": ?"/g, "$&Next: ");
    const body = Buffer.from(text, "latin1");
    const hash = createHash("sha256").update(body).digest("hex").slice(0, NEXT.length);
    list[name] = name.endsWith(".html") ? NEXT : hash;
    next.set(name, { type, body });
  }
  const body = Buffer.from(JSON.stringify(list));
  return next.set("files.json", { type: "application/json", body });
}

/** @type {(t: import("node:test").TestContext) => Promise<Host>} */
async function serve(t) {
  const host = { files: new Map(BUILT), headers: {} };
  const server = createServer(({ url }, response) => {
    const name = url.split("?")[0].replace("/site/", "") || "index.html";
    const [file, fault] = [host.files.get(name), host.fault?.(name)];
    if (fault === "hang") return;
    if (fault === "503" || !file) return response.writeHead(fault ? 503 : 404).end("failed");
    const headers = { "content-type": file.type, "cache-control": "no-cache", ...host.headers };
    response.writeHead(200, headers);
    if (fault === "stall") response.write(file.body.subarray(0, 100));
    else response.end(file.body);
  });
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  host.address = `http://127.0.0.1:${server.address().port}/site/`;
  host.close = () => {
    server.close();
    server.closeAllConnections();
  };
  t.after(host.close);
  return host;
}

/** Opens the laboratory in a new tab. */
async function tab(context, host) {
  const page = await newTab(context);
  await page.goto(`${host.address}#laboratory`);
  await ready(page);
  return page;
}

/** The release of the page. */
const release = (page) => page.locator("meta[name=coracle-release]").getAttribute("content");

/** Waits until the service worker controls the page, and the newest copy is of its release. */
async function stored(page) {
  const wanted = await release(page);
  const newest = async () => navigator.serviceWorker.controller &&
    (await caches.match("/site/newest"))?.text();
  await until(`release ${wanted} is stored`, async () => (await page.evaluate(newest)) === wanted);
}

/** Waits for the lock that the service worker holds while it stores a release. */
const storingEnds = (page, host) =>
  page.evaluate((name) => navigator.locks.request(name, () => {}), `coracle ${host.address} `);

/** Restarts a node and adds one, each of which needs a new worker. */
async function startsNodes(page) {
  const coracle = lab(page);
  await coracle.run(EFFECT_MS);
  for (const action of [{ crash: 1 }, { restart: 1 }, { add_node: true }]) {
    await coracle.act(action);
    await coracle.run(EFFECT_MS);
  }
  const { nodes } = await coracle.state();
  assert.deepEqual(nodes.map(({ condition }) => condition), ["up", "up", "up", "up"]);
  assert.equal((await coracle.exec("put a 1")).stdout, "OK\n");
}

/** Waits until a question's page has started its cluster. Returns the frame. */
async function startsFigure(page) {
  await page.waitForFunction(() => frames[0]?.coracle);
  const [frame] = page.mainFrame().childFrames();
  await ready(frame);
  return frame;
}

/** Opens a lesson and the program that reads Markdown. Returns whether the lesson is of `NEXT`. */
async function loadsLesson(page) {
  await page.evaluate(() => (location.hash = "#lesson=keys"));
  await page.locator(css.lesson("ready")).waitFor();
  const read = async () => readLesson(await (await fetch("lessons/en/01-keys.md")).text());
  assert.ok(JSON.parse(await page.evaluate(read)).lesson);
  return (await id(page, "lesson").textContent()).includes("Next: ");
}

for (const [maker, options] of [["the conductor", {}], ["the page", { userAgent: FIREFOX }]]) {
  test(`an open tab outlives a release if ${maker} creates the workers`, async (t) => {
    const host = await serve(t);
    const page = await tab(await browser(t, options), host);
    const next = successor(host.files);
    host.files = new Map();
    await startsNodes(page);
    host.files = next;
    assert.equal(await loadsLesson(page), true);
  });

  const when = options.userAgent ? LONG : {};
  test(`a tab keeps its stored release if ${maker} creates the workers`, when, async (t) => {
    const host = await serve(t);
    const context = await browser(t, { ...options, serviceWorkers: "allow" }, FAILURES);
    const page = await tab(context, host);
    await stored(page);
    host.files = successor(host.files);
    const later = await tab(context, host);
    assert.equal(await release(later), NEXT);
    await stored(later);
    await page.bringToFront();
    await startsNodes(page);
    assert.equal(await loadsLesson(page), false);

    // The old copy is deleted when no tab needs it.
    await page.close();
    host.fault = () => "503";
    await later.reload();
    await ready(later);
    assert.equal(await release(later), NEXT);
    host.fault = undefined;
    // Each visit deletes the copies of the tabs that the browser has reported as closed by then.
    await until("the old copy is deleted", async () => {
      await later.reload();
      await ready(later);
      await storingEnds(later, host);
      return (await later.evaluate(() => caches.keys())).length <= 2;
    });
  });
}

test("a frame that waits for its click outlives a release", async (t) => {
  const host = await serve(t);
  const page = await newTab(await browser(t));
  await page.goto(`${host.address}?embed`, { waitUntil: "networkidle" });
  host.files = successor(host.files);
  await page.locator(css.START_EMBED).click();
  await ready(page);
  await startsNodes(page);
});

test("nodes start on a host whose policy forbids workers from memory", async (t) => {
  const host = await serve(t);
  host.headers = { "content-security-policy": "worker-src 'self'" };
  await startsNodes(await tab(await browser(t, {}, /Content Security Policy/), host));
});

// The same time limit ends "hang" and "stall".
for (const [fault, when] of [["close", {}], ["503", {}], ["hang", LONG], ["stall", {}]]) {
  test(`the stored page and its lessons work if the host fails: ${fault}`, when, async (t) => {
    const host = await serve(t);
    const page = await tab(await browser(t, { serviceWorkers: "allow" }, FAILURES), host);
    await stored(page);
    if (fault === "close") host.close();
    else host.fault = () => fault;
    await page.reload();
    await ready(page);
    await loadsLesson(page);
    await page.goto(`${host.address}scorm.html?lesson=keys`, { waitUntil: "domcontentloaded" });
    assert.equal(await page.title(), "Coracle: a lesson");
  });
}

for (const [file, fault] of [["boot.js", "503"], ["coracle.wasm", "hang"]]) {
  test(`the stored page opens if a new release's ${file} fails: ${fault}`, async (t) => {
    const host = await serve(t);
    const page = await tab(await browser(t, { serviceWorkers: "allow" }, FAILURES), host);
    await stored(page);
    const first = await release(page);
    host.files = successor(host.files);
    host.fault = (name) => (name === file ? fault : undefined);
    await page.reload({ waitUntil: "commit" });
    await ready(page);
    assert.equal(await release(page), first);
    assert.equal(await loadsLesson(page), false);
  });
}

test("a release that the host has only in part is not stored", async (t) => {
  const host = await serve(t);
  const page = await tab(await browser(t, { serviceWorkers: "allow" }, FAILURES), host);
  await stored(page);
  const first = await release(page);
  const old = "lessons/en/keys.json";
  host.files = successor(host.files).set(old, host.files.get(old));
  const isAsked = new Promise((asked) => (host.fault = (name) => void (name === old && asked())));
  await page.reload();
  await inTime("the request", isAsked);
  await storingEnds(page, host);
  host.close();
  await page.reload();
  await ready(page);
  assert.equal(await release(page), first);
});

test("the whole site works without the host after a visit to the questions' index", async (t) => {
  const host = await serve(t);
  const [directory] = /exercises\/\w+/.exec(host.files.get("exercises.js").body);
  for (const name of await readdir(`${process.env.CORACLE_PAGE_DIR}/${directory}`)) {
    host.files.set(`${directory}/${name}`, await download(`${directory}/${name}`));
  }
  const page = await newTab(await browser(t, { serviceWorkers: "allow" }, FAILURES));
  await page.goto(`${host.address}questions/index.html`);
  await stored(page);
  host.close();
  await page.getByRole("searchbox").fill("split brian");
  await page.getByRole("searchbox").press("Enter");
  await page.waitForURL(/split-brain/);
  await startsFigure(page);
  await page.goto(`${host.address}#lesson=exercises`);
  await id(page, "exercise-run").click();
  await id(page, "exercise-verdict").getByText("An increment is lost").waitFor();
  await page.goto(`${host.address}class.html`);
  await page.getByRole("heading").first().waitFor();
  assert.ok(await page.locator("#problem").isHidden());
});

for (const path of ["questions/leases.html", "scorm.html?lesson=keys"]) {
  test(`the site is stored if ${path} is opened first`, LONG, async (t) => {
    const host = await serve(t);
    const page = await newTab(await browser(t, { serviceWorkers: "allow" }, FAILURES));
    await page.goto(host.address + path);
    await stored(page);
    host.close();
    await page.goto(`${host.address}#laboratory`);
    await ready(page);
  });
}

for (const serviceWorkers of ["allow", "block"]) {
  test(`a host without Cache-Control mixes no releases; service workers: ${serviceWorkers}`, async (t) => {
    const host = await serve(t);
    host.headers = UNCONTROLLED;
    const page = await newTab(await browser(t, { serviceWorkers }));
    await page.goto(`${host.address}questions/leases.html`);
    await startsFigure(page);
    if (serviceWorkers === "allow") await stored(page);
    host.files = successor(host.files);
    await page.goto(`${host.address}questions/split-brain.html`);
    const frame = await startsFigure(page);
    assert.deepEqual([await release(page), await release(frame)], [NEXT, NEXT]);
    assert.match(await frame.evaluate(async () => (await fetch("coracle.js")).text()), /__WBG_/);
  });
}

test("a question's frame has the release of its page, although the host has the next", async (t) => {
  const host = await serve(t);
  const context = await browser(t, { serviceWorkers: "allow" });
  const page = await newTab(context);
  await page.goto(`${host.address}questions/index.html`);
  await stored(page);
  // The figure then waits for a click.
  await context.addInitScript(() => Object.defineProperty(navigator.connection, "saveData", { value: true }));
  await page.goto(`${host.address}questions/leases.html`);
  host.files = successor(host.files);
  await page.locator(".stepper button").first().click();
  assert.equal(await release(await startsFigure(page)), await release(page));
});

test("the address of a directory opens its index without the host", async (t) => {
  const host = await serve(t);
  const page = await tab(await browser(t, { serviceWorkers: "allow" }, FAILURES), host);
  await stored(page);
  host.close();
  await page.goto(`${host.address}questions/`);
  await page.getByRole("link", { name: /split brain/ }).first().waitFor();
});
