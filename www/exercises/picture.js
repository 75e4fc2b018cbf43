// Lays out the picture of a run for the room that it has.
import { columns as divide } from "./columns.js";
import { html, put, svg } from "./elements.js";
import { isBlock } from "./labels.js";
import { BLOCK_GAP, laneOf, rows } from "./rows.js";
import { lane, strokes } from "./strokes.js";

/**
 * @typedef {object} Parts
 * @property {HTMLElement} heads the names of the lanes
 * @property {HTMLElement} list it scrolls
 * @property {HTMLElement} sheet the content of the list
 * @property {HTMLElement[]} labels one for each event
 *
 * @typedef {object} Picture
 * @property {SVGElement[]} strokes the arrow or the mark of each event
 * @property {(HTMLElement | undefined)[]} lines the number of each event's line of code
 */

/** The distances between labels. The picture takes the largest with which it needs no scrolling. */
const GAPS = [34, 30, 26, 22, 18, 15, 12, 9, 7, 5];
const MARGIN = 12;
/** How far the lanes go on after the last event of a short run. */
const SPARE_MAX = 40;
/** The middle of the column with the lines of code. */
const GUTTER = 44;

/** @type {(run: ExerciseRun, columns: import("./columns.js").Columns, unit: number) => HTMLElement[]} */
function heads(run, columns, unit) {
  /** @type {(x: number, ...children: (Node | string)[]) => HTMLElement} */
  const head = (x, ...children) => put(html("span", "", ...children), { left: x * unit });
  const middle = (/** @type {import("./columns.js").Span} */ { left, right }) => (left + right) / 2;
  const store = run.subject ? [html("code", "", run.subject), " in the store"] : [html("b", "", "store")];
  return [
    head(GUTTER, "time ↓"),
    ...run.clients.map((name, client) => head(columns.clients[client], html("b", "", name))),
    head(middle(columns.store), ...store),
    ...(run.resource ? [head(middle(columns.resource), html("b", "", run.resource))] : []),
  ];
}

/** Sets the width that a label may have, and its place from left to right.
 * @type {(label: HTMLElement, event: RunEvent, columns: import("./columns.js").Columns, unit: number) => void} */
function placeAcross(label, event, columns, unit) {
  const side = columns.sides[event.client];
  const whole = { left: columns.labels.left.left, right: columns.labels.right.right };
  const { left, right } = isBlock(event) ? columns[laneOf(event)] : (columns.labels[side] ?? whole);
  if (side) label.dataset.side = side;
  label.style.height = "";
  put(label, { left: left * unit, width: (right - left) * unit });
}

/** A face with wrapped text would keep the whole width, and hide its arrow. @type {(faces: HTMLElement[]) => void} */
function tighten(faces) {
  for (const face of faces) face.style.width = "";
  const widths = faces.map((face) => {
    const text = new Range();
    text.selectNodeContents(face);
    return Math.ceil(text.getBoundingClientRect().width);
  });
  faces.forEach((face, index) => {
    put(face, { width: widths[index] });
  });
}

/** @type {(run: ExerciseRun, parts: Parts) => Picture} */
export function layOut(run, { heads: headRow, list, sheet, labels }) {
  const { events } = run;
  // On a projector, the page's font is larger.
  const unit = Number.parseFloat(getComputedStyle(document.documentElement).fontSize) / 16;
  const width = list.clientWidth / unit;
  const room = list.clientHeight / unit - MARGIN;
  const columns = divide(run, width);
  events.forEach((event, index) => {
    placeAcross(labels[index], event, columns, unit);
  });
  tighten(labels.filter((_, index) => !isBlock(events[index])).map((label) => label.querySelector(".run-face")));
  const sizes = labels.map((label) => label.offsetHeight / unit);
  const tries = GAPS.map((gap) => rows(run, columns.sides, sizes, gap));
  const chosen = tries.find(({ end }) => end <= room) ?? tries.at(-1);
  const { heights, waits } = chosen;
  const end = Math.min(chosen.end + SPARE_MAX, Math.max(chosen.end, room));
  for (const [index, event] of events.entries()) {
    const top = heights[index];
    if (isBlock(event)) {
      const next = events.findIndex((it, at) => at > index && isBlock(it) && laneOf(it) === laneOf(event));
      const bottom = next < 0 ? end : heights[next] - BLOCK_GAP;
      put(labels[index], { top: top * unit, height: (bottom - top) * unit });
    } else {
      put(labels[index], { top: (top - sizes[index] / 2) * unit });
    }
  }

  /** @type {(className: string, text: string, y: number) => HTMLElement} */
  const inGutter = (className, text, y) => put(html("span", className, text), { left: GUTTER * unit, top: y * unit });
  const lines = events.map(({ kind, line, client }, index) => {
    // The other numbers appear only for the selected event.
    const isShown = columns.sides[client] === "left" && ["request", "log", "cache"].includes(kind);
    const className = isShown ? "run-number" : "run-number is-spare";
    return line ? inGutter(className, `line ${line}`, heights[index]) : undefined;
  });
  const pauses = waits.map(({ y, millis }) => inGutter("run-wait", `+${(millis / 1000).toFixed(1)} s`, y));
  const plan = { run, columns, heights, end, width };
  const groups = strokes(plan);
  const size = { viewBox: `0 0 ${width} ${end}`, width: width * unit, height: end * unit };
  const drawing = svg("svg", size, ...run.clients.map((_, client) => lane(plan, client)), ...groups);
  const { left = 0, right = 0 } = columns.resource ?? {};
  const unused = put(html("div", "run-unused"), { left: left * unit, width: (right - left) * unit, height: end * unit });
  sheet.firstElementChild.replaceChildren(unused, drawing, ...pauses, ...lines.filter(Boolean));
  put(sheet, { height: Math.floor((end + MARGIN) * unit) });
  headRow.replaceChildren(...heads(run, columns, unit));
  return { strokes: groups, lines };
}
