// Draws the lanes of a run's clients, and the arrows and marks of its events.
import { svg } from "./elements.js";
import { isFaulty } from "./labels.js";
import { SLOPE, laneOf } from "./rows.js";

/**
 * @typedef {{ x: number, y: number }} Point
 * @typedef {object} Plan
 * @property {ExerciseRun} run
 * @property {import("./columns.js").Columns} columns
 * @property {number[]} heights
 * @property {number} end
 * @property {number} width
 */

const TIP = 9;
const CURVE = 14;

/** @type {(className: string, d: string) => SVGElement} */
const path = (className, d) => svg("path", { class: className, d });

/** @type {(at: Point) => SVGElement} */
const cross = ({ x, y }) =>
  svg("g", { class: "run-cross", transform: `translate(${x} ${y})` },
    svg("circle", { r: 9 }), svg("path", { d: "M-3 -3L3 3M3 -3L-3 3" }));

/** A client that is paused or cut off will return. @type {(at: Point) => SVGElement} */
const pause = ({ x, y }) =>
  svg("g", { class: "run-pause", transform: `translate(${x} ${y})` },
    svg("circle", { r: 8 }), svg("path", { d: "M-2 -3V3M2 -3V3" }));

/** The last, straight part of an arrow, after `before`. @type {(from: Point, to: Point, before?: string) => SVGElement[]} */
function arrow(from, to, before = `M${from.x} ${from.y}`) {
  const angle = Math.atan2(to.y - from.y, to.x - from.x);
  const end = `L${to.x - (TIP - 2) * Math.cos(angle)} ${to.y - (TIP - 2) * Math.sin(angle)}`;
  const transform = `translate(${to.x} ${to.y}) rotate(${(angle * 180) / Math.PI})`;
  return [path("run-way", before + end), svg("path", { class: "run-tip", transform, d: `M0 0l-${TIP} -4v8z` })];
}

/** @type {(plan: Plan, index: number) => SVGElement[]} */
function message({ run, columns, heights }, index) {
  const event = run.events[index];
  const y = heights[index];
  const side = columns.sides[event.client];
  const inward = side === "left" ? 1 : -1;
  const client = columns.clients[event.client] + 4 * inward;
  const lane = columns[laneOf(event)][side] - inward;
  const room = columns.labels[side];
  const from = { x: event.kind === "answer" ? lane : client, y: y - SLOPE };
  /** The end of a message that does not arrive. @type {(x: number) => SVGElement[]} */
  const broken = (x) => [path("run-way", `M${from.x} ${from.y}L${x} ${y + SLOPE}`), cross({ x, y: y + SLOPE })];
  if (event.kind === "answer") {
    return event.is_lost ? broken(room[side] + 4 * inward) : arrow(from, { x: client, y: y + SLOPE });
  }
  const short = side === "left" ? room.right : room.left;
  if (event.course === "lost") return broken(short + 2 * inward);
  if (event.course === "open") return [path("run-way", `M${from.x} ${from.y}L${short + 4 * inward} ${y + SLOPE}`)];
  if (event.course === "direct") return arrow(from, { x: lane, y: y + SLOPE });
  const arrival = heights[run.events.findIndex(({ request }) => request === index)];
  const x = columns.detours[side];
  const top = y + 2;
  const curve = Math.min(CURVE, (arrival - top) / 2);
  const turn = { x: x + curve * inward, y: arrival };
  const down = `M${from.x} ${from.y}L${x - curve * inward} ${top}Q${x} ${top} ${x} ${top + curve}` +
    `V${arrival - curve}Q${x} ${arrival} ${turn.x} ${turn.y}`;
  return arrow(turn, { x: lane, y: arrival }, down);
}

/** @type {(plan: Plan, index: number) => SVGElement[]} */
function marks(plan, index) {
  const { kind, client } = plan.run.events[index];
  const y = plan.heights[index];
  if (kind === "request" || kind === "answer") return message(plan, index);
  if (client === null) {
    const isLine = kind === "fault" || kind === "note";
    return isLine ? [path("run-rule", `M${Math.min(...plan.columns.clients) - 12} ${y}H${plan.width - 16}`)] : [];
  }
  const x = plan.columns.clients[client];
  if (kind === "absence") return [pause({ x, y })];
  if (["error", "crash", "failure"].includes(kind)) return [cross({ x, y })];
  return kind === "arrival" ? [] : [svg("circle", { class: "run-dot", cx: x, cy: y, r: 3 })];
}

/** A group for each event. @type {(plan: Plan) => SVGElement[]} */
export const strokes = (plan) =>
  plan.run.events.map(({ kind }, index) =>
    svg("g", { class: `is-${kind}${isFaulty(plan.run, index) ? " is-bad" : ""}` }, ...marks(plan, index)));

/** A client's line, with a bar for each call and dashes for each outage. @type {(plan: Plan, client: number) => SVGElement} */
export function lane({ run, columns, heights, end }, client) {
  const x = columns.clients[client];
  /** @type {(className: string, begins: string[], ends: string[]) => SVGElement[]} */
  const stretches = (className, begins, ends) =>
    run.events.flatMap((event, index) => {
      if (event.client !== client || !begins.includes(event.kind)) return [];
      const last = run.events.findIndex((it, at) => at > index && it.client === client && ends.includes(it.kind));
      return [path(className, `M${x} ${heights[index]}V${heights[last] ?? end - 3}`)];
    });
  return svg("g", {},
    path("run-lane", `M${x} 0V${end}`),
    ...stretches("run-call", ["call"], ["return", "crash"]),
    ...stretches("run-gap", ["crash", "absence"], ["recovery"]),
    ...stretches("run-outage", ["crash", "absence"], ["recovery"]));
}
