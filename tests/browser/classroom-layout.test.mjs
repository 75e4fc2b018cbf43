// The course, its kinds of lessons and the teacher's pages, as a visitor reaches them by clicking.
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { drop } from "./class.mjs";
import { LONG, assert, ready } from "./harness.mjs";
import { hidden } from "./layouts.mjs";
import { allLessons, begin, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, openSite } from "./tabs.mjs";
import { settled } from "./time.mjs";
import { id } from "./visitor.mjs";

const STOPS = (await allLessons()).find(({ name }) => name === "raft").steps;
const SAMPLE = await readFile("lab/lessons/tests/samples/homework-1.json", "utf8");

/// Opens the front page. `look` adds the problems of the current screen to `problems`.
async function frontPage(t, viewport) {
  const page = await openSite(t, "", { viewport, reducedMotion: "reduce" });
  const problems = [];
  const look = async (name, wanted = []) => {
    await page.evaluate(() => window.coracle?.settled());
    problems.push(...(await clarity(page, `${viewport.width}-${name}`)));
    problems.push(...(await hidden(page, wanted)).map((it) => `${name}: ${it} is out of view`));
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) problems.push(`${name} is too wide`);
  };
  return { page, problems, look, follow: (name) => page.getByRole("link", { name }).first().click() };
}

for (const [width, height, options] of [[320, 568, {}], [390, 720, LONG], [1280, 800, LONG]]) {
  test(`each stop of the story shows its nodes with its caption at ${width} × ${height}`, options, async (t) => {
    const { page, problems, look } = await frontPage(t, { width, height });
    await id(page, "to-story").click();
    for (const stop of STOPS) {
      await page.locator(css.step(stop.id, "ready")).waitFor();
      await look(`story-${stop.id}`, [[css.NODE_BODY], [css.STORY_TEXT], [`${css.STORY_NAVIGATION} > *`]]);
      await id(page, "next").click();
    }
    assert.deepEqual(problems, []);
  });

  test(`the course, a lesson and an exercise are legible at ${width} × ${height}`, options, async (t) => {
    const { page, problems, look, follow } = await frontPage(t, { width, height });
    await id(page, "to-course").click();
    await id(page, "lesson-link").first().waitFor();
    await look("course");
    await follow("Keys, prefixes and ranges");
    await state(page, "ready").waitFor();
    await look("lesson", [[css.NODE_BODY], [css.CURRENT_GOAL], [css.STEP_NAVIGATION]]);
    await id(page, "lesson-steps").click();
    await settled(page);
    assert.deepEqual(await hidden(page, [[".step-list a"]]), []);
    await page.locator(".step-list a").last().click();
    await page.locator(css.step("ranges", "ready")).waitFor();
    await look("last-step", [[css.NODE_BODY], [css.CURRENT_GOAL], [css.STEP_NAVIGATION]]);
    await id(page, "next").click();
    await id(page, "ending").waitFor();
    await look("ending", [[css.testId("unsolved")], [".lesson-end a"]]);
    await follow("All lessons");
    await follow("Eight programming exercises");
    await page.getByRole("textbox", { name: "Your code" }).waitFor();
    await look("exercise", [[css.HEADING]]);
    await id(page, "exercise-run").click();
    await page.locator("#exercise-diagram [role=option]").first().waitFor({ state: "attached" });
    await look("exercise-failed", [[css.testId("exercise-verdict")], [".run-legend"]]);
    assert.deepEqual(problems, []);
  });

  test(`the teacher's pages are legible at ${width} × ${height}`, options, async (t) => {
    const { page, problems, look, follow } = await frontPage(t, { width, height });
    await id(page, "to-course").click();
    await follow("Give a lecture");
    await id(page, "teach").waitFor();
    await look("teach");
    await follow("Set homework");
    await page.locator(".picker [role=checkbox]").first().click();
    await look("set");
    await follow("Preview");
    await page.getByLabel("Your name").fill("Ada");
    await page.keyboard.press("Enter");
    await page.locator(".tasks a").first().waitFor();
    await look("sheet");
    await page.locator(".tasks a").first().click();
    await ready(page);
    await state(page, "ready").waitFor();
    await look("task", [[css.NODE_BODY], [css.CURRENT_GOAL], [css.STEP_NAVIGATION]]);
    const [pause, banner] = await Promise.all(["pause", "recording"].map((name) => id(page, name).boundingBox()));
    assert.ok(pause.y + pause.height <= banner.y || pause.y >= banner.y + banner.height, "Pause covers the banner");
    await id(page, "to-homework").click();
    await follow("For the teacher");
    await page.getByText("No files yet.").waitFor();
    await drop(page, { "ada.json": SAMPLE });
    await page.getByText("1 file, graded").waitFor();
    await look("grade", [["#grade-status"]]);
    await page.locator(".grades td button").first().click();
    await page.getByRole("dialog").waitFor();
    assert.deepEqual(await hidden(page, [["dialog[open] h3"], ["dialog[open] button"]]), []);
    assert.deepEqual(problems, []);
  });
}

test("a long goal leaves room for the ring and the logs at 320 × 568", async (t) => {
  const page = await openPage(t, "#course", { viewport: { width: 320, height: 568 }, reducedMotion: "reduce" });
  for (const [lesson, step] of [["raft-logs", "conflict"], ["challenges", "ten-terms"]]) {
    await begin(page, lesson, step, { pause: false });
    assert.deepEqual([...(await clarity(page, `320-${step}`)), ...(await hidden(page, [[css.STEP_NAVIGATION]]))], []);
  }
});
