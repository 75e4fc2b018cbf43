// Draws the visible part of a space-time diagram. The SVG has no classes and no outside styles, so
// that a saved copy looks the same in slides.
//
// Labels cannot collide: each one gets its place from `Room`, in the order of importance, and is
// left out if there is none. `textLength` holds it to its measured width in any font.

import { Room } from "./diagram-room.js";
import {
  clip, coincide, culprits, isClient, isRejection, nameOf, outcome, seconds, summary,
} from "./diagram-run.js";

/**
 * @typedef {import("./diagram-layout.js").Layout} Layout
 * @typedef {import("./diagram-run.js").Stretch} Stretch
 * @typedef {import("./diagram-run.js").Round} Round
 * @typedef {{ color: (name: string) => string, text: string, mono: string }} Theme
 * @typedef {{ color?: string, weight?: number, size?: number, isMono?: boolean }} Type
 * @typedef {Type & { from?: number, to?: number, pill?: string, round?: number, isOpaque?: boolean }} Label
 *   it stays between `from` and `to`; `pill` is the colour of its own background
 */

/** The height of a line of text, and the distance within which rounds share a caption. */
const [LINE, CAPTION] = [15, 80];
/** @type {Type} */
const STRONG = { color: "ink", weight: 620 };
/** The kinds of rounds that get their captions first. */
const MAIN_ROUNDS = ["vote", "pre_vote", "snapshot", "append"];
const ROUND = { "stroke-linecap": "round" };
const ruler = document.createElement("canvas").getContext("2d");

/** @type {(state: string) => boolean} */
const isOff = (state) => /^(down|stopped|paused|starting|removed)$/.test(state);
/** @type {(state: string) => boolean} */
const hasBar = (state) => state === "leader" || state === "candidate";
/** @type {(term: string) => Label} */
const termPill = (term) =>
  ({ pill: `term-${Number(term) % 4}-fill`, color: `term-${Number(term) % 4}-ink`, weight: 650 });
/** XML cannot contain control characters, which keys may have. @type {(text: string) => string} */
const printable = (text) => text.replace(/[\p{Cc}\uFFFE\uFFFF]/gu, "·");

/** @type {(parent: Element | null, name: string, values?: object, text?: string) => SVGElement} */
function add(parent, name, values = {}, text = "") {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(values)) {
    element.setAttribute(key, typeof value === "number" ? String(Math.round(value * 100) / 100) : value);
  }
  if (text) element.textContent = printable(text);
  parent?.append(element);
  return element;
}

export class Drawing {
  room = new Room();

  /**
   * @param {Layout} layout @param {Theme} theme
   * @param {{ offset?: number, extra?: number, cursor?: number, selected?: string }} window
   *   how far the plot is scrolled and widened, the time of the cursor, and the key of an item
   */
  constructor(layout, theme, { offset = 0, extra = 0, cursor, selected }) {
    const { left, height } = layout;
    this.layout = layout;
    this.theme = theme;
    this.color = theme.color;
    this.offset = offset;
    this.selected = selected;
    this.left = left;
    this.right = layout.right + extra;
    this.width = layout.view.width + extra;
    this.from = this.time(left);
    this.to = this.time(this.right);
    this.svg = add(null, "svg", { viewBox: `0 0 ${this.width} ${height}`, "font-family": theme.text, fill: "none" });
    this.ground = add(this.svg, "g");
    // An inner <svg> clips the arrows that are partly scrolled out of the plot.
    const width = this.right - left;
    this.items = add(this.svg, "svg", { x: left, width, height, viewBox: `${left} 0 ${width} ${height}` });
    this.items.setAttribute("stroke-width", "1.25");
    this.bars = add(this.svg, "g", { "pointer-events": "none" });
    this.labels = add(this.svg, "g", { "pointer-events": "none" });
    const hasCursor = this.shows(cursor);
    this.drawFolds();
    this.drawMessages();
    for (const id of layout.lanes.keys()) this.drawLane(id, hasCursor ? cursor : this.to);
    this.drawPhases();
    this.drawOperations();
    this.drawMilestones();
    this.drawFaults();
    for (const id of layout.lanes.keys()) this.labelLane(id);
    this.drawCaptions();
    if (hasCursor) this.drawCursor(cursor);
    this.drawAxis();
  }

  /** @type {(time: number) => number} */
  x = (time) => this.layout.x(time) - this.offset;
  /** @type {(x: number) => number} */
  time = (x) => this.layout.time(x + this.offset);
  /** @type {(from: number, to?: number) => boolean} */
  shows = (from, to = from) => to >= this.from && from <= this.to;
  /** The x of a time, or the edge of the plot beyond which it lies. @type {(time: number) => number} */
  inside = (time) => (time <= this.from ? this.left : time > this.to ? this.right : this.x(time));

  /** @type {(parent: Element, d: string, color: string, values?: object) => SVGElement} */
  stroke = (parent, d, color, values = {}) => add(parent, "path", { d, stroke: this.color(color), ...values });

  /** @type {(text: string, type?: Type) => number} */
  measure(text, { weight = 400, size = 12, isMono } = {}) {
    ruler.font = `${weight} ${size}px ${isMono ? this.theme.mono : this.theme.text}`;
    return ruler.measureText(printable(text)).width;
  }

  /**
   * Writes a text around a point that is already reserved.
   * @type {(text: string, x: number, y: number, type?: Type) => void}
   */
  write(text, x, y, type = {}) {
    const { color = "soft", weight = 400, size = 12, isMono } = type;
    const textLength = this.measure(text, type);
    add(this.labels, "text", {
      x: x - textLength / 2, y: y + 0.36 * size, textLength, lengthAdjust: "spacingAndGlyphs",
      fill: this.color(color), "font-size": size, "font-weight": weight,
      ...(isMono && { "font-family": this.theme.mono }),
    }, text).setAttributeNS("http://www.w3.org/XML/1998/namespace", "xml:space", "preserve");
  }

  /**
   * Writes a text at the free place nearest to `x`, and returns its middle, unless there is none.
   * @type {(text: string, x: number, y: number | undefined, label?: Label) => number | undefined}
   */
  label(text, x, y, label = {}) {
    if (y === undefined) return undefined;
    const { from = this.left, to = this.right, pill, isOpaque } = label;
    const [width, half] = pill ? [Math.max(this.measure(text, label) + 12, 26), 9.5] : [this.measure(text, label), 7];
    const bounds = { left: Math.max(from, 2), right: Math.min(to, this.width - 2), top: y - half, bottom: y + half };
    const left = this.room.take(x - width / 2, width, bounds, isOpaque);
    if (left === undefined) return undefined;
    const shape = { x: left, y: y - half, width, height: 2 * half, rx: label.round ?? half };
    if (pill) add(this.labels, "rect", { ...shape, fill: this.color(pill) });
    this.write(text, left + width / 2, y, label);
    return left + width / 2;
  }

  /** Writes a text that touches `x`, or is centred on it. @type {Drawing["label"]} */
  labelAt(text, x, y, label = {}) {
    const reach = this.measure(text, label) + 5;
    return this.label(text, x, y, { from: Math.max(x - reach, this.left - 26), to: x + reach, ...label });
  }

  /** The group of something that can be selected. @type {(key: string) => SVGElement} */
  item(key) {
    const element = add(this.items, "g", { "data-item": key, ...(key === this.selected && { "stroke-width": 3 }) });
    add(element, "title", {}, this.layout.items.get(key).text);
    return element;
  }

  /** Shades skipped time, in which dots stand for the leaders' heartbeats. */
  drawFolds() {
    const { run, folds, lanes, step, top, bottom } = this.layout;
    for (const { from, to } of folds.filter((it) => this.shows(it.from, it.to))) {
      const inset = Math.min((this.x(to) - this.x(from)) / 4, 12);
      const [x, end] = [Math.max(this.x(from) + inset, this.left), Math.min(this.x(to) - inset, this.right)];
      if (end <= x) continue;
      add(this.ground, "rect", { x, y: top, width: end - x, height: bottom - top, rx: 8, fill: this.color("paper") });
      if (step < 28 || end - x < 24) continue;
      for (const id of new Set(run.heartbeats.filter(([time]) => time > from && time < to).map(([, of]) => of))) {
        const d = `M${(x + end) / 2 - 6} ${lanes.get(id).y + 14}h0m6 0h0m6 0h0`;
        this.stroke(this.ground, d, "edge", { ...ROUND, "stroke-width": 2.5 });
      }
    }
  }

  drawMessages() {
    const { messages, lanes, stateAt, view, step } = this.layout;
    /** @type {(id: number, time: number) => number} */
    const rim = (id, time) => (id === 0 ? 1 : hasBar(stateAt(id, time).state) ? 10 : 4);
    for (const message of messages.filter((it) => this.shows(it.sent_ms, it.arrives_ms))) {
      const { id, from, to, answer, lost, sent_ms: sent, arrives_ms: arrives } = message;
      const down = Math.sign(lanes.get(to).y - lanes.get(from).y);
      // A lost message ends on the lane of a receiver that is down, and short of any other.
      const gap = lost ? Math.min(step / 4, 12) : 0;
      const short = lost && isOff(stateAt(to, arrives).state) ? 0 : rim(to, arrives) + gap;
      const [start, tip] = [lanes.get(from).y + down * rim(from, sent), lanes.get(to).y - down * short];
      /** @type {(time: number) => number} */
      const y = (time) => start + ((tip - start) * (time - sent)) / (arrives - sent || 1);
      const [begun, ended] = [Math.max(sent, view.from), Math.min(arrives, view.to)];
      const arrow = { x1: this.x(begun), y1: y(begun), x2: this.x(ended), y2: ended < arrives ? y(ended) : tip };
      const { x1, y1, x2, y2 } = arrow;
      const [key, angle] = [`message-${id}`, Math.atan2(y2 - y1, x2 - x1)];
      const color = key === this.selected ? "accent" : !answer ? "body" : isRejection(message) ? "lease" : "edge";
      const line = { x1, y1, x2: x2 - 5 * Math.cos(angle), y2: y2 - 5 * Math.sin(angle), stroke: this.color(color) };
      const item = this.item(key);
      this.room.arrows.push(arrow);
      add(item, "line", { ...line, ...(answer && { "stroke-dasharray": "4 3" }) });
      add(item, "line", { ...line, "stroke-width": 9, "stroke-opacity": 0 });
      if (ended < arrives) continue;
      const transform = `translate(${x2} ${y2}) rotate(${lost ? 0 : (angle * 180) / Math.PI})`;
      if (lost) {
        this.stroke(item, "M-3.5 -3.5l7 7m0 -7l-7 7", "bad", { transform, "stroke-width": 1.75, ...ROUND });
        this.room.arrows.push({ x1: x2 - 4, y1: y2 - 4, x2: x2 + 4, y2: y2 + 4 });
      } else {
        const d = isRejection(message) ? "M0 -4.5h-1.75v9H0z" : "M0 0L-7 -3v6z";
        add(item, "path", { d, transform, fill: line.stroke });
      }
    }
  }

  /** @type {(id: number) => (Stretch & { left: number, right: number })[]} */
  stretches(id) {
    return this.layout.lanes.get(id).stretches
      .filter((it) => it.state !== "removed" && it.to > it.from && this.shows(it.from, it.to))
      .map((it) => {
        const [left, right] = [this.inside(it.from), this.inside(it.to)];
        // The short end of a bar needs the place of the term pill for its role.
        const isStub = hasBar(it.state) && left === this.left && right - left < 64;
        return { ...it, left: isStub ? left - 24 : left, right };
      });
  }

  /** Draws a lane, and its name as of `time`. @type {(id: number, time: number) => void} */
  drawLane(id, time) {
    const { lanes, run, margin, step, stateAt } = this.layout;
    const { y } = lanes.get(id);
    if (id === 0) this.stroke(this.ground, `M${this.left - 8} ${y}H${this.right + 26}`, "link");
    for (const { left, right, state, term, cut } of this.stretches(id)) {
      const d = `M${left} ${y}H${right}`;
      if (isOff(state)) {
        this.stroke(this.ground, d, "edge", { "stroke-width": 1.25, "stroke-dasharray": "0.5 5", ...ROUND });
      } else if (hasBar(state)) {
        const look = { fill: this.color(state === "leader" ? "leader" : "panel"), stroke: this.color("leader") };
        // It keeps clear of the term pills at the edges.
        const [x, end] = [left === this.left ? left + 5 : left, Math.min(right, this.right - 5)];
        const shape = { x, y: y - 8.5, width: end - x, height: 17, rx: 4, "stroke-width": 1.75 };
        if (end > x) add(this.bars, "rect", { ...shape, ...look });
      } else {
        const own = /^(holding|leading)/.test(state) ? "term-0-fill" : "line";
        this.stroke(this.ground, d, isClient(id) ? own : termPill(term).pill, { "stroke-width": 8 });
      }
      if (!(cut && !isOff(state)) && !/\(paused\)|cut off/.test(state)) continue;
      const half = hasBar(state) ? 11.5 : 5;
      const edges = `M${left} ${y - half}H${right}M${left} ${y + half}H${right}`;
      this.stroke(this.ground, edges, "bad", { "stroke-dasharray": "3 3", "data-broken": String(id) });
    }
    if (isClient(id)) {
      const name = { ...STRONG, size: 13, from: margin, to: this.left - 4, isOpaque: true };
      [10, 8, 6, 4].some((letters) => this.label(clip(nameOf(run, id), letters), 0, y, name));
      return;
    }
    const { state } = stateAt(id, time);
    const look = /down|stopped|paused/.test(state) ? { stroke: this.color("bad"), "stroke-dasharray": "3 2.4" }
      : { stroke: this.color(state === "leader" ? "leader" : "edge") };
    const [fill, color] = state === "leader" ? ["leader", "leader-ink"] : ["panel", "ink"];
    const disc = { cx: margin + 12, cy: y, r: Math.min(step / 2 - 1, 12), "stroke-width": 1.25 };
    add(this.labels, "circle", { ...disc, ...look, fill: this.color(fill) });
    this.write(String(id), disc.cx, y, { ...STRONG, color });
  }

  /** Names a lane's terms at both edges, and its states where they are. @type {(id: number) => void} */
  labelLane(id) {
    const [{ y }, stretches] = [this.layout.lanes.get(id), this.stretches(id)];
    const terms = new Set(["0"]);
    for (const { state, term, left, right } of isClient(id) ? [] : stretches) {
      if (isOff(state)) continue;
      const pill = { ...termPill(term), isOpaque: true };
      const before = { ...pill, from: this.layout.margin + 26, to: left + 2 };
      if (left === this.left && this.label(`t${term}`, left, y, before)) terms.add(term);
      const after = { ...pill, from: right - 8, to: Infinity };
      if (right === this.right && this.label(`t${term}`, right + 11, y, after)) terms.add(term);
    }
    for (const { state, term, cut, left, right } of stretches) {
      const span = { from: left + (left === this.left ? 9 : 4), to: Math.min(right - 4, this.right - 9) };
      const x = Math.min((left + right) / 2, left + 52);
      if (hasBar(state)) {
        const type = state === "leader" ? { color: "leader-ink" } : {};
        const texts = terms.has(term) ? [state] : [`${state} t${term}`, state, `t${term}`];
        texts.some((text) => this.label(text, x, y, { ...STRONG, ...type, ...span, isOpaque: true }));
      } else if (state === "down" ? left === this.left : isClient(id) || isOff(state) || state === "learner") {
        this.label(state === "down" ? "crashed" : state, left, y, { ...span, pill: "sunken", color: "body" });
      }
      if (!isClient(id) && !hasBar(state) && !isOff(state) && !terms.has(term)) {
        this.label(`t${term}`, left, y, { ...span, ...termPill(term), isOpaque: true });
      }
      if (!cut || isOff(state)) continue;
      const warning = { ...span, pill: "bad-wash", color: "bad", weight: 600 };
      [`cannot reach ${cut}`, "partitioned"].some((text) => this.label(text, left, y, warning));
    }
  }

  /** Its line is interrupted by the labels that it would cross. @type {(time: number) => void} */
  drawCursor(time) {
    const [x, { top, axis }] = [this.x(time), this.layout];
    const crossed = this.room.boxes.filter((it) => it.top >= top && it.left < x + 2 && it.right > x - 2);
    const gaps = crossed.sort((a, b) => a.top - b.top).map((it) => `V${it.top}M${x} ${it.bottom}`);
    this.stroke(this.bars, `M${x} ${top}${gaps.join("")}V${axis + 5}`, "accent", { "stroke-width": 1.5 });
    const stamp = { pill: "accent", color: "accent-ink", weight: 600, round: 6 };
    this.label(seconds(time), x, axis + 14, { ...stamp, from: 0, to: Infinity });
  }

  drawPhases() {
    const { phases, phaseRow } = this.layout;
    for (const { name, from, to } of phases.filter((it) => this.shows(it.from, it.to))) {
      const [left, right] = [this.inside(from) + 3, this.inside(to) - 3];
      const type = { ...STRONG, size: 13, from: left - 12, to: right + 12 };
      if (!this.label(name, (left + right) / 2, phaseRow && phaseRow - 4, type)) continue;
      // A bracket stays open where its phase continues.
      const [start, end] = [from, to].map((time) => (this.shows(time) ? 5 : 0));
      this.stroke(this.ground, `M${left} ${phaseRow + 9 + start}v${-start}H${right}v${end}`, "link");
    }
  }

  drawOperations() {
    const { run, operations, lanes } = this.layout;
    const named = culprits(run);
    const inRange = new Set(operations.map((it) => it.at));
    const order = operations.length > 1 ? (run.verdict.order?.filter((at) => inRange.has(at)) ?? []) : [];
    const shown = operations.filter((it) => this.shows(it.begun_ms, it.ended_ms ?? Infinity));
    // The operations of the verdict get their labels first.
    for (const it of shown.toSorted((a, b) => named.indexOf(b.at) - named.indexOf(a.at))) {
      const earlier = shown.filter((other) =>
        other.at < it.at && other.client === it.client && (other.ended_ms ?? Infinity) > it.begun_ms);
      const [left, right] = [it.begun_ms, it.ended_ms ?? Infinity].map(this.inside);
      const { y } = lanes.get(it.client);
      const color = named.at(-1) === it.at ? "bad" : named.includes(it.at) ? "accent" : "ink";
      const [item, d] = [this.item(it.key), `M${left} ${y + (earlier.length % 3) * 4}H${Math.max(right, left + 3)}`];
      const line = { "stroke-width": it.key === this.selected ? 5 : 3, ...ROUND };
      const dashes = it.revision === "0" && { "stroke-dasharray": "1 6" };
      this.stroke(item, d, color === "ink" ? "edge" : color, { ...line, ...dashes });
      this.stroke(item, d, color, { "stroke-width": 12, "stroke-opacity": 0 });
      const number = order.includes(it.at) ? `${order.indexOf(it.at) + 1}. ` : "";
      const mark = { bad: "✗ ", accent: "evidence: " }[color] ?? number;
      const [type, row] = [{ color, weight: 500, isMono: true }, y - (it.client ? 17 : 12)];
      const [request, result] = [mark + clip(it.label, 36), outcome(it)];
      /** @type {(text: string) => number | undefined} */
      const atStart = (text) => {
        const width = this.measure(text, type);
        const reach = named.includes(it.at) ? Math.max(right, left + width) : left + width + 12;
        const bounds = { from: Math.max(left - width, this.left - 2), to: Math.min(reach, this.right + 20) };
        return this.label(text, left + width / 2 - 2, row, { ...type, ...bounds });
      };
      if (this.measure(`${request}  ${result}`, type) < right - left && atStart(request)) {
        if (this.shows(it.ended_ms ?? Infinity)) this.labelAt(result, right, row, type);
      } else {
        const short = mark + clip(it.label, 12);
        const texts = [`${request} → ${result}`, `${short} → ${result}`, short, mark.replace(/:? $/, "")];
        texts.filter(Boolean).some(atStart);
      }
    }
  }

  /** A fault that stops a node is a badge on its lane. Any other action is a line across the nodes. */
  drawFaults() {
    const { run, faults, lanes, noteRow, nodesTop, bottom } = this.layout;
    const badges = new Set();
    for (const { key, time_ms: time, text } of faults.filter((it) => this.shows(it.time_ms))) {
      const [x, item] = [this.x(time), this.item(key)];
      const stop = run.states.find((it) =>
        coincide(it.time_ms, time) && it.state === "down" && lanes.has(it.id) && !badges.has(it));
      if (stop) {
        const { y } = lanes.get(stop.id);
        badges.add(stop);
        add(item, "circle", { cx: x, cy: y, r: 12, fill: this.color("panel"), "fill-opacity": 0 });
        const look = { fill: this.color("bad"), stroke: this.color("panel"), "stroke-width": 2 };
        add(this.labels, "circle", { cx: x, cy: y, r: 9, ...look });
        this.stroke(this.labels, `M${x - 3} ${y - 3}l6 6m0 -6l-6 6`, "panel", { "stroke-width": 1.7, ...ROUND });
        this.room.boxes.push({ left: x - 6, right: x + 6, top: y - 9, bottom: y + 9 });
        continue;
      }
      const at = run.cuts.findIndex((it) => coincide(it.time_ms, time));
      const cuts = at < 0 ? 0 : run.cuts[at].links.length - (run.cuts[at - 1]?.links.length ?? 0);
      const color = cuts > 0 ? "bad" : "soft";
      const d = `M${x} ${noteRow ? noteRow + 9 : nodesTop}V${bottom}`;
      this.stroke(item, d, color, { "stroke-dasharray": "2 3" });
      this.stroke(item, d, color, { "stroke-width": 8, "stroke-opacity": 0 });
      const sentence = text.split(/[.:](?: |$)/)[0];
      const texts = cuts ? [cuts > 0 ? "Partition" : "Heal"] : [clip(sentence, 36), clip(sentence, 22)];
      texts.some((it) => this.labelAt(it, x, noteRow, { color, weight: cuts ? 600 : 400 }));
    }
  }

  /** Milestones share a row above the nodes, because arrows fill the space between their lanes. */
  drawMilestones() {
    const { milestones, lanes, noteRow, stateAt } = this.layout;
    for (const { node, time, text, isCommit } of milestones.filter((it) => this.shows(it.time))) {
      const [x, { y }] = [this.x(time), lanes.get(node)];
      // The response to the client leaves to the right of a commit.
      if (this.labelAt(text, x, noteRow, isCommit ? { to: x + 4 } : {})) {
        this.stroke(this.ground, `M${x} ${noteRow + 9}V${y}`, "link");
      }
      if (!isCommit) continue;
      const [type, bar] = [{ ...STRONG, color: "leader-ink" }, stateAt(node, time)];
      const width = this.measure("commit", type) + 18;
      const [start, end] = [bar.from, bar.to].map(this.inside);
      const bounds = { left: Math.max(x - width, start + 9), right: Math.min(x + 8, end - 10) };
      const left = this.room.take(x + 6 - width, width, { ...bounds, top: y - 7, bottom: y + 7 }, true);
      if (left === undefined) continue;
      this.write("commit", left + width / 2 - 9, y, type);
      this.stroke(this.labels, `M${left + width - 11} ${y}l3 3 6 -6`, "leader-ink", { "stroke-width": 1.8, ...ROUND });
    }
  }

  /**
   * Writes a name above a detail, close to `x`.
   * @type {(name: string, detail: string, x: number, type?: Type) => boolean}
   */
  caption(name, detail, x, type = {}) {
    const { captionRow, detailRow } = this.layout;
    const width = Math.max(this.measure(name, type), detailRow ? this.measure(detail) : 0);
    const reach = width / 2 + 28;
    const bounds = { left: Math.max(x - reach, 2), right: Math.min(x + reach, this.width - 2) };
    const rows = { top: captionRow - 7, bottom: (detailRow ?? captionRow) + 7 };
    const left = this.room.take(x - width / 2, width, { ...bounds, ...rows });
    if (left === undefined) return false;
    this.write(name, left + width / 2, captionRow, type);
    if (detailRow && detail) this.write(detail, left + width / 2, detailRow);
    return true;
  }

  drawCaptions() {
    const { run, rounds, repeats, folds, detailRow } = this.layout;
    /** @type {Round[][]} */
    const groups = [];
    for (const round of rounds) {
      const group = groups.findLast(([it]) => it.kind === round.kind);
      if (group && this.x(round.from) - this.x(group[0].from) < CAPTION) group.push(round);
      else groups.push([round]);
    }
    /** @type {(kind: string) => void} */
    const captionAll = (kind) => {
      for (const group of groups.filter(([it]) => it.kind === kind)) {
        const x = (this.x(group[0].arrives) + this.x(group.at(-1).arrives)) / 2 - (kind === "propose" ? 44 : 6);
        if (x < this.left || x > this.right) continue;
        [summary(run, group), ""].some((detail) => this.caption(group[0].name, detail, x, STRONG));
      }
    };
    MAIN_ROUNDS.forEach(captionAll);
    for (const { from, to } of folds.filter((it) => this.shows(it.from) && this.inside(it.to) - this.x(it.from) > 36)) {
      const idle = to - from < 950 ? `${Math.round(to - from)} ms` : `${((to - from) / 1000).toFixed(1)} s`;
      const x = (this.inside(from) + this.inside(to)) / 2;
      const names = new Set(repeats.filter((it) => it.from > from && it.from < to).map((it) => it.name));
      const name = ["RequestVote", "PreVote"].find((it) => names.has(it));
      if (name && detailRow && this.caption(`${name}s`, `for ${idle}`, x)) continue;
      this.caption(detailRow ? idle : `+${idle}`, name ? "of retries" : "skipped", x);
    }
    new Set(rounds.map((it) => it.kind).filter((it) => !MAIN_ROUNDS.includes(it))).forEach(captionAll);
  }

  drawAxis() {
    const { axis, faults, folds, rounds, view } = this.layout;
    this.stroke(this.bars, `M${this.left - 26} ${axis}H${this.right + 26}`, "link");
    const times = [
      ...faults.map((it) => it.time_ms), ...folds.map((it) => it.to), ...rounds.map((it) => it.from),
      ...folds.map((it) => it.from), view.from, view.to,
    ].filter((it) => this.shows(it));
    /** @type {{ time: number, x: number }[]} */
    const ticks = [];
    // Every label has room for the unit, because the leftmost one is not known yet.
    for (const time of times) {
      const [x, width] = [this.x(time), this.measure(seconds(time))];
      const bounds = { left: x - width / 2, right: x + width / 2 + 1, top: axis + 7, bottom: axis + 21 };
      if (this.room.take(bounds.left, width, bounds) !== undefined) ticks.push({ time, x });
    }
    for (const [at, { time, x }] of ticks.sort((a, b) => a.x - b.x).entries()) {
      this.stroke(this.bars, `M${x} ${axis}v4`, "link");
      this.write(at ? seconds(time).slice(0, -2) : seconds(time), x, axis + 14);
    }
  }

  /** Highlights a range. @type {(from: number, to: number) => SVGElement} */
  mark(from, to) {
    const area = { x: this.x(from), width: this.x(to) - this.x(from), height: this.layout.axis };
    return add(this.labels, "rect", { ...area, fill: this.color("accent"), "fill-opacity": 0.12 });
  }

  /** Turns the drawing into a file, with paragraphs below it. @type {(notes: string[]) => string} */
  toFile(notes) {
    const { width, layout } = this;
    const lines = notes.flatMap((note) => note.match(/.{1,110}(\s|$)/gs) ?? []).map((it) => it.trim());
    const height = layout.height + (lines.length + 1) * LINE;
    for (const [at, line] of lines.entries()) {
      this.write(line, layout.margin + this.measure(line) / 2, layout.height + (at + 0.5) * LINE, { color: "body" });
    }
    for (const [name, value] of Object.entries({ width, height, viewBox: `0 0 ${width} ${height}` })) {
      this.svg.setAttribute(name, String(value));
    }
    this.svg.prepend(add(null, "rect", { width, height, fill: this.color("panel") }));
    return new XMLSerializer().serializeToString(this.svg);
  }
}
