// Timers in virtual time, which is what `Date.now` returns in a client's interpreter.
import { fail } from "./host.js";

/** @type {Map<number, { due: number, period?: number, fire: () => unknown }>} */
const timers = new Map();
const DELAY_MS_MAX = 2 ** 31 - 1;
let lastId = 0;

/** @type {(repeats: boolean) => (callback: Function, ms?: number, ...given: unknown[]) => number} */
const setter = (repeats) => (callback, ms, ...given) => {
  if (typeof callback !== "function") throw new TypeError("a timer needs a function");
  // As in Node, a timer takes at least 1 ms. Otherwise a loop of timers would stop the time.
  const delay = ms >= 1 && ms <= DELAY_MS_MAX ? Math.floor(ms) : 1;
  const period = repeats ? delay : undefined;
  timers.set(++lastId, { due: Date.now() + delay, period, fire: () => callback(...given) });
  return lastId;
};

/** @type {(id: number) => void} */
const clear = (id) => void timers.delete(id);

Object.assign(globalThis, {
  setTimeout: setter(false),
  setInterval: setter(true),
  clearTimeout: clear,
  clearInterval: clear,
});

/** @type {() => number | undefined} */
function earliestId() {
  let found;
  for (const [id, { due }] of timers) if (!found || due < timers.get(found).due) found = id;
  return found;
}

/** @type {() => number | undefined} */
export const untilEarliest = () =>
  timers.size > 0 ? Math.max(timers.get(earliestId()).due - Date.now(), 0) : undefined;

export function fireEarliest() {
  if (untilEarliest() !== 0) return;
  const id = earliestId();
  const timer = timers.get(id);
  if (timer.period) timer.due = Date.now() + timer.period;
  else timers.delete(id);
  Promise.resolve(timer.fire()).catch(fail);
}
