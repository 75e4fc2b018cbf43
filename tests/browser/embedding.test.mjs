// Tests the laboratory in a frame of another page, which controls it with messages.
import { createServer } from "node:http";
import { test } from "node:test";
import { storesIn } from "./controls.mjs";
import { assert, browser, newTab, ready } from "./harness.mjs";
import { solutions } from "./search.mjs";
import * as css from "./selectors.mjs";
import { blankTab } from "./tabs.mjs";
import { passUntil, tick } from "./time.mjs";
import { id } from "./visitor.mjs";

const { CORACLE_URL } = process.env;

/// The page of a course on another origin, which contains the laboratory.
const course = (place) => `<!doctype html><title>A course</title>
  <iframe src="${CORACLE_URL}?embed${place}" width="800" height="580" title="A cluster"></iframe>
  <div style="height: 3000px"></div>
  <script src="${CORACLE_URL}embed.js"></script>
  <script>
    var frame = document.querySelector("iframe");
    var coracle = laboratory(frame);
    var done = [];
    frame.addEventListener("stepdone", ({ detail }) => done.push(detail));
  </script>`;

async function serve(t, place = "") {
  const server = createServer((_, response) => {
    response.writeHead(200, { "content-type": "text/html" });
    response.end(course(place));
  });
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  t.after(() => server.close());
  return `http://127.0.0.1:${server.address().port}/`;
}

/// Permits the page at this address to control the laboratory, as its host would.
const allow = (page, address) =>
  page.route("**/?embed", async (route) => {
    const response = await route.fetch();
    const allowed = `name="coracle-embedding" content="${new URL(address).origin}"`;
    const body = (await response.text()).replace(/name="coracle-embedding" content=""/, allowed);
    await route.fulfill({ response, body });
  });

test("a frame starts on a click, rests out of sight, and obeys allowed pages", async (t) => {
  const context = await browser(t);
  const page = await newTab(context);
  const address = await serve(t);
  await allow(page, address);
  let downloads = 0;
  page.on("request", (request) => (downloads += request.url().endsWith(".wasm") ? 1 : 0));

  await page.goto(address);
  const [, frame] = page.frames();
  await frame.locator(css.START_EMBED).waitFor();
  assert.equal(downloads, 0, "the program is downloaded before it is wanted");
  await frame.locator(css.START_EMBED).click();
  await ready(frame);
  const leads = () => frame.locator(css.nodeWithRole("leader")).isVisible();
  await passUntil(frame, "a leader", leads);
  await storesIn(frame, "memory");

  const result = await page.evaluate(async () => {
    await window.coracle.ready;
    await window.coracle.pause();
    const put = await window.coracle.exec("put a 1");
    const wrong = await window.coracle.act({ explode: 1 }).catch((error) => error.message);
    return { put, wrong, unknown: await window.coracle.nonsense().catch((error) => error.message) };
  });
  assert.equal(result.put.stdout, "OK\n");
  assert.match(result.wrong, /no action explode/);
  assert.equal(result.unknown, "there is no call nonsense");

  // Time is paused while the frame is not visible, and continues afterwards.
  const time = async () => (await page.evaluate(() => window.coracle.state())).time_ms;
  await page.evaluate(() => window.coracle.play());
  await page.evaluate(() => scrollTo(0, 3000));
  await frame.locator("[data-out-of-sight]").waitFor({ state: "attached" });
  const still = await time();
  for (let ticks = 0; ticks < 3; ticks += 1) await tick(frame);
  assert.equal(await time(), still);
  await page.evaluate(() => scrollTo(0, 0));
  await frame.locator("[data-out-of-sight]").waitFor({ state: "detached" });
  await passUntil(frame, "time goes on", async () => (await time()) > still);
});

test("a page of an origin that is not allowed is told so", async (t) => {
  const page = await blankTab(t);
  await page.goto(await serve(t));
  const refused = await page.evaluate(() => window.coracle.state().catch((error) => error.message));
  assert.match(refused, /^http:.* may not control this laboratory$/);
});

/// Does the first step of the first lesson in a frame.
async function learn(inner) {
  const begin = await inner.locator(css.START_EMBED).elementHandle();
  const frame = await begin.ownerFrame();
  await begin.click();
  await frame.locator(css.lesson("ready")).waitFor();
  for (const button of [0, 1]) {
    await id(frame, "run-button").nth(button).click();
    const ended = id(frame, "run").nth(button).and(frame.locator(css.ENDED));
    await passUntil(frame, "the command's end", () => ended.count());
  }
  const done = frame.locator(css.lesson("done"));
  await passUntil(frame, "the step's end", () => done.isVisible());
}

test("a course on another site learns that a step was done, if it is allowed", async (t) => {
  const page = await blankTab(t);
  const address = await serve(t, "#lesson=keys&step=first-key");
  // Messages arrive in order, so this answer arrives after all earlier reports.
  const told = () =>
    page.evaluate(() => window.coracle.state().catch(() => {}).then(() => window.done));

  await page.goto(address);
  await learn(page.frameLocator("iframe"));
  assert.deepEqual(await told(), []);
  await allow(page, address);
  await page.goto(address);
  await learn(page.frameLocator("iframe"));
  assert.deepEqual(await told(), [{ lesson: "keys", step: "first-key" }]);
});

/// The page of a learning platform, with the interface that SCORM 1.2 wants there.
const platform = `<!doctype html><title>A platform</title>
  <script>
    var values = { "cmi.suspend_data": "" };
    var API = {
      LMSInitialize: () => "true", LMSCommit: () => "true", LMSFinish: () => "true",
      LMSGetValue: (name) => values[name], LMSSetValue: (name, value) => (values[name] = value),
    };
  </script>
  <iframe src="scorm.html?lesson=keys" width="800" height="580" title="A lesson"></iframe>`;

test("a learning platform hears how much of a lesson is done", async (t) => {
  const page = await blankTab(t);
  await page.route("**/platform", (route) =>
    route.fulfill({ contentType: "text/html", body: platform }));
  const manifest = await (await fetch(`${CORACLE_URL}imsmanifest.xml`)).text();
  assert.match(manifest, /href="scorm.html"/);
  assert.match(manifest, /parameters="\?lesson=keys"/);
  await page.goto(`${CORACLE_URL}platform`);
  await learn(page.frameLocator("iframe").frameLocator("iframe"));
  await page.waitForFunction(() => window.values["cmi.core.score.raw"]);
  assert.deepEqual(await page.evaluate(() => window.values), {
    "cmi.suspend_data": "first-key",
    "cmi.core.score.raw": "25",
    "cmi.core.lesson_status": "incomplete",
    "cmi.core.exit": "suspend",
  });
});

test("a learning platform gets a score only for exercises that have passed", async (t) => {
  const page = await blankTab(t);
  const body = platform.replace("lesson=keys", "lesson=exercises");
  await page.route("**/platform", (route) => route.fulfill({ contentType: "text/html", body }));
  await page.goto(`${CORACLE_URL}platform`);
  const lesson = page.frameLocator("iframe").frameLocator("iframe");
  await lesson.locator(css.START_EMBED).click();
  await lesson.getByRole("textbox", { name: "Your code" }).press("Control+a");
  assert.deepEqual(await page.evaluate(() => window.values), {
    "cmi.suspend_data": "",
    "cmi.core.lesson_status": "incomplete",
    "cmi.core.exit": "suspend",
  });
  const [{ code }] = await solutions("counter", "right");
  await page.keyboard.insertText(code);
  await page.keyboard.press("Control+Enter");
  await page.waitForFunction(() => window.values["cmi.core.score.raw"]);
  assert.deepEqual(await page.evaluate(() => window.values), {
    "cmi.suspend_data": "counter",
    "cmi.core.score.raw": "13",
    "cmi.core.lesson_status": "incomplete",
    "cmi.core.exit": "suspend",
  });
});
