// A learner who uses no mouse: what the tests of the lessons press and type with.
import { assert, lab, leader } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { advance, comes, sees, settled } from "./time.mjs";
import { id, press } from "./visitor.mjs";

const { CORACLE_URL } = process.env;

/// Elements that Tab may pass on its way to another one.
const TABS_MAX = 80;
/// Nodes have lower numbers.
const FIRST_CLIENT = 11;
/// Commands that end with Ctrl-C only.
const RUNS_ON = /^(watch|lock|elect|lease keep-alive)/;
/// The keys of actions on a node (`web/src/cluster_view/shortcuts.rs`).
const KEYS = { crash: "Alt+c", restart: "Alt+c", isolate: "Alt+i", transfer: "Alt+l" };

/// The lessons of the site, with all their steps.
export async function allLessons() {
  const read = async (name) => (await fetch(`${CORACLE_URL}lessons/en/${name}.json`)).json();
  return Promise.all((await read("index")).map(async ({ id: name }) => {
    const lesson = await read(name);
    for (const [index, step] of lesson.steps.entries())
      step.symbols = step.task.symbols ?? lesson.steps[index - 1]?.symbols;
    return { name, ...lesson };
  }));
}

/// Whether `solve` and `err` can play a step. Incidents and challenges have their own tests.
export const isPlayable = ({ task }) => task.goals.length > 0 && !task.incident && !task.challenge;

/// The lessons of the site, with only their playable steps.
export const course = async () =>
  (await allLessons()).map((lesson) => ({ ...lesson, steps: lesson.steps.filter(isPlayable) }));

export const state = (page, wanted) =>
  page.locator(css.lesson(wanted));

/// Opens a step and waits for its cluster.
export async function begin(page, lesson, step, options) {
  await page.evaluate((address) => (location.hash = address), `lesson=${lesson}&step=${step}`);
  await prepared(page, step, options);
}

/// Waits for the cluster of a step, and pauses it unless `pause` is false.
export async function prepared(page, step, { pause = true } = {}) {
  await page.locator(css.step(step, "ready")).waitFor();
  // The page judges a step from the first moment after its preparation.
  if (pause) await lab(page).run(1);
  await settled(page);
}

/// Presses Tab until an element of this name has the focus.
export async function reach(page, name) {
  for (let tabs = 0; tabs < TABS_MAX; tabs += 1) {
    await page.keyboard.press("Tab");
    if ((await focused(page)) === name) return;
  }
  assert.fail(`Tab does not reach ${name}`);
}

const focused = (page) => page.evaluate(() => document.activeElement.dataset.testid);

/// Asks for all hints and the solution, and plays it with the buttons that the page offers then.
/// The step does not count.
export async function solve(page, { task }) {
  const begun = leader(await lab(page).state())?.id;
  await reach(page, "hint");
  for (let hint = 0; hint <= task.hints.length; hint += 1) await press(page, "Enter");
  await sees(page.locator("[data-testid=solution]:focus"));
  for (const instruction of task.solution) {
    const { time_ms: before } = await lab(page).state();
    if (!instruction.until) {
      await reach(page, "run-button");
      await page.keyboard.press("Enter");
    }
    if (instruction.run) await passed(page, before + instruction.run);
    else await pass(page, instruction, begun);
  }
  // What is left is the cluster's own doing, such as an election.
  for (let turn = 0; turn < 20 && !(await state(page, "done").count()); turn += 1) {
    await advance(page, 500);
  }
}

/// Does what many learners do instead.
export const err = (page, { task }) => play(page, task.mistake);

/// Solves a step without asking for its solution, so that it counts.
export const solveAlone = (page, { task }) => play(page, task.solution);

/// Types the commands of a script, and presses the keys of its actions.
async function play(page, script) {
  const begun = leader(await lab(page).state())?.id;
  for (const instruction of script) {
    if (instruction.exec) await type(page, instruction.exec, begun);
    if (instruction.act) await act(page, JSON.parse(instruction.act), begun);
    if (instruction.run) await advance(page, instruction.run);
    else await pass(page, instruction, begun);
  }
}

/// The number of the node that a script means.
async function number(page, name, begun) {
  const { nodes } = await lab(page).state();
  const first = leader({ nodes })?.id;
  const follower = nodes.find((node) => node.up && node.id !== first && node.leader === first);
  return { leader: first, "old-leader": begun, follower: follower?.id }[name] ?? Number(name);
}

async function type(page, { line, node, input }, begun) {
  const asked = node ? String(await number(page, node, begun)) : "";
  await id(page, "terminal-node").selectOption(asked);
  await id(page, "terminal-input").focus();
  const printed = await id(page, "terminal-output").innerText();
  const lease = [...printed.matchAll(/lease (\w+) granted/g)].at(-1)?.[1];
  for (const text of [line.replace("{lease}", lease), ...input]) {
    await page.keyboard.insertText(text);
    await page.keyboard.press("Enter");
  }
}

async function act(page, action, begun) {
  const [[name, value]] = Object.entries(action);
  await page.keyboard.press("Escape");
  if (name === "heal") return page.keyboard.press("Alt+h");
  if (value >= FIRST_CLIENT) {
    const label = { crash: "Crash", pause: "Pause", resume: "Resume" }[name];
    await id(page, `client-${value}`).press("Enter");
    return id(page, `program-${value}`).getByRole("button", { name: label }).press("Enter");
  }
  if (!KEYS[name]) {
    // `faults.test.mjs` tests the buttons of the actions for which a lesson has none.
    const button = id(page, "run-button").filter({ hasNot: page.locator("code") });
    if (await button.count()) return button.first().press("Enter");
    const numbers = JSON.stringify(action).replaceAll(/"(\d)"/g, "$1");
    return lab(page).act(JSON.parse(numbers));
  }
  await page.keyboard.press(String(await number(page, value, begun)));
  return page.keyboard.press(KEYS[name]);
}

/// Asserts that the page itself lets time pass up to this moment. Sums of fractions are a little
/// larger or smaller than they should be.
async function passed(page, end) {
  await settled(page);
  assert.ok((await lab(page).state()).time_ms > end - 0.001, `${end} ms are not over`);
}

/// Lets time pass until the instruction has done its work.
async function pass(page, { exec, until }, begun) {
  if (exec && !RUNS_ON.test(exec.line)) {
    return comes(id(page, "run").last().and(page.locator(css.ENDED)), "attached");
  }
  if (!until) return advance(page, 400);
  for (let turn = 0; turn < 60; turn += 1) {
    if (isSo(await lab(page).state(), until, begun)) return undefined;
    await advance(page, 500);
  }
  return assert.fail(`this does not come: ${JSON.stringify(until)}`);
}

/// Whether the cluster is as a script waits for it.
function isSo({ nodes }, wanted, begun) {
  const first = leader({ nodes })?.id;
  const up = nodes.filter((node) => node.up);
  const leads = { any: first, new: first && first !== begun }[wanted.leader];
  const voters = up.filter((node) => node.role !== "learner").length;
  return (
    (!wanted.follows || up.every((node) => node.leader === first)) &&
    (!wanted.voters || voters === wanted.voters) &&
    (!wanted.leader || (leads ?? first === Number(wanted.leader))) &&
    (!wanted.up || up.length === wanted.up) &&
    (!wanted.agree || new Set(up.map((node) => node.revision)).size === 1)
  );
}
