// Gives each event of a run its height in the picture. Time runs down, and is not to scale.
//
// The labels at the left and at the right can stand side by side, but no event is above an earlier
// one. An arrow meets the store in the block of the revision that it has read, and a write at the
// top of the block that it has made. Sizes are pixels at the usual font size.
import { isBlock } from "./labels.js";

/**
 * @typedef {object} Rows
 * @property {number[]} heights the middle of each label, and the top of each block
 * @property {{ y: number, millis: number }[]} waits where much time passes between two events
 * @property {number} end
 */

/** An arrow begins this far above its label's middle, and ends as far below it. */
export const SLOPE = 5;
export const BLOCK_GAP = 3;
const WAIT_MS = 1000;

/** The lane of a block, or the one that an arrow reaches. @type {(event: RunEvent) => string | undefined} */
export function laneOf(event) {
  if (isBlock(event)) return event.kind === "resource" ? "resource" : "store";
  return event.kind === "arrival" ? "store" : (event.to ?? event.from);
}

/**
 * `sizes` has the height of each label, and `gap` is the room between two of them.
 * @type {(run: ExerciseRun, sides: import("./columns.js").Side[], sizes: number[], gap: number) => Rows}
 */
export function rows({ events, resource }, sides, sizes, gap) {
  /** Where the room below the labels of each side and the text of each lane begins. */
  const free = { left: 4, right: 4, store: -BLOCK_GAP, resource: -BLOCK_GAP };
  /** The latest arrow that meets or crosses each lane. */
  const met = { store: -10, resource: -10 };
  const waits = [];
  let latest = 0;
  let time = 0;

  /** @type {(event: RunEvent, next?: RunEvent) => boolean} */
  const makes = (event, next) =>
    Boolean(next?.is_requested) || (event.to === "resource" && next?.kind === "resource");

  /** @type {(event: RunEvent, index: number) => number} */
  function block(event, index) {
    const lane = laneOf(event);
    const isMade = index > 0 && makes(events[index - 1], event);
    const isFirst = free[lane] < 0 && event.time_ms === 0;
    const below = isFirst ? 0 : Math.max(free[lane] + BLOCK_GAP, met[lane] + 10, latest + 10);
    const top = isMade ? met[lane] - 3 : below;
    free[lane] = top + sizes[index];
    met[lane] = top + 8;
    latest = Math.max(latest, top);
    return top;
  }

  /** @type {(event: RunEvent, index: number) => number} */
  function besideClient(event, index) {
    const side = sides[event.client];
    const lane = laneOf(event);
    const near = side === "right" && resource ? "resource" : "store";
    const reaches = lane && (event.kind !== "request" || event.course === "direct");
    const offset = { request: SLOPE, answer: -SLOPE }[event.kind] ?? 0;
    let y = Math.max(free[side] + sizes[index] / 2, latest + 4);
    if (reaches) {
      y = Math.max(y, met[lane] + 8 - offset);
      if (makes(event, events[index + 1])) y = Math.max(y, Math.max(free[lane], met[lane] + 8) + 6 - offset);
      // The arrow must not cross the text in the other lane.
      if (lane !== near) y = Math.max(y, free[near] + SLOPE);
      if (lane !== near) met[near] = y + SLOPE;
      met[lane] = y + offset;
    }
    free[side] = y + sizes[index] / 2 + (event.kind === "answer" ? gap * 1.25 : gap);
    latest = y;
    return y;
  }

  /** Returns the middle of a row across all lanes. @type {(size: number) => number} */
  function across(size) {
    const top = Math.max(...Object.values(free), latest + 10);
    latest = top + size / 2;
    for (const name of Object.keys(free)) free[name] = top + size + 4;
    return latest;
  }

  const heights = events.map((event, index) => {
    if (event.time_ms - time >= WAIT_MS) waits.push({ y: across(12), millis: event.time_ms - time });
    time = Math.max(time, event.time_ms);
    if (isBlock(event)) return block(event, index);
    return event.client === null ? across(sizes[index]) : besideClient(event, index);
  });
  return { heights, waits, end: Math.max(...Object.values(free), latest + 16) };
}
