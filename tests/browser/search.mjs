// The page's search for a failing run, in Node, with the built files in CORACLE_PAGE_DIR.
import { cp, mkdtemp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

const site = process.env.CORACLE_PAGE_DIR ?? "www/dist";
const [built] = /exercises\/\w+/.exec(await readFile(join(site, "exercises.js"), "utf8"));
const read = (file) => readFile(join(site, built, file));

// Older versions of Node import a `.js` as a module only below such a package.json.
const copy = await mkdtemp(join(tmpdir(), "coracle-search-"));
for (const file of ["search.js", "checker.js"]) await cp(join(site, built, file), join(copy, file));
await writeFile(join(copy, "package.json"), '{"type": "module"}');
const { search } = await import(join(copy, "search.js"));
await rm(copy, { recursive: true });

const programs = {
  checker: await WebAssembly.compile(await read("checker.wasm")),
  interpreter: await WebAssembly.compile(await read("interpreter.wasm")),
  guest: String(await read("guest.js")),
};
const { steps } = JSON.parse(await readFile(join(site, "lessons/en/exercises.json")));

/** The exercises of the lesson, by the names of their steps. */
export const exercises = Object.fromEntries(steps.map(({ id, task }) => [id, task.exercise]));

/**
 * The verdict, with the events of its picture. The search begins at the schedule `first`, and tries
 * `more` random ones after those of the page.
 */
export async function judge(exercise, code, { first, more } = {}) {
  const verdict = JSON.parse(await search({ programs, exercise: JSON.stringify(exercise), code, first, more }));
  return { ...verdict, events: verdict.diagram ? JSON.parse(verdict.diagram).events : [] };
}

/** The files of `solutions/STEP` whose names begin with `prefix`. */
export async function solutions(step, prefix) {
  const folder = new URL(`solutions/${step}/`, import.meta.url);
  const names = (await readdir(folder)).filter((name) => name.startsWith(prefix));
  const load = async (name) => ({ name, code: await readFile(new URL(name, folder), "utf8") });
  return Promise.all(names.map(load));
}

/** A verdict with its run, for the message of an assertion. */
export const told = ({ runs, failure, events }) =>
  [
    `run ${runs}: ${failure?.sentence ?? "passed"}`,
    ...events.map(({ time_ms, text, line }) => `${time_ms} ms: ${text}${line ? ` (line ${line})` : ""}`),
  ].join("\n");
