// What a learner sees after a prediction, and at the end of a lesson.
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { LONG, assert, violations } from "./harness.mjs";
import { SMALL_WINDOWS, arrange, hidden } from "./layouts.mjs";
import { allLessons, begin, course, solveAlone, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, openSite } from "./tabs.mjs";
import { comes, sees } from "./time.mjs";
import { id } from "./visitor.mjs";

const QUICK = { reducedMotion: "reduce" };

async function openEnding(page, lesson) {
  await page.evaluate((address) => (location.hash = address), `lesson=${lesson.name}&step=_end`);
  await id(page, "ending").getByRole("heading", { name: lesson.title, exact: true }).waitFor();
}

test("a wrong prediction stays next to the outcome, and returns at the lesson's end", LONG, async (t) => {
  const lesson = (await course()).find(({ name }) => name === "elections");
  const [step] = lesson.steps;
  const page = await openPage(t, "#course", QUICK);
  await begin(page, lesson.name, step.id);
  const choices = await page.locator(".choice").allInnerTexts();
  const { right } = step.task.predict;
  const wrong = right === 0 ? 1 : 0;
  await id(page, "choice").nth(wrong).check();
  await solveAlone(page, step);
  await comes(state(page, "done"));
  const outcome = css.testId("outcome");
  assert.deepEqual(await hidden(page, [[outcome, choices[wrong]], [outcome, choices[right]]]), []);

  await begin(page, lesson.name, lesson.steps.at(-1).id);
  await id(page, "next").press("Enter");
  await page.locator(`${css.testId("ending")} ${css.HEADING}:focus`).waitFor();
  assert.equal(await id(page, "takeaways").locator("li").count(), 3);
  const [solved, ...others] = await id(page, "predictions").locator("tbody tr").all();
  const cells = await solved.locator("td").allInnerTexts();
  const why = step.task.predict.why[0].plain;
  assert.deepEqual(cells.map((it) => it.trim()), [choices[wrong], `${choices[right]}\n${why} Revisit`]);
  assert.ok(others.length > 0);
  for (const row of others) assert.match(await row.locator("td").innerText(), /^Not solved yet/);
  assert.deepEqual(await violations(page), []);
  await id(page, "next-lesson").getByRole("link").press("Enter");
  await page.locator(css.step("ok")).waitFor();
});

test("a right prediction is followed by its reason, and is not repeated", LONG, async (t) => {
  const lesson = (await course()).find(({ name }) => name === "elections");
  const [step] = lesson.steps;
  const { right, why } = step.task.predict;
  const page = await openPage(t, "#course", QUICK);
  await begin(page, lesson.name, step.id);
  await id(page, "choice").nth(right).check();
  await solveAlone(page, step);
  await comes(state(page, "done"));
  await openEnding(page, lesson);
  const happened = id(page, "predictions").locator("tbody tr").first().locator("td").last();
  assert.equal((await happened.innerText()).trim(), why[0].plain);
  await sees(id(page, "own-laboratory"));
});

test("every lesson has a legible ending", LONG, async (t) => {
  const page = await openSite(t, "#course", QUICK);
  const problems = [];
  for (const lesson of await allLessons()) {
    await openEnding(page, lesson);
    assert.equal(await id(page, "takeaways").locator("li").count(), 3, lesson.name);
    for (const kind of ["phone", "laptop"]) {
      await arrange(page, SMALL_WINDOWS[kind]);
      problems.push(...(await clarity(page, `${kind}-${lesson.name}-end`)));
    }
  }
  assert.deepEqual(problems, []);
});

test("the ending of an embedded lesson does not lead to other lessons", LONG, async (t) => {
  const page = await openSite(t, "#course", QUICK);
  await arrange(page, SMALL_WINDOWS.frame);
  await openEnding(page, (await allLessons()).find(({ name }) => name === "keys"));
  await sees(id(page, "takeaways"));
  const links = await id(page, "ending").getByRole("link").evaluateAll((all) => all.map((it) => it.hash));
  assert.deepEqual(links.filter((it) => !it.startsWith("#lesson=keys&")), []);
});

test("a lesson file without takeaways ends with its summary", LONG, async (t) => {
  const source = await readFile("www/lessons/en/01-keys.md", "utf8");
  const buffer = Buffer.from(source.replace(/^takeaways:.*?^sketches:.*?\n/ms, ""));
  const page = await openSite(t, "#course", QUICK);
  await id(page, "lesson-file").setInputFiles({ name: "own.md", mimeType: "text/markdown", buffer });
  for (const step of (await course()).find(({ name }) => name === "keys").steps) {
    await page.locator(css.step(step.id)).waitFor();
    await id(page, "next").click();
  }
  await id(page, "ending").getByText(/^about: (.*)/m.exec(source)[1]).waitFor();
  assert.equal(await id(page, "takeaways").or(id(page, "next-lesson")).count(), 0);
});
