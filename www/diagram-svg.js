// Draws a stretch of a run as a space-time diagram. The SVG has no classes and no outside styles,
// so that a saved copy looks the same in slides.

import { Room } from "./diagram-room.js";
import { stretchesOf } from "./diagram-stretches.js";

/**
 * @typedef {{ from: number, to: number, width: number, height: number, zoom: number }} View
 * @typedef {{ key: string, time: number, text: string, element: SVGElement }} Item
 * @typedef {(name: string) => string} Palette
 */

/** The width of the lines' names, the width of a letter, and the height of a row of text. */
export const [NAMES, LETTER, ROW] = [62, 6.4, 15];
/** The distance at which the state of a line is written again. */
const REPEAT = 400;
const FIRST_CLIENT = 11;
/** The variable of base.css for each kind of message. @type {Record<string, string>} */
const COLORS = {
  append: "accent", heartbeat: "accent", vote: "watch", pre_vote: "watch", snapshot: "lease",
  transfer_leader: "watch", propose: "body", read_index: "body",
};

/** @type {(parent: Element | null, name: string, values?: object, text?: string) => SVGElement} */
function add(parent, name, values = {}, text = "") {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(values)) {
    element.setAttribute(key, typeof value === "number" ? value.toFixed(2) : value);
  }
  // XML cannot contain control characters, which keys may have.
  element.textContent = text.replace(/[\p{Cc}\uFFFE\uFFFF]/gu, "·");
  parent?.append(element);
  return element;
}

/** @type {(millis: number) => string} */
export const seconds = (millis) => `${(millis / 1000).toFixed(3)} s`;

/** @type {(id: number) => boolean} */
const isClient = (id) => id === 0 || id >= FIRST_CLIENT;

/** @type {(run: Run, id: number) => string} */
export const nameOf = (run, id) =>
  run.clients.find((it) => it.id === id)?.name ??
  (id === 0 ? "you" : `${isClient(id) ? "client" : "node"} ${id}`);

/** @type {(text: string, letters: number) => string} */
const clip = (text, letters) =>
  text.length > letters ? `${[...text].slice(0, letters - 1).join("")}…` : text;

/** @type {(operation: RunOperation) => string} */
export function describe({ label, result, revision, writes }) {
  const failed = writes ? "outcome unknown" : "no result";
  return `${clip(label, 36)} → ${revision === "0" ? (result ? failed : "…") : clip(result, 24)}`;
}

/**
 * The operations that contradict each other. The last one is wrong, and the others are evidence.
 * @type {(run: Run) => number[]}
 */
export function culprits({ verdict }) {
  const { earlier, link, later } = verdict.missed ?? verdict.reused ?? verdict.unwritten ?? {};
  return [earlier, link, later].filter(Number.isInteger);
}

/** @type {(value: number, from: number[], to: number[]) => number} */
function interpolate(value, from, to) {
  const next = from.findIndex((it) => it > value);
  if (next <= 0) return to.at(next);
  const part = (value - from[next - 1]) / (from[next] - from[next - 1]);
  return to[next - 1] + part * (to[next] - to[next - 1]);
}

/**
 * Omits a lost message if the one before it on its way was the same. Attempts to reach a node that
 * is down would otherwise push everything else out of view.
 * @type {(messages: RunMessage[]) => RunMessage[]}
 */
function withoutRepeats(messages) {
  const latest = new Map();
  return messages.filter(({ from, to, kind, lost, fields }) => {
    const [way, content] = [`${from} ${to} ${kind}`, `${lost} ${fields}`];
    const isRepeat = lost && latest.get(way) === content;
    latest.set(way, content);
    return !isRepeat;
  });
}

export class Drawing {
  /** What can be selected, in the order of time. @type {Item[]} */
  items = [];
  room = new Room();
  /** The height of each line. @type {Map<number, number>} */
  lines = new Map();

  /** @param {Run} run @param {View} view @param {Palette} color */
  constructor(run, view, color) {
    this.run = run;
    this.view = view;
    this.color = color;
    this.faults = run.faults.filter((it) => this.overlaps(it.time_ms, it.time_ms));
    this.messages = withoutRepeats(run.messages.filter((it) => this.overlaps(it.sent_ms, it.arrives_ms)));
    this.operations = [...run.operations.entries()]
      .filter(([, it]) => this.overlaps(it.begun_ms, it.ended_ms ?? Infinity));
    this.scale();
    this.arrange();
    this.svg = this.frame(this.width);
    this.layer = add(this.svg, "g");
    this.labels = add(this.svg, "g", { "pointer-events": "none" });
    this.names = this.frame(NAMES);
    for (const message of this.messages) this.room.addArrow(this.arrowOf(message));
    this.drawAxis();
    for (const [id, y] of this.lines) this.drawLine(id, y);
    this.drawOperations();
    this.drawFaults();
    for (const message of this.messages) this.drawMessage(message);
    this.items.sort((one, other) => one.time - other.time);
  }

  /** @type {(from: number, to: number) => boolean} */
  overlaps = (from, to) => to >= this.view.from && from <= this.view.to;
  /** @type {(time: number) => number} */
  x = (time) => interpolate(time, this.times, this.places);
  /** @type {(x: number) => number} */
  time = (x) => interpolate(x, this.places, this.times);

  /** Places the times. An election takes 1 % of the wait before it, so pauses are shortened. */
  scale() {
    const { from, to, width, zoom } = this.view;
    const flights = this.messages.map((it) => it.arrives_ms - it.sent_ms).sort((a, b) => a - b);
    const hop = Math.max(flights[flights.length >> 1] ?? 10, 0.1);
    const events = [
      ...this.messages.flatMap((it) => [it.sent_ms, it.arrives_ms]),
      ...this.operations.flatMap(([, it]) => [it.begun_ms, it.ended_ms]),
      ...[...this.faults, ...this.run.states].map((it) => it.time_ms),
    ].filter((it) => it > from && it < to);
    this.times = [...new Set([from, ...events, Math.max(to, from + 1)])].sort((a, b) => a - b);
    this.pause = 2 * hop;
    const gaps = this.times.map((it, at) => at && Math.min(it - this.times[at - 1], this.pause));
    const fitting = (width - NAMES - 24) / gaps.reduce((sum, gap) => sum + gap);
    const perMs = Math.max(fitting, Math.max(fitting, 16 / hop) * zoom);
    let x = NAMES + 8;
    this.places = gaps.map((gap) => {
      x += gap * perMs;
      return x;
    });
    this.width = Math.floor(x + 16);
  }

  /** Places the lines, with the clients at the top. */
  arrange() {
    const { states } = this.run;
    const latest = new Map(states.map((it) => [it.id, it]));
    const present = [...latest.values()]
      .filter((it) => it.state !== "removed" || it.time_ms > this.view.from);
    const ids = [...new Set([
      ...present.map((it) => it.id),
      ...this.messages.flatMap((it) => [it.from, it.to]),
      ...this.operations.map(([, it]) => it.client),
    ])].sort((a, b) => Number(isClient(b)) - Number(isClient(a)) || a - b);
    const top = isClient(ids[0]) ? 3.6 * ROW : 2.6 * ROW;
    const room = (this.view.height - top - 26) / Math.max(ids.length - 1, 1);
    const step = Math.min(Math.max(room, 19), 110);
    this.step = step;
    for (const [at, id] of ids.entries()) this.lines.set(id, top + at * step);
    this.height = Math.floor(top + Math.max(ids.length - 1, 0) * step + 26);
  }

  /** @type {(width: number) => SVGElement} */
  frame(width) {
    const { height } = this;
    const font = { "font-family": "Helvetica, Arial, sans-serif", "font-size": "12" };
    const svg = add(null, "svg", { width, height, viewBox: `0 0 ${width} ${height}`, ...font });
    add(svg, "rect", { width, height, fill: this.color("panel") });
    return svg;
  }

  /**
   * Writes a text at the first place where it covers no other text and no arrow, or returns false.
   * It may move right until it begins at `last`.
   * @type {(text: string, x: number, heights: number[],
   *   options?: { color?: string, isBare?: boolean, last?: number }) => boolean}
   */
  write(text, x, heights, { color = "ink", isBare = false, last = x } = {}) {
    const width = text.length * LETTER;
    /** @type {(left: number) => number} */
    const inside = (left) => Math.max(NAMES, Math.min(left, this.width - width));
    const place = this.room.take({ first: inside(x), last: inside(last), heights, width });
    if (place === undefined) return false;
    const { left, y } = place;
    const halo = { stroke: this.color("panel"), "stroke-width": 3, "stroke-linejoin": "round" };
    const outline = isBare ? {} : { ...halo, "paint-order": "stroke" };
    add(this.labels, "text", { x: left, y, fill: this.color(color), ...outline }, text);
    return true;
  }

  /** @type {(key: string, time: number, text: string) => SVGElement} */
  item(key, time, text) {
    const element = add(this.layer, "g", { "data-item": key });
    add(element, "title", {}, text);
    this.items.push({ key, time, text, element });
    return element;
  }

  drawAxis() {
    for (const [at, time] of this.times.entries()) {
      const [x, before] = [this.places[at], this.places[at - 1]];
      if (time - this.times[at - 1] > this.pause) {
        const area = { x: before + 2, width: Math.max(x - before - 4, 1), height: this.height - ROW };
        add(this.layer, "rect", { ...area, fill: this.color("sunken") });
      }
      const text = `|${seconds(time)}    `;
      if (x + text.length * LETTER >= this.width) continue;
      this.write(text, x, [this.height - 3], { color: "soft" });
    }
  }

  /** A node with its terms and its heartbeats, or a client. @type {(id: number, y: number) => void} */
  drawLine(id, y) {
    const name = clip(nameOf(this.run, id), 8);
    add(this.names, "text", { x: 6, y: y + 4, fill: this.color("ink"), "font-weight": "bold" }, name);
    add(this.layer, "path", { d: `M${NAMES} ${y}H${this.width}`, stroke: this.color("line") });
    for (const { from, to, state, term, cut } of stretchesOf(this.run, id)) {
      const [x, width] = [this.x(from), this.x(to) - this.x(from)];
      if (width <= 0 || state === "removed") continue;
      const isOff = ["down", "stopped", "paused", "starting"].includes(state);
      const isFirst = /^(leader|holding|leading)/.test(state);
      const tint = this.color(isOff ? "soft" : isClient(id) ? "lease" : `term-${Number(term) % 4}`);
      const isBroken = Boolean(cut) || /down|paused|cut off/.test(state);
      const stroke = isBroken ? this.color("bad") : tint;
      const border = { stroke, "stroke-dasharray": isOff ? "2 3" : "none" };
      const fill = { fill: tint, "fill-opacity": isOff ? 0 : isFirst ? 0.5 : 0.16 };
      add(this.layer, "rect", { x, y: y - 7, width, height: 14, ...fill, ...border });
      if (isBroken) {
        const d = `M${x} ${y + 7}${"l7 -14m0 14".repeat(Math.floor(width / 7))}`;
        add(this.layer, "path", { d, stroke, "stroke-opacity": 0.3, "data-broken": String(id) });
      }
      const own = isOff || isClient(id) ? [state] : [`${state}, term ${term}`, `t${term}`];
      const texts = cut && !isOff ? [`${cut}: ${own[0]}`, cut] : own;
      // It is repeated, because only a part of a long diagram is visible.
      for (let left = x + 3; left < x + width; left += REPEAT) {
        (left === x + 3 ? texts : texts.slice(0, 1)).some((text) => {
          const last = Math.min(left + REPEAT, x + width) - text.length * LETTER - 1;
          return last >= left && this.write(text, left, [y + 4], { isBare: true, last });
        });
      }
    }
    const beats = this.run.heartbeats.filter(([time, of]) => of === id && this.overlaps(time, time));
    const places = new Set(beats.map(([time]) => Math.round(this.x(time) / 3) * 3));
    const d = [...places].map((x) => `M${x} ${y + 7}v4`).join("");
    add(this.layer, "path", { d, stroke: this.color("edge") });
  }

  drawFaults() {
    for (const [at, { time_ms: time, text }] of this.faults.entries()) {
      const line = { d: `M${this.x(time)} 2V${this.height - ROW}`, stroke: this.color("bad") };
      const item = this.item(`fault-${at}`, time, text);
      add(item, "path", { ...line, "stroke-dasharray": "4 3" });
      add(item, "path", { ...line, "stroke-width": 8, "stroke-opacity": 0 });
      this.write(clip(text, 44), this.x(time) + 3, [12, 25], { color: "bad" });
    }
  }

  drawOperations() {
    const named = culprits(this.run);
    const order = this.run.verdict.order?.filter((at) => this.operations.some(([it]) => it === at));
    // The operations of the verdict get the first places for their labels.
    for (const [at, it] of this.operations.toSorted(([a], [b]) => named.indexOf(b) - named.indexOf(a))) {
      const open = this.operations.filter(([before, other]) =>
        before < at && other.client === it.client && (other.ended_ms ?? Infinity) > it.begun_ms);
      const [x, y] = [this.x(it.begun_ms), this.lines.get(it.client)];
      const width = Math.max(this.x(it.ended_ms ?? Infinity) - x, 3);
      const color = named.at(-1) === at ? "bad" : order || named.includes(at) ? "accent" : "soft";
      const result = it.revision === "0" ? (it.result ?? "no answer yet") : `revision ${it.revision}`;
      const text = `${nameOf(this.run, it.client)} at node ${it.node}: ${describe(it)} (${result}).`;
      add(this.item(`operation-${at}`, it.ended_ms ?? it.begun_ms, text), "rect", {
        x, y: y - (it.client ? 13 : 8) + (open.length % 3) * 8, width, height: 7, rx: 2,
        stroke: this.color(color), fill: this.color(it.revision === "0" ? "panel" : color),
      });
      let mark = order?.includes(at) ? `${order.indexOf(at) + 1}. ` : "";
      if (named.includes(at)) mark = color === "bad" ? "✗ " : "evidence: ";
      const heights = [y - 15, y + 13, y - 28];
      // The label may move as long as it stays beside its bar; then only its mark is tried.
      [mark + describe(it), mark.replace(/:? $/, "")].filter(Boolean).some((label) =>
        this.write(label, x, heights, { color, last: x + width }) ||
        this.write(label, x - label.length * LETTER - 4, heights, { color, last: x }));
    }
  }

  /**
   * The visible part of a message's way. A lost one ends in the gap before its receiver, after it
   * has passed all other lines.
   * @type {(message: RunMessage) => import("./diagram-room.js").Arrow & { last: number }}
   */
  arrowOf({ from, to, sent_ms, arrives_ms, lost }) {
    const [start, end] = [this.lines.get(from), this.lines.get(to)];
    const rim = Math.sign(end - start) * 7;
    const tip = end - (lost ? (Math.sign(rim) * this.step) / 2 : rim);
    const last = lost ? (sent_ms + arrives_ms) / 2 : arrives_ms;
    const begun = Math.max(sent_ms, this.view.from);
    const ended = Math.min(last, this.view.to);
    /** @type {(time: number) => number} */
    const y = (time) => start + rim + (tip - start - rim) * (time - sent_ms) / (last - sent_ms || 1);
    return { x1: this.x(begun), y1: y(begun), x2: this.x(ended), y2: ended < last ? y(ended) : tip, last };
  }

  /** @type {(message: RunMessage) => void} */
  drawMessage(message) {
    const { id, from, to, kind, answer, sent_ms, lost, name, fields, text } = message;
    const { x1, y1, x2, y2, last } = this.arrowOf(message);
    const start = this.lines.get(from);
    const rim = Math.sign(this.lines.get(to) - start) * 7;
    const way = `${name} from ${nameOf(this.run, from)} to ${nameOf(this.run, to)}`;
    const content = fields.map((field) => field.join(" ")).join(", ");
    const about = `${way}: ${content}. ${text ?? ""}${lost ? " The message is lost." : ""}`;
    const item = this.item(`message-${id}`, (sent_ms + Math.min(last, this.view.to)) / 2, about);
    const color = COLORS[kind] ?? "edge";
    const line = { x1, y1, x2, y2, stroke: this.color(color) };
    add(item, "line", { ...line, "stroke-dasharray": answer ? "4 2" : "none" });
    add(item, "line", { ...line, "stroke-width": 9, "stroke-opacity": 0 });
    const angle = (Math.atan2(y2 - y1, x2 - x1) * 180) / Math.PI;
    if (last <= this.view.to) {
      add(item, "path", {
        d: lost ? "M-3 -3L3 3M-3 3L3 -3" : "M0 0L-5 -2V2Z", fill: line.stroke,
        stroke: this.color(lost ? "bad" : color), transform: `translate(${x2} ${y2}) rotate(${angle})`,
      });
    }
    const isNo = fields.some((it) => /^(voteGranted|success),false$/.test(`${it}`));
    const label = isNo ? "no" : answer || kind === "client" ? "" : name;
    // A broadcast has one label.
    if (label && this.named !== `${from} ${sent_ms} ${label}`) {
      const heights = [start + 4 + 2 * rim, start + 4 - 2 * rim];
      const look = { color: isNo ? "bad" : "soft" };
      const before = x1 - label.length * LETTER - 4;
      [x1 + 3, before, x1 + 12].some((x) => this.write(label, x, heights, look));
      this.named = `${from} ${sent_ms} ${label}`;
    }
  }

  /** Makes the diagram the content of `area`, enlarged by `size`. @type {(area: Element, size: number) => void} */
  showIn(area, size) {
    for (const part of [this.names, this.svg]) {
      part.style.cssText = `height:${this.height * size}px;width:${Number(part.getAttribute("width")) * size}px`;
      part.ariaHidden = "true";
    }
    area.replaceChildren(this.svg, this.names);
  }

  /** Marks a stretch, or a moment. @type {(from: number, to: number) => SVGElement} */
  mark(from, to) {
    const area = { x: this.x(from), width: this.x(to) - this.x(from) || 0.5, height: this.height };
    const [fill, stroke] = [this.color("accent"), this.color("accent")];
    return add(this.labels, "rect", { ...area, fill, stroke, "fill-opacity": 0.12 });
  }

  /** The whole diagram as a file, with sentences below it. @type {(notes: string[]) => string} */
  toFile(notes) {
    const row = new RegExp(`.{1,${Math.floor(this.width / LETTER)}}(\\s|$)`, "gs");
    const [rows, bottom] = [notes.flatMap((note) => note.match(row) ?? []), this.height];
    this.height += (rows.length + 1) * ROW;
    const file = this.frame(this.width);
    file.append(this.layer, this.labels, ...this.names.children);
    for (const [at, text] of rows.entries()) {
      add(file, "text", { x: 6, y: bottom + (at + 1.4) * ROW, fill: this.color("ink") }, text);
    }
    return new XMLSerializer().serializeToString(file);
  }
}
