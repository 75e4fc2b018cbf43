// Lessons as learners do them, in the cluster of the page. Time stands still unless a test lets it
// pass, so that all steps together take little of it.
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";
import { assert, browser, open, ready, violations } from "./harness.mjs";
import { LAYOUTS, arrange, invisible } from "./layouts.mjs";
import { begin, course, err, prepared, reach, solve, state } from "./learner.mjs";
import { advance, comes, sees, settled } from "./time.mjs";
import { id } from "./visitor.mjs";

/// What a cluster does by itself after a mistake is done by then.
const SETTLED_MS = 3_000;

/// Does a step by keys alone: first as many do it wrongly, and then by its solution.
async function learn(page, lesson, step) {
  const place = `${lesson}/${step.id}`;
  await arrange(page, LAYOUTS.laptop);
  await begin(page, lesson, step.id);
  await err(page, step);
  await advance(page, SETTLED_MS);
  assert.equal(await state(page, "done").count(), 0, `${place} is done by its mistake`);
  if (step.task.advice.length) await sees(id(page, "advice"));
  await id(page, "again").press("Enter");
  await settled(page);
  await prepared(page, step.id);
  await solve(page, step);
  assert.equal(await state(page, "done").count(), 1, `${place} is not done by its solution`);
  assert.deepEqual(await violations(page, [".classroom", ".stage"]), [], place);
  assert.deepEqual(await invisible(page, step), [], place);
}

test("steps are done by keys, their likely mistakes do not pass, and axe-core is content",
  async (t) => {
    const lessons = await course();
    // `crates/lessons/tests/course` plays every step, without a page. The default run takes the
    // last step of a lesson if it has a picture that no step before it in this test has.
    const pictures = new Set();
    const addsPicture = ({ task }) => {
      const known = pictures.size;
      for (const picture of task.show) pictures.add(picture);
      return pictures.size > known;
    };
    const chosen = (steps) =>
      process.env.CORACLE_LONG ? steps : steps.slice(-1).filter(addsPicture);
    const steps = lessons.flatMap(({ name, steps }) => chosen(steps).map((step) => [name, step]));
    assert.ok(steps.length > 0, "the site has no lessons");
    const failures = [];
    const page = await open(await browser(t, { viewport: LAYOUTS.laptop }), "#course");
    for (const [lesson, step] of steps) {
      await learn(page, lesson, step).catch((error) => {
        failures.push(`${lesson}/${step.id}: ${error.message}`);
      });
    }
    assert.equal(failures.length, 0, failures.join("\n"));
  });

test("a read that breaks a guarantee counts, also if it ends between two frames", async (t) => {
  const { steps } = (await course()).find(({ name }) => name === "broken-rules");
  const step = steps.find((step) => step.id === "slow-clock");
  const page = await open(await browser(t), "#course");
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
  const page = await open(await browser(t));
  await begin(page, "keys", "prefixes");
  const type = async (line) => {
    await id(page, "terminal-input").fill(line);
    await id(page, "terminal-input").press("Enter");
    await advance(page, 500);
  };
  await type("get /services/api --prefix");
  await comes(id(page, "advice").getByText("begins with"));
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
  const page = await open(await browser(t), "#course");
  const address = `${process.env.CORACLE_URL}lessons/en/figure-two.json`;
  const { steps } = await (await fetch(address)).json();
  const card = page.locator(".course li", { hasText: "Figure 2" });
  for (const [step, count] of [[steps[0], 0], [steps.at(-1), 1]]) {
    await begin(page, "figure-two", step.id);
    await page.evaluate(() => (location.hash = "course"));
    await sees(card);
    assert.equal(await card.getByText("Done").count(), count, step.id);
  }
});

test("after a step, Tab leads to the next one", async (t) => {
  const page = await open(await browser(t));
  const { steps } = (await course()).find(({ name }) => name === "keys");
  await begin(page, "keys", steps[0].id);
  await solve(page, steps[0]);
  await comes(state(page, "done"));
  await reach(page, "next");
  await page.keyboard.press("Enter");
  await page.locator(`[data-testid=lesson][data-step=${steps[1].id}]`).waitFor();
});

test("a lesson from a file is shown, or what is wrong with it", async (t) => {
  const page = await open(await browser(t), "#course");
  const source = await readFile("www/lessons/en/01-keys.md", "utf8");
  const choose = (text) =>
    id(page, "lesson-file").setInputFiles({
      name: "lesson.md", mimeType: "text/markdown", buffer: Buffer.from(text),
    });
  await choose(source.replace("#| goal:", "#| gaol:"));
  await id(page, "lesson-trouble").getByText(/\d+: there is no option `gaol`/).waitFor();
  await id(page, "lesson-trouble").getByRole("link").click();
  await choose(source.replace("etcd is a small", "<img src=x onerror=alert(1)> is a small"));
  await id(page, "lesson").getByText("<img src=x onerror=alert(1)>").waitFor();
});

test("a lesson file without `show` gets pictures, and can be left in each way", async (t) => {
  const page = await open(await browser(t), "#course");
  const source = await readFile("www/lessons/en/07-watches.md", "utf8");
  const buffer = Buffer.from(source.replaceAll(/^#\| (show|symbols): .*\n/gm, ""));
  const ways = [
    () => page.getByRole("link", { name: "Course", exact: true }).click(),
    () => page.goBack(),
    async () => {
      for (const step of ["resume", "compacted", "failover", "progress", "filters"]) {
        await id(page, "next").click();
        await page.locator(`[data-step=${step}]`).waitFor();
      }
      await id(page, "next").click();
    },
    () => page.reload(),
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
    response.end(source.replace("One flat map of keys", "A teacher's own lesson"));
  });
  await new Promise((listening) => site.listen(0, "127.0.0.1", listening));
  t.after(() => site.close());
  const address = `http://127.0.0.1:${site.address().port}/keys.md`;
  const page = await open(await browser(t), `#lesson=${address}&step=no-folders`);
  await state(page, "ready").and(page.locator("[data-step=no-folders]")).waitFor();
  await page.locator(".crumbs").getByText("A teacher's own lesson").waitFor();
});

test("a lesson leaves the saved data to the laboratory", async (t) => {
  const context = await browser(t);
  const page = await open(context, "#lesson=keys");
  await state(page, "ready").waitFor();
  const other = await open(context, "#laboratory");
  await other.locator("[data-testid=storage][data-kind=browser]").waitFor();
  await other.close();
  await page.getByRole("link", { name: "Course", exact: true }).click();
  await page.getByRole("link", { name: "Experiment" }).click();
  await page.locator("[data-testid=storage][data-kind=browser]").waitFor();
  assert.equal(await id(page, "lesson").count(), 0);
});

test("the pages around lessons have no fault that axe-core finds", async (t) => {
  const page = await open(await browser(t));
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
  const page = await open(await browser(t), "#compare");
  const link = id(page, "comparison").getByRole("link", { name: "a notice for the next change" });
  await link.click();
  await page.locator("[data-testid=lesson][data-step=one-notice]").waitFor();
});

test("the course has each lesson once and no cluster, and the teachers' links name real steps", async (t) => {
  const read = async (name) => (await fetch(`${process.env.CORACLE_URL}lessons/en/${name}.json`)).json();
  const addresses = (links) => links.evaluateAll((all) => all.map((it) => it.hash));
  const page = await open(await browser(t), "#course");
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
