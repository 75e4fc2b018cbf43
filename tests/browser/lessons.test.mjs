// Tests progress, lesson files and the pages around the lessons. `course.mjs` plays their steps.
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";
import { storesIn } from "./controls.mjs";
import { assert, browser, open, ready, violations } from "./harness.mjs";
import { begin, course, reach, solve, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { advance, comes, sees } from "./time.mjs";
import { id } from "./visitor.mjs";

test("a read that breaks a guarantee counts, also if it ends between two frames", async (t) => {
  const { steps } = (await course()).find(({ name }) => name === "broken-rules");
  const step = steps.find((step) => step.id === "slow-clock");
  const page = await openSite(t, "#course");
  await begin(page, "broken-rules", step.id);
  // The conductor's clock stands still, so no regular frame comes with the end of the read. A
  // repaint after each run makes the page judge before it asks for a frame.
  await page.evaluate(() => {
    const { run } = window.coracle;
    window.coracle.run = (millis) => run(millis).then(() => new Promise(requestAnimationFrame));
  });
  await solve(page, step);
  assert.equal(await state(page, "done").count(), 1);
});

test("a step is done after advice, and remembered", async (t) => {
  const page = await openSite(t);
  await begin(page, "keys", "prefixes");
  const type = async (line) => {
    await id(page, "terminal-input").fill(line);
    await id(page, "terminal-input").press("Enter");
    await advance(page, 500);
  };
  await type("get /services/api --prefix");
  await comes(id(page, "advice").getByText("also starts with"));
  assert.equal(await state(page, "done").count(), 0);
  await type("get /services/api/ --prefix");
  await comes(state(page, "done"));
  // It is remembered, and the list of lessons says so.
  await page.reload();
  await ready(page);
  await page.evaluate(() => (location.hash = "course"));
  await page.getByText("1 of 4 steps").waitFor();
});

test("a lesson without tasks is done when its last step was opened", async (t) => {
  const page = await openSite(t, "#course");
  const address = `${process.env.CORACLE_URL}lessons/en/figure-two.json`;
  const { steps } = await (await fetch(address)).json();
  const card = page.locator(css.COURSE_CARD, { hasText: "Figure 2" });
  for (const [step, count] of [[steps[0], 0], [steps.at(-1), 1]]) {
    await begin(page, "figure-two", step.id);
    await page.evaluate(() => (location.hash = "course"));
    await sees(card);
    assert.equal(await card.getByText("Done").count(), count, step.id);
  }
});

test("after a step, Tab leads to the next one", async (t) => {
  const page = await openSite(t);
  const { steps } = (await course()).find(({ name }) => name === "keys");
  await begin(page, "keys", steps[0].id);
  await solve(page, steps[0]);
  await comes(state(page, "done"));
  await reach(page, "next");
  await page.keyboard.press("Enter");
  await page.locator(`[data-testid=lesson][data-step=${steps[1].id}]`).waitFor();
});

test("a lesson from a file is shown, or what is wrong with it", async (t) => {
  const page = await openSite(t, "#course");
  const source = await readFile("www/lessons/en/01-keys.md", "utf8");
  const choose = (text) =>
    id(page, "lesson-file").setInputFiles({
      name: "lesson.md", mimeType: "text/markdown", buffer: Buffer.from(text),
    });
  await choose(source.replace("#| goal:", "#| gaol:"));
  await id(page, "lesson-trouble").getByText(/\d+: there is no option `gaol`/).waitFor();
  await choose(source.replace("etcd is a small", "<img src=x onerror=alert(1)> is a small"));
  await id(page, "lesson").getByText("<img src=x onerror=alert(1)>").waitFor();
});

test("a lesson file without `show` gets pictures, and can be left in each way", async (t) => {
  const page = await openSite(t, "#course");
  const source = await readFile("www/lessons/en/07-watches.md", "utf8");
  const buffer = Buffer.from(source.replaceAll(/^#\| (show|symbols): .*\n/gm, ""));
  const ways = [
    () => page.getByRole("link", { name: "Course", exact: true }).click(),
    () => page.goBack(),
    async () => {
      for (const step of ["resume", "compacted", "failover", "progress", "filters"]) {
        await id(page, "next").click();
        await page.locator(css.step(step)).waitFor();
      }
      await id(page, "next").click();
      await id(page, "ending").getByRole("link", { name: "All lessons" }).click();
    },
    async () => {
      // Another tab does not have the file.
      await page.evaluate(() => sessionStorage.clear());
      await page.reload();
      await id(page, "lesson-trouble").getByText("The lesson file is not in this link").waitFor();
      await page.getByRole("link", { name: "All lessons" }).click();
    },
  ];
  for (const leave of ways) {
    const file = { name: "own.md", mimeType: "text/markdown", buffer };
    await id(page, "lesson-file").setInputFiles(file);
    await state(page, "ready").waitFor();
    await sees(id(page, "picture-watchers"));
    await sees(id(page, "grid-1"));
    await leave();
    await id(page, "lesson-link").first().waitFor();
  }
});

test("a lesson from another site is opened by its address", async (t) => {
  const source = await readFile("www/lessons/en/01-keys.md", "utf8");
  const site = createServer((_, response) => {
    response.writeHead(200, { "access-control-allow-origin": "*" });
    response.end(source.replace("Keys, prefixes and ranges", "A teacher's own lesson"));
  });
  await new Promise((listening) => site.listen(0, "127.0.0.1", listening));
  t.after(() => site.close());
  const address = `http://127.0.0.1:${site.address().port}/keys.md`;
  const page = await openSite(t, `#lesson=${address}&step=no-folders`);
  await state(page, "ready").and(page.locator(css.step("no-folders"))).waitFor();
  await page.locator(css.BREADCRUMBS).getByText("A teacher's own lesson").waitFor();
});

test("a lesson leaves the saved data to the laboratory", async (t) => {
  const context = await browser(t);
  const page = await open(context, "#lesson=keys");
  await state(page, "ready").waitFor();
  const other = await open(context, "#laboratory");
  await storesIn(other, "browser");
  await other.close();
  await page.getByRole("link", { name: "Course", exact: true }).click();
  await page.getByRole("link", { name: "Experiment" }).click();
  await storesIn(page, "browser");
  assert.equal(await id(page, "lesson").count(), 0);
});

test("the pages around lessons have no fault that axe-core finds", async (t) => {
  const page = await openSite(t);
  const look = async (what) => assert.deepEqual(await violations(page), [], what);
  await look("the front page");
  const marks = {
    course: ".course [data-testid=lesson-link]",
    teach: "[data-testid=teach]",
    server: "#classroom-heading:focus",
    compare: "[data-testid=comparison]",
  };
  for (const [place, mark] of Object.entries(marks)) {
    await page.evaluate((place) => (location.hash = place), place);
    await page.locator(mark).first().waitFor();
    await look(place);
  }
});

test("the table of other stores opens the step that shows a difference", async (t) => {
  const page = await openSite(t, "#compare");
  const link = id(page, "comparison").getByRole("link", { name: "one-time watches" });
  await link.click();
  await page.locator("[data-testid=lesson][data-step=one-notice]").waitFor();
});

test("the course has each lesson once and no cluster, and the teachers' links name real steps", async (t) => {
  const read = async (name) => (await fetch(`${process.env.CORACLE_URL}lessons/en/${name}.json`)).json();
  const addresses = (links) => links.evaluateAll((all) => all.map((it) => it.hash));
  const page = await openSite(t, "#course");
  await page.locator(".course [data-testid=lesson-link]").first().waitFor();
  const lessons = (await read("index")).map((entry) => `#lesson=${entry.id}&step=`);
  assert.deepEqual((await addresses(id(page, "lesson-link"))).sort(), lessons.sort());
  await sees(id(page, "node-1"), "hidden");

  await page.getByRole("link", { name: "Teach", exact: true }).click();
  await sees(id(page, "teach"));
  const steps = await addresses(id(page, "teach").locator("[href*='step=']"));
  assert.ok(steps.length > 0);
  for (const address of steps) {
    const { lesson, step } = Object.fromEntries(new URLSearchParams(address.slice(1)));
    assert.ok((await read(lesson)).steps.some((it) => it.id === step), address);
  }
});
