// Tries a solution in one schedule after the other. It runs in a worker, and for tests in Node.
import init, { runs, try_schedule } from "./checker.js";
import { Sandboxes } from "./sandboxes.js";

/**
 * @typedef {object} Programs
 * @property {WebAssembly.Module} checker lab/exercises
 * @property {WebAssembly.Module} interpreter QuickJS
 * @property {string} guest the code of guest/main.js
 *
 * @typedef {object} Task
 * @property {Programs} programs
 * @property {string} exercise in JSON
 * @property {string} code
 * @property {number} [first] the schedule at which the search begins, counted from 0
 * @property {number} [more] the number of random schedules after the fixed ones
 */

/**
 * Returns the `Verdict` of lab/lessons/src/exercise.rs in JSON.
 * @type {(task: Task, onProgress?: (passed: number) => void) => Promise<string>}
 */
export async function search({ programs, exercise, code, first = 0, more = 0 }, onProgress) {
  await init({ module_or_path: programs.checker });
  const count = runs() + more;
  let shown;
  for (let number = first; number < count; number++) {
    onProgress?.(number);
    const sandboxes = await Sandboxes.create(programs.interpreter, programs.guest);
    const verdict = JSON.parse(try_schedule(exercise, code, number, sandboxes));
    if (verdict.failure) return JSON.stringify(verdict);
    shown ??= verdict;
  }
  return JSON.stringify({ ...shown, runs: count });
}
