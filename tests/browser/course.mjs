// Opens the steps of the course, and checks each in every window size. `course-1.test.mjs` and
// `course-2.test.mjs` each run one shard, so that the walk uses two cores.
//
// LESSON is a regular expression that selects steps by their names, such as `keys-01-first-key`.
import { crc32 } from "node:zlib";
import { clarity } from "./clarity.mjs";
import { assert, violations } from "./harness.mjs";
import { LAYOUTS, SMALL_WINDOWS, arrange, hidden, visibilityCheck } from "./layouts.mjs";
import { allLessons, begin, err, isPlayable, prepared, solve, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { advance, sees, settled } from "./time.mjs";
import { id } from "./visitor.mjs";

/// The virtual time in which a cluster has finished reacting to a mistake.
const AFTER_MISTAKE_MS = 3_000;
const SHARDS = 2;

/// Runs in the page: reports a prediction that does not fit into the pane below the step's title.
function predictionOverflow(css) {
  const height = (selector) => document.querySelector(selector)?.getBoundingClientRect().height ?? 0;
  const lack = height(css.LESSON_TITLE) + height(css.PREDICTION) - height(css.LESSON_PANE);
  return lack > 0 ? [`the prediction needs ${lack} px more`] : [];
}

/// Finds overlapping labels, covered controls and small text. In a wide window, the title, the
/// prediction and the current goal must also be in view.
async function legibilityProblems(page, { name, task }, kind) {
  await page.locator(css.DIAGRAM_LOADING).waitFor({ state: "detached" });
  const problems = await clarity(page, `${kind}-${name}`);
  if (SMALL_WINDOWS[kind].width < SMALL_WINDOWS.laptop.width || task.stop) return problems;
  const wanted = [[css.HEADING], ...(task.goals.length ? [[css.CURRENT_GOAL]] : [])];
  const found = [...(await page.evaluate(predictionOverflow, css.inPage)), ...(await hidden(page, wanted))];
  return [...problems, ...found.map((problem) => `${kind}-${name}: ${problem}`)];
}

/// A window and its check, for each of `SMALL_WINDOWS`. An exercise ignores the key that toggles the
/// projector mode.
const legibilityChecks = (page, step) =>
  Object.entries(SMALL_WINDOWS)
    .filter(([, { isProjected }]) => !(isProjected && step.task.exercise))
    .map(([kind, window]) => [window, () => legibilityProblems(page, step, kind)]);

/// The same for `LAYOUTS`, in which everything that the text mentions must be visible without scrolling.
async function visibilityChecks(page, step) {
  const check = await visibilityCheck(page, step);
  const problems = async (kind) => (await check(kind)).map((problem) => `${step.name}, ${problem}`);
  return Object.entries(LAYOUTS).map(([kind, window]) => [window, () => problems(kind)]);
}

/// Runs each check in its window. It starts with the current window if that is one of them, and
/// otherwise without toggling the projector mode, which restyles every element.
async function inEachWindow(page, checks) {
  const windows = checks.map(([window]) => window);
  const isSimilar = ({ isProjected }) => isProjected === page.layout?.isProjected;
  const start = windows.includes(page.layout) ? windows.indexOf(page.layout) : windows.findIndex(isSimilar);
  const problems = [];
  for (const [window, check] of [...checks.slice(start), ...checks.slice(0, start)]) {
    await arrange(page, window);
    problems.push(...(await check()));
  }
  return problems;
}

/// Plays a step with the keyboard: first its typical mistake, then its solution.
async function play(page, lesson, step) {
  await arrange(page, LAYOUTS.laptop);
  await begin(page, lesson.name, step.id);
  await err(page, step);
  await advance(page, AFTER_MISTAKE_MS);
  assert.equal(await state(page, "done").count(), 0, "its mistake completes the step");
  if (step.task.advice.length) await sees(id(page, "advice"));
  await id(page, "again").press("Enter");
  await settled(page);
  await prepared(page, step.id);
  await solve(page, step);
  assert.equal(await state(page, "done").count(), 1, "its solution does not complete the step");
  if (step.task.predict) assert.deepEqual(await hidden(page, [[css.testId("outcome")]]), []);
  assert.deepEqual(await violations(page, [css.CLASSROOM, css.STAGE]), []);
  assert.deepEqual(await inEachWindow(page, await visibilityChecks(page, step)), []);
}

/// The steps to play. `lab/lessons/tests/course` plays every step without a page, so the default
/// run takes only the last step of a lesson, and only if it shows a picture that is new to the sample.
function sample(lessons) {
  const playable = lessons.map(({ steps }) => steps.filter(isPlayable));
  if (process.env.CORACLE_LONG) return playable.flat();
  const pictures = new Set();
  return playable.flatMap((steps) => steps.slice(-1)).filter(({ task }) => {
    const known = pictures.size;
    for (const picture of task.show) pictures.add(picture);
    return pictures.size > known;
  });
}

/// Whether to open a step. The default run takes a fixed third of them.
const isOpened = ({ name }) => Boolean(process.env.CORACLE_LONG || process.env.LESSON) || crc32(name) % 3 === 0;

/// Checks the lessons of a shard, which is a number from 1 to `SHARDS`.
export async function checkCourse(t, shard) {
  const lessons = await allLessons();
  const played = sample(lessons);
  assert.ok(played.length > 0, "the site has no lessons");
  const page = await openSite(t, "#course", { reducedMotion: "reduce" });
  // Steps are played with heartbeats and moving messages, which reduced motion disables.
  const animated = await openSite(t, "#course");
  const problems = [];
  for (const lesson of lessons.filter((_, index) => index % SHARDS === shard - 1)) {
    for (const [index, step] of lesson.steps.entries()) {
      step.name = `${lesson.name}-${String(index + 1).padStart(2, "0")}-${step.id}`;
      if (!step.name.match(process.env.LESSON) || !(played.includes(step) || isOpened(step))) continue;
      await arrange(page, SMALL_WINDOWS.laptop);
      await begin(page, lesson.name, step.id, { pause: false });
      // These come first, because the visibility checks click nodes and can cause notices.
      problems.push(...(await inEachWindow(page, legibilityChecks(page, step))));
      if (!isPlayable(step)) continue;
      if (step.task.show.length === 0) problems.push(`${step.name}: it shows no picture`);
      problems.push(...(await inEachWindow(page, await visibilityChecks(page, step))));
      if (!played.includes(step)) continue;
      await play(animated, lesson, step).catch((error) => problems.push(`${step.name}: ${error.message}`));
    }
  }
  assert.equal(problems.length, 0, problems.join("\n"));
}
