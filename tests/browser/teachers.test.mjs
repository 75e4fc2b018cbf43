// What teachers use: credit, files of progress, images, steps without a goal, and the check of a
// lesson.
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";
import { openClass } from "./class.mjs";
import { assert, ready, violations, visit } from "./harness.mjs";
import { begin, course, prepared, reach, solve, solveAlone, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { blankTab, openSite } from "./tabs.mjs";
import { advance, comes, sees, settled, withoutEngine } from "./time.mjs";
import { id } from "./visitor.mjs";

const IMAGE = `<svg xmlns="http://www.w3.org/2000/svg" width="900" height="90">
  <script>fetch("/script")</script><rect width="900" height="90" fill="teal"/></svg>`;
const block = (...options) => `\`\`\`coracle\n${options.map((it) => `#| ${it}\n`).join("")}\`\`\``;
const task = (name, solution, mistake) => `## Step ${name}\nWrite it.
${block(`step: ${name}`, "goal: {say: The key is written., exec: put a 1}",
    `solution: ${solution}`, `mistake: ${mistake}`)}\nDone.\n`;
const LESSON = `---\ntitle: Own\nminutes: 1\nabout: A test.\n---
## Why etcd?
A Leader has a \`lease\`, and the leader has a log. ![A bar](images/bar.svg)
${task("good", "put a 1", "get a")}${task("bad", "put b 1", "put a 1")}`;

const stored = (page) => page.evaluate(() => localStorage.getItem("coracle-lessons"));
const choose = (page, field, text) =>
  id(page, field).setInputFiles({
    name: "<b>ada", mimeType: "text/plain", buffer: Buffer.from(text),
  });
const firstStep = async () => (await course()).find(({ name }) => name === "keys").steps[0];

test("only a step that is solved alone counts, and a teacher can replay it", async (t) => {
  const [page, step] = [await openSite(t, "#course"), await firstStep()];
  await begin(page, "keys", step.id);
  await solve(page, step);
  await comes(id(page, "lesson-after"));
  await sees(id(page, "no-credit").getByText("does not count"));
  assert.equal(await stored(page), null);
  await id(page, "alone").click();
  await settled(page);
  await prepared(page, step.id);
  await solveAlone(page, step);
  await page.waitForFunction(() => localStorage.getItem("coracle-solutions"));
  assert.equal(await stored(page), `keys/${step.id}`);
  await page.getByRole("link", { name: "Course", exact: true }).click();
  const [download] = await Promise.all([
    page.waitForEvent("download"), id(page, "export-progress").click(),
  ]);

  const file = await readFile(await download.path());
  const teacher = await openClass(await blankTab(t), "#grade");
  await choose(teacher, "files", file);
  await teacher.getByRole("columnheader", { name: step.title }).waitFor();
  await teacher.locator("[data-mark=checked]").click();
  await teacher.goto(await id(teacher, "replay").evaluate((link) => link.href));
  await ready(teacher);
  await id(teacher, "run").getByText(step.task.solution[0].exec.line).waitFor();
  await sees(state(teacher, "done"));
  await sees(id(teacher, "no-credit").getByText("from a link"));
  await visit(teacher, "#course");
  await choose(teacher, "progress-file", file);
  await id(teacher, "report").getByText("claims 1 solved step").waitFor();
  assert.deepEqual(await violations(teacher), []);
  assert.equal(await stored(teacher), null);
  await id(teacher, "adopt").click();
  await teacher.locator(".course").getByText(/1 of \d steps/).waitFor();
});

test("a file of progress stays text, and a full storage loses only replays", async (t) => {
  const page = await openClass(await blankTab(t), "#grade");
  const file = (...steps) => JSON.stringify({ coracle_progress: 1, steps });
  const link = `javascript:alert(1)#run=${"q".repeat(9_000)}`;
  await choose(page, "files", file({ lesson: "<i>a", step: "<u>b", link }));
  await page.locator("[data-mark='not checkable']").click();
  assert.match(await id(page, "replay").getAttribute("href"), /^\.\/#run=q+$/);
  assert.equal(await id(page, "answer").locator("h3").innerText(), "<b>ada: <i>a/<u>b");
  assert.equal(await page.locator("th b, i, u").count(), 0);
  await visit(page, "#course");
  await choose(page, "progress-file", "{}");
  await id(page, "report").getByText("not a progress file").waitFor();
  await choose(page, "progress-file", file({ lesson: "<i>a", step: "<u>b", link }));
  await id(page, "adopt").waitFor();
  assert.equal(await id(page, "report").locator("b, i, u").count(), 0);
  await id(page, "adopt").click();
  await page.evaluate(() => {
    for (let size = 2 ** 23, text = ""; size >= 1; size /= 2) {
      try {
        localStorage.setItem("other", text + "x".repeat(size));
        text += "x".repeat(size);
      } catch {}
    }
  });
  await choose(page, "progress-file", file({ lesson: "keys", step: "ranges" }));
  await id(page, "adopt").click();
  assert.equal(await stored(page), "<i>a/<u>b\nkeys/ranges");
});

test("a step without a goal shows its image, and explains each term once", async (t) => {
  const requests = [];
  const site = createServer(({ url, headers }, response) => {
    const isImage = url.endsWith(".svg");
    if (!url.endsWith(".md")) requests.push([url, headers.referer]);
    const type = isImage ? "image/svg+xml" : "text/plain";
    response.writeHead(200, { "access-control-allow-origin": "*", "content-type": type });
    response.end(isImage ? IMAGE : LESSON);
  });
  await new Promise((listening) => site.listen(0, "127.0.0.1", listening));
  t.after(() => site.close());
  const address = `http://127.0.0.1:${site.address().port}/own/lesson.md`;
  const page = await openSite(t, `#lesson=${address}`);
  await prepared(page, "why-etcd");
  await page.waitForFunction(() => document.querySelector("img[alt='A bar']").naturalWidth > 0);
  assert.equal(await page.locator(".goals, [data-testid=hint]").count(), 0);
  const terms = id(page, "lesson").locator("[data-word]");
  assert.deepEqual(await terms.allInnerTexts(), ["Leader", "log"]);
  await terms.first().hover();
  await sees(id(page, "explanation").getByText("takes writes"));
  await page.locator(css.HEADING).focus();
  await reach(page, "next");
  await id(page, "lesson").getByText("Press ? for the meanings").waitFor();
  assert.deepEqual(await violations(page), []);
  await page.keyboard.press("?");
  await sees(page.getByRole("dialog").getByText("ordered list of all changes"));
  await advance(page, 500);
  assert.equal(await stored(page), null);
  assert.deepEqual(requests, [["/own/images/bar.svg", undefined]]);
});

test("the check of a lesson names its problems, and can be cancelled", async (t) => {
  const page = await openSite(t, "#course");
  await page.getByRole("heading", { name: "How Raft works" }).waitFor();
  await choose(page, "lesson-file", LESSON);
  const check = page.getByRole("link", { name: "Check this lesson" });
  await withoutEngine(page, async () => {
    await check.click();
    await id(page, "cancel-check").click();
  });
  await id(page, "check").getByText("was cancelled").waitFor();
  await page.goBack();
  await check.click();
  await id(page, "check").getByText("problems in 1 of 3 steps").waitFor();
  const [, good, bad] = await id(page, "checked-step").allInnerTexts();
  assert.match(good, /✓/);
  assert.match(bad, /Goal 1 never matches.*The mistake reaches the goals/s);
  assert.deepEqual(await violations(page), []);
  assert.equal(await stored(page), null);
  await page.getByRole("link", { name: "Step good" }).click();
  await prepared(page, "good");
});
