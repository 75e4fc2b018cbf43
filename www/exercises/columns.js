// Divides the width of a run's picture among its lanes, and the labels between them.
//
// The client of the failure is at the left, beside the lines of code. The store and the resource
// are in the middle, and the other clients at the right. Sizes are pixels at the usual font size.

/**
 * @typedef {{ left: number, right: number }} Span
 * @typedef {"left" | "right"} Side
 * @typedef {object} Columns
 * @property {number[]} clients the middle of each client's lane
 * @property {Side[]} sides that of each client
 * @property {Span} store
 * @property {Span} [resource]
 * @property {Record<Side, Span>} labels
 * @property {Record<Side, number>} detours where a delayed request runs down
 */

const FIRST_LANE = 92;
const LAST_MARGIN = 30;
const LANE_DISTANCE = 36;
const RESOURCE_WIDTH = 84;
/** The tip of an arrow fits between the store and the resource. */
const BLOCK_GAP = 14;
/** The part of an arrow that a label leaves free, at its end and beside a lane. */
const TIP_ROOM = 16;
const LANE_ROOM = 14;
const DETOUR_ROOM = 20;
/** A label with more letters is wrapped in any case. */
const LETTERS_MAX = 40;

/** @type {(run: ExerciseRun) => number} */
function mainClient({ events, selected }) {
  const isFault = (/** @type {RunEvent} */ it) => ["error", "crash", "absence"].includes(it.kind);
  return events[selected].client ?? events.findLast(isFault)?.client ?? 0;
}

/** @type {(run: ExerciseRun, width: number) => Columns} */
export function columns(run, width) {
  const main = mainClient(run);
  /** @type {Side[]} */
  const sides = run.clients.map((_, client) => (client === main ? "left" : "right"));
  const innerLane = width - LAST_MARGIN - (run.clients.length - 2) * LANE_DISTANCE;
  const clients = sides.map((side, client) =>
    side === "left" ? FIRST_LANE : innerLane + (client - Number(client > main)) * LANE_DISTANCE);
  const eventsAt = (/** @type {Side} */ side) => run.events.filter(({ client }) => sides[client] === side);
  const detour = (/** @type {Side} */ side) =>
    eventsAt(side).some(({ course }) => course === "delayed") ? DETOUR_ROOM : 0;
  const need = (/** @type {Side} */ side) => {
    const letters = Math.max(12, ...eventsAt(side).map(({ label }) => label.length));
    return 7 * Math.min(letters, LETTERS_MAX) + 60 + detour(side);
  };
  const storeWidth = run.shown.length === 1 || run.resource ? 118 : 136;
  const middle = storeWidth + (run.resource ? BLOCK_GAP + RESOURCE_WIDTH : 0);
  const share = need("left") / (need("left") + need("right"));
  const left = Math.round(FIRST_LANE + share * (innerLane - FIRST_LANE - middle));
  const right = left + middle;
  return {
    clients,
    sides,
    store: { left, right: left + storeWidth },
    resource: run.resource ? { left: right - RESOURCE_WIDTH, right } : undefined,
    labels: {
      left: { left: FIRST_LANE + LANE_ROOM, right: left - TIP_ROOM - detour("left") },
      right: { left: right + TIP_ROOM + detour("right"), right: innerLane - LANE_ROOM },
    },
    detours: { left: left - 26, right: right + 26 },
  };
}
