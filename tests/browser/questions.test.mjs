// The questions' static pages, their index, and their live figures. lab/lessons/tests/course
// checks natively that each step shows what its caption says.
import { readFile, readdir } from "node:fs/promises";
import { test } from "node:test";
import { LONG, assert, violations } from "./harness.mjs";
import { blankTab, openSite } from "./tabs.mjs";
import { id } from "./visitor.mjs";

const SOURCES = new URL("../../www/questions/", import.meta.url);
const NAMES = (await readdir(new URL("en/", SOURCES))).map((it) => it.replace(/^\d+-|\.md$/g, ""));
const FIRST_PICTURE_BYTES_MAX = 150_000;
const PHONE = { width: 360, height: 740 };
const SMALL_PHONE = { width: 320, height: 568 };

const address = (name) => `${process.env.CORACLE_URL}questions/${name}.html`;
const overflow = (page) => page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
const stopped = (page) => page.locator("figure[data-state=stopped]").waitFor();
const cluster = (page) => page.evaluate(() => frames[0].coracle.state());

/// Plays a step at full speed.
async function play(page, number) {
  await page.locator(".stepper button").nth(number - 1).click();
  await page.locator("figure.is-live").waitFor();
  await page.evaluate(async () => {
    const { dataset } = document.querySelector("figure");
    if (dataset.state === "moving") await frames[0].coracle.speed("full");
  });
  await page.locator("figure:not([data-state=moving])").waitFor();
  assert.equal(await page.locator("figure").getAttribute("data-state"), "stopped");
}

test("every question reads without JavaScript on a phone, within its budget", async (t) => {
  const page = await blankTab(t, { javaScriptEnabled: false, viewport: PHONE });
  const sizes = new Map();
  page.on("response", (it) => sizes.set(it.url(), Number(it.headers()["content-length"])));
  // Without JavaScript, the browser does not load the scripts.
  const read = (name) => readFile(new URL(`../${name}.js`, SOURCES));
  const scripts = Buffer.concat(await Promise.all(["question", "release"].map(read)));
  const descriptions = new Set();
  for (const name of NAMES) {
    await page.goto(address(name), { waitUntil: name === NAMES[0] ? "networkidle" : "load" });
    assert.equal(await page.title(), await page.locator("h1").innerText());
    descriptions.add(await page.locator("meta[property='og:description']").getAttribute("content"));
    const preview = await page.locator("meta[property='og:image']").getAttribute("content");
    assert.match(preview, /^(\.\/\.\.|https?:.*)\/preview\.png$/);
    assert.ok(await page.locator(".still svg").isVisible(), name);
    assert.equal(await page.locator(".captions li:visible").count(), await page.locator(".stepper button").count());
    assert.equal(await overflow(page), 0, name);
    const bytes = [...sizes.values()].reduce((sum, size) => sum + size, scripts.length);
    assert.ok(bytes < FIRST_PICTURE_BYTES_MAX, `${name}: ${bytes} bytes`);
    sizes.delete(address(name));
  }
  assert.equal(descriptions.size, NAMES.length);
});

test("the front page links to the index, which finds questions by a student's words", async (t) => {
  const page = await openSite(t);
  await page.getByRole("link", { name: "Questions" }).click();
  await page.waitForURL(address("index"));
  assert.equal(await page.locator(".topic li").count(), NAMES.length);
  assert.deepEqual(await violations(page), []);
  await page.keyboard.press("/");
  const first = page.locator(".topic li:visible").first();
  for (const [words, name] of Object.entries({
    "can there be two leaders?": "split-brain",
    "even number": "odd-number-of-nodes",
    CAP: "paxos",
    "mod revision": "revisions",
    "lock expired": "fencing-tokens",
    prevote: "pre-vote",
    "why isn't commitIndex saved to disk": "committed-vs-applied",
    "what if most of the servers die": "quorum-loss",
    "my log keeps growing": "snapshots",
    "two candidates tie": "split-vote",
    "adding a new server": "membership-changes",
    "whats a term?": "leader-election",
    "client sends same request twice": "leader-crash",
    concensus: "what-is-raft",
    linearisability: "linearizable-vs-serializable",
    "how do I add a server to the cluster": "membership-changes",
    qourum: "quorum-loss",
    "netwrok partiton": "split-brain",
    zookeper: "etcd-vs-zookeeper-vs-consul",
    snaps: "snapshots",
  })) {
    await page.getByRole("searchbox").fill(words);
    await page.locator(".filter [aria-busy]").waitFor({ state: "detached" });
    assert.equal(await first.getAttribute("data-name"), name, words);
  }
  await page.getByRole("searchbox").fill("xylophone");
  assert.equal(await page.locator(".topic:visible").count(), 0);
  assert.ok(await page.getByText("No question matches").isVisible());
  await page.getByRole("searchbox").fill("");
  assert.equal(await page.locator(".topic li:visible").count(), NAMES.length);
  assert.equal(await first.getAttribute("data-name"), NAMES[0]);
});

test("a reader steps through a live cluster under a path prefix, and takes it over", async (t) => {
  const page = await blankTab(t, { realTime: true, serviceWorkers: "block" });
  const site = `${process.env.CORACLE_URL}a/prefix/`;
  await page.context().route(`${process.env.CORACLE_URL}**`, (route) => {
    const url = route.request().url();
    return url.startsWith(site) ? route.continue({ url: url.replace("a/prefix/", "") }) : route.abort();
  });
  await page.goto(`${site}questions/split-brain.html`);
  assert.deepEqual(await violations(page), []);
  const leaders = async () =>
    (await cluster(page)).nodes.filter((it) => it.role === "leader").map((it) => it.id);
  await play(page, 4);
  assert.deepEqual(await leaders(), [1, 3]);
  await page.getByRole("button", { name: "Next" }).press("Enter");
  await stopped(page);
  assert.deepEqual(await leaders(), [3]);
  assert.match(await page.locator(".captions li:visible").innerText(), /has stepped down/);

  await page.getByRole("button", { name: "Try it yourself" }).press("Enter");
  const terminal = page.frameLocator("iframe").locator("#terminal-input");
  await terminal.waitFor();
  const { time_ms: time } = await cluster(page);
  assert.ok(await page.getByText("Time resumes when you").isVisible());
  assert.equal(await page.locator(".captions li:visible").count(), 0);
  await page.waitForTimeout(300);
  assert.equal((await cluster(page)).time_ms, time);
  await terminal.fill("get x");
  await terminal.press("Enter");
  await page.frameLocator("iframe").getByTestId("run").last().getByText(/^x\s+3/).waitFor();
  await play(page, 1);
  assert.deepEqual(await leaders(), [1]);

  await page.emulateMedia({ media: "print" });
  assert.equal(await page.locator(".captions li:visible").count(), 5);
  assert.ok(await page.locator(".still svg").isVisible());
});

test("a figure that breaks a rule on purpose reports no bug", async (t) => {
  const page = await blankTab(t, { realTime: true, serviceWorkers: "block" });
  await page.goto(address("persistent-state"));
  await play(page, 3);
  const banner = page.frameLocator("iframe").getByTestId("violations");
  const expected = /^A guarantee was violated:\s*nodes . and . both led in term 2$/;
  assert.match(await banner.innerText(), expected);
  await page.getByRole("button", { name: "Try it yourself" }).click();
  await page.frameLocator("iframe").locator("#terminal-input").waitFor();
  assert.match(await banner.innerText(), expected);
});

test("a figure shows the output of its clients, and all of a snapshot's label", async (t) => {
  const page = await blankTab(t, { realTime: true, serviceWorkers: "block" });
  const frame = page.frameLocator("iframe");
  await page.goto(address("fencing-tokens"));
  await play(page, 4);
  await frame.locator("#figure").getByText("rejected: its token is stale").waitFor();
  await page.goto(address("snapshots"));
  await play(page, 2);
  const row = frame.locator(".logs tr", { hasText: "snapshot" }).first();
  const head = await row.locator("th").boundingBox();
  assert.ok((await row.getByText("snapshot").boundingBox()).x >= head.x + head.width);
});

test("the course's header has its links on one line on a phone", async (t) => {
  const page = await openSite(t, "#course");
  for (const width of [320, 360, 400]) {
    await page.setViewportSize({ ...PHONE, width });
    const lines = (links) => new Set(links.map((link) => link.offsetTop)).size;
    await page.locator(".ways a").first().waitFor();
    assert.equal(await page.locator(".ways a").evaluateAll(lines), 1, `${width} px`);
    assert.equal(await overflow(page), 0);
  }
});

test("a figure starts although its frame's script is late, and fits a phone", async (t) => {
  const page = await blankTab(t, { realTime: true, serviceWorkers: "block", viewport: PHONE });
  await page.route("**/frame.js", async (route) => {
    await page.waitForFunction(() => frames[0].document.readyState === "complete");
    await route.continue();
  });
  await page.goto(address("split-brain"));
  await play(page, 1);
  const { y, height } = await page.locator("figure").boundingBox();
  assert.ok(y > -1 && y + height < PHONE.height + 1, `${height} px from ${y}`);
});

/// What a reader misses in a live figure: parts outside the window or the frame, and overlaps.
const layoutFaults = (page) =>
  page.evaluate(() => {
    const faults = [];
    const check = (view, selectors) => {
      const parts = selectors.flatMap((it) => [...view.document.querySelectorAll(it)].map((part) => [it, part]));
      const boxes = parts.map(([name, part]) => [name, part.getBoundingClientRect()]).filter(([, it]) => it.height > 1);
      for (const [at, [name, box]] of boxes.entries()) {
        const margins = [box.top, box.left, view.innerHeight - box.bottom, view.innerWidth - box.right];
        if (Math.min(...margins) < -1) faults.push(`${name} is cut off`);
        for (const [other, it] of boxes.slice(at + 1)) {
          const width = Math.min(box.right, it.right) - Math.max(box.left, it.left);
          const height = Math.min(box.bottom, it.bottom) - Math.max(box.top, it.top);
          if (Math.min(width, height) > 1) faults.push(`${name} overlaps ${other}`);
        }
      }
    };
    check(window, ["iframe", ".stepper", ".captions [aria-current]", ".actions button"]);
    check(frames[0], [".stage", ".view", "#figure"]);
    const logs = frames[0].document.querySelector(".view .log-area");
    if (logs && logs.scrollHeight > logs.clientHeight + 1) faults.push("the log table is cut off");
    return faults;
  });

/// Presses Next through all steps of a question, and then Back, and checks the layout at each.
async function stepThrough(page, name) {
  await page.goto(address(name));
  await play(page, 1);
  const presses = (await page.locator(".stepper button").count()) - 1;
  for (const button of [...Array(presses).fill("#next"), ...Array(presses).fill("#back")]) {
    await page.locator(button).click();
    await stopped(page);
    await page.evaluate(() => frames[0].coracle.settled());
    const step = await page.locator(".stepper [aria-current]").textContent();
    assert.deepEqual(await layoutFaults(page), [], `${name}, step ${step}`);
  }
}

test("a small phone shows the figure with its caption after every Next and Back", async (t) => {
  const page = await blankTab(t, { realTime: true, viewport: SMALL_PHONE });
  await stepThrough(page, "split-brain");
  await page.setViewportSize({ width: 375, height: 553 });
  await page.locator("#next").click();
  await stopped(page);
  assert.deepEqual(await layoutFaults(page), []);
});

test("a small phone shows every figure with its caption", LONG, async (t) => {
  const page = await blankTab(t, { realTime: true, viewport: SMALL_PHONE });
  for (const name of NAMES) await stepThrough(page, name);
});

test("a step does not draw the 110 writes of its setup", async (t) => {
  const page = await blankTab(t, { realTime: true });
  await page.goto(address("log-repair"));
  await page.waitForFunction(() => frames[0]?.coracle);
  await page.evaluate(() => {
    const { document } = frames[0];
    window.drawn = new Set();
    const note = () => drawn.add(document.querySelector(".logs thead")?.textContent);
    new MutationObserver(note).observe(document.body, { subtree: true, childList: true, characterData: true });
  });
  await play(page, 3);
  const heads = await page.evaluate(() => [...drawn]);
  assert.match(heads.at(-1), /113/);
  assert.ok(heads.length < 10, `the log table has had these indexes: ${heads.join("; ")}`);
});

test("a figure that cannot start says so, and lists all its steps", async (t) => {
  const page = await blankTab(t, { realTime: true, serviceWorkers: "block" }, /ERR_FAILED/);
  await page.route("**/split-brain.json", (route) => route.abort());
  await page.goto(address("split-brain"));
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByText("The live cluster could not start").waitFor();
  assert.equal(await page.locator(".captions li:visible").count(), 5);
  assert.ok(await page.locator(".still svg").isVisible());
});

test("a lesson lists its steps", async (t) => {
  const page = await openSite(t, "#lesson=reads");
  await id(page, "lesson-steps").click();
  assert.deepEqual(await violations(page, [".header"]), []);
  const last = id(page, "lesson-steps-menu").getByRole("link").last();
  const title = await last.textContent();
  await last.click();
  await page.getByRole("heading", { name: title }).waitFor();
});

test("every live figure plays all its steps, and agrees with its still", LONG, async (t) => {
  const page = await blankTab(t, { realTime: true });
  for (const name of NAMES) {
    await page.goto(address(name));
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await violations(page), [], `${name}, ${colorScheme}`);
    }
    const still = JSON.parse(await readFile(new URL(`stills/${name}.json`, SOURCES), "utf8"));
    const decisive = Number.parseInt(await page.locator(".stepper [aria-current]").innerText(), 10);
    const count = await page.locator(".stepper button").count();
    for (let number = 1; number <= count; number += 1) {
      await play(page, number);
      assert.equal(await page.frameLocator("iframe").getByText("bug in Coracle").count(), 0, name);
      if (number !== decisive) continue;
      const live = (await cluster(page)).nodes.map((it) => [it.up ? it.role : "crashed", +it.term, +it.commit]);
      assert.deepEqual(live, still.nodes.map((it) => [it.status, it.term, it.commit]), name);
    }
  }
});
