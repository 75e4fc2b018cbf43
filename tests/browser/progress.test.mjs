// A learner's progress and code: which lesson they belong to, where they show, and that they stay.
import { test } from "node:test";
import { openMenu } from "./controls.mjs";
import { assert, browser, open, ready, violations, visit } from "./harness.mjs";
import { begin, course, prepared, solveAlone, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { blankTab, openPage, openSite } from "./tabs.mjs";
import { comes, sees } from "./time.mjs";
import { id } from "./visitor.mjs";

const QUICK = { reducedMotion: "reduce" };
const KEYS = (await course()).find(({ name }) => name === "keys").steps;

const lessonFile = (title, key, text = "Write it.") => `---
title: ${title}
minutes: 1
about: A test.
---
## The only step
${text}
\`\`\`coracle
#| step: one
#| predict: {question: Does it work?, choices: [It works., It fails.], right: 1}
#| goal: {say: Write ${key}., exec: put ${key} 1}
#| solution: put ${key} 1
#| mistake: get ${key}
\`\`\`
Done.
`;

const toCourse = (page) => page.getByRole("link", { name: "Course", exact: true }).click();
const choose = (page, text) =>
  id(page, "lesson-file").setInputFiles({ name: "own.md", mimeType: "text/markdown", buffer: Buffer.from(text) });

/// Opens a lesson file from the course, and returns what its ending says.
async function endingOf(page, text) {
  await choose(page, text);
  await page.locator(css.step("one")).waitFor();
  await id(page, "next").click();
  const ending = await id(page, "ending").innerText();
  await toCourse(page);
  return ending;
}

test("progress belongs to one lesson file, and survives an edit of its text", async (t) => {
  const page = await openSite(t, "#course", QUICK);
  await choose(page, lessonFile("First", "a"));
  await prepared(page, "one");
  await solveAlone(page, { task: { solution: [{ exec: { line: "put a 1", input: [] } }] } });
  await comes(state(page, "done"));
  await toCourse(page);
  assert.match(await endingOf(page, lessonFile("Second", "a")), /steps left to solve/);
  assert.match(await endingOf(page, lessonFile("First", "b")), /steps left to solve/);
  assert.match(await endingOf(page, lessonFile("First", "a").replaceAll("put a", "put b")), /steps left to solve/);
  assert.match(await endingOf(page, lessonFile("First", "a", "Write it now.")), /Lesson complete/);
  // Later releases must derive the same key.
  assert.equal(await page.evaluate(() => localStorage["coracle-lessons"]), "file First f0414d97/one");
});

test("progress that an older release stored for any file moves to the one that the learner confirms", async (t) => {
  const page = await openSite(t, "#course", QUICK);
  await page.evaluate(() => Object.assign(localStorage, {
    "coracle-lessons": "keys/ranges\n/one",
    "coracle-solutions": "/one\t#run=q1",
    "coracle-predictions": '{"format":1,"choices":{"/one":1}}',
  }));
  const asked = [];
  page.on("dialog", (dialog) => {
    asked.push(/“(.*)”/.exec(dialog.message())[1]);
    return asked.at(-1) === "First" ? dialog.accept() : dialog.dismiss();
  });
  assert.match(await endingOf(page, lessonFile("Second", "a")), /steps left to solve/);
  assert.match(await endingOf(page, lessonFile("First", "a")), /Lesson complete.*It fails/s);
  assert.match(await endingOf(page, lessonFile("Second", "a")), /steps left to solve/);
  assert.deepEqual(asked, ["Second", "First"]);
  const stored = await page.evaluate(() => ({ ...localStorage }));
  assert.match(stored["coracle-lessons"], /^keys\/ranges\nfile First \w+\/one$/);
  assert.match(stored["coracle-solutions"], /^file First \w+\/one\t#run=q1$/);
});

test("a wrong file and a reload keep the opened lesson file", async (t) => {
  const page = await openSite(t, "#course", QUICK);
  await choose(page, lessonFile("First", "a"));
  await prepared(page, "one");
  await toCourse(page);
  await choose(page, '{"not": "a lesson"}');
  await id(page, "lesson-trouble").waitFor();
  assert.equal(new URL(page.url()).hash, "#course");
  assert.deepEqual(await violations(page, [".course-files"]), []);
  await page.goBack();
  await prepared(page, "one");
  await page.reload();
  await ready(page);
  await prepared(page, "one");
});

test("the list of steps marks the solved ones, and the ending links the others", async (t) => {
  const page = await openPage(t, "#course", QUICK);
  for (const step of [KEYS[1], KEYS[3]]) {
    await begin(page, "keys", step.id);
    await solveAlone(page, step);
    await comes(state(page, "done"));
  }
  const bar = await page.locator(".position .progress-bar > *").evaluateAll((all) => all.map((it) => it.className));
  assert.deepEqual(bar, ["", "is-reached", "", "is-reached"]);
  await openMenu(page, "lesson-steps");
  const marks = await page.locator(".step-list .mark").evaluateAll((all) => all.map((it) => it.ariaLabel));
  assert.deepEqual(marks, ["Not solved", "Solved", "Not solved", "Solved"]);
  await page.keyboard.press("Escape");
  await id(page, "next").click();
  const links = id(page, "unsolved").getByRole("link");
  await links.first().waitFor();
  assert.deepEqual(await links.allInnerTexts(), [KEYS[0].title, KEYS[2].title]);
  await links.last().click();
  await page.locator(css.step(KEYS[2].id)).waitFor();
});

test("the course continues the story at the stop that was read last", async (t) => {
  const page = await openPage(t, "#lesson=raft&step=votes", QUICK);
  await page.locator(css.step("votes")).waitFor();
  await toCourse(page);
  const card = page.locator(".start").getByRole("link");
  assert.equal(await card.innerText(), "Continue the story");
  await card.click();
  await page.locator(css.step("votes")).waitFor();
});

test("the course counts no lessons before it has loaded them", async (t) => {
  const page = await blankTab(t);
  const { promise: isChecked, resolve } = Promise.withResolvers();
  await page.route("**/lessons/en/index.json", (route) => isChecked.then(() => route.continue()));
  await page.addInitScript(() => location.host && localStorage.setItem("coracle-lessons", "keys/ranges"));
  await visit(page, "#course");
  await sees(id(page, "export-progress"));
  assert.equal(await page.locator(".hero-progress").innerText(), "");
  resolve();
  await page.getByText(/0 of [1-9]\d+ lessons done/).waitFor();
});

test("two tabs share progress and code without a reload", async (t) => {
  const context = await browser(t, QUICK);
  const editor = (page) => page.getByRole("textbox", { name: "Your code" });
  const older = await open(context, "#lesson=exercises&step=counter");
  await editor(older).waitFor();
  const newer = await open(context, "#lesson=exercises&step=counter");
  await editor(newer).fill("// newer");
  await newer.waitForFunction(() => localStorage["coracle-code exercises/counter"] === "// newer");
  await editor(older).getByText("// newer").waitFor();
  await id(older, "exercise-reset").click();
  await editor(newer).getByText("increment").first().waitFor();
  await editor(older).press("Control+z");
  await editor(newer).getByText("// newer").waitFor();

  await toCourse(older);
  await begin(newer, "keys", KEYS[0].id);
  await solveAlone(newer, KEYS[0]);
  await comes(state(newer, "done"));
  await older.locator(css.COURSE_CARD).getByText("1 of 4 steps").waitFor();
});
