// Lays out a range of a run for the space-time diagram: an x for each time, and a y for each lane
// and each row of labels. Scrolling does not change a layout.

import {
  coincide, describe, futileStates, isClient, milestonesOf, nameOf, phasesOf, repeatsOf, roundsOf, stretchesOf,
  withoutRetries,
} from "./diagram-run.js";

/**
 * @typedef {{ from: number, to: number, width: number, height: number, zoom: number }} View
 * @typedef {{ key: string, time: number, text: string }} Item
 * @typedef {{ y: number, stretches: import("./diagram-run.js").Stretch[] }} Lane
 */

/** The widths of a typical message's flight, in which a round's caption fits, and of skipped time. */
const [HOP, FOLD] = [45, 64];
/** The space before the first and after the last time. */
const INSET = 10;
/** Idle time is skipped if it lasts longer than this number of flights. */
const IDLE_HOPS = 3;
/** The sum of the space between rows, if the view is high enough. */
const PADDING = 64;

/** @type {(value: number, from: number[], to: number[]) => number} */
function interpolate(value, from, to) {
  const next = from.findIndex((it) => it > value);
  if (next <= 0) return to.at(next);
  const part = (value - from[next - 1]) / (from[next] - from[next - 1]);
  return to[next - 1] + part * (to[next] - to[next - 1]);
}

export class Layout {
  /** By the id of a node or client, from top to bottom. @type {Map<number, Lane>} */
  lanes = new Map();
  /** The skipped periods. @type {{ from: number, to: number }[]} */
  folds = [];

  /** @param {Run} run @param {View} view */
  constructor(run, view) {
    /** @type {(from: number, to?: number) => boolean} */
    const overlaps = (from, to = from) => to >= view.from && from <= view.to;
    this.run = run;
    this.view = view;
    this.margin = view.width < 600 ? 8 : 20;
    // Names and term pills stand left of the plot, and term pills right of it.
    this.left = this.margin + 64;
    this.right = view.width - this.margin - 26;
    this.faults = run.faults.map((it, at) => ({ ...it, key: `fault-${at}` })).filter((it) => overlaps(it.time_ms));
    const messages = run.messages.filter((it) => overlaps(it.sent_ms, it.arrives_ms));
    /** The rounds that are folded like idle time. */
    this.repeats = repeatsOf(run, roundsOf(run, new Set(messages)));
    const folded = new Set(this.repeats.flatMap((it) => [...it.requests, ...it.replies]));
    this.messages = withoutRetries(messages).filter((it) => !folded.has(it));
    this.operations = run.operations.map((it, at) => ({ ...it, at, key: `operation-${at}` }))
      .filter((it) => overlaps(it.begun_ms, it.ended_ms ?? Infinity));
    this.rounds = roundsOf(run, new Set(this.messages));
    this.foldedStates = futileStates(run, this.rounds);
    this.phases = phasesOf(this.rounds);
    this.milestones = this.rounds.flatMap((it) => milestonesOf(run, it)).filter((it) => overlaps(it.time));
    this.items = new Map(this.selectable().sort((a, b) => a.time - b.time).map((it) => [it.key, it]));
    this.placeTimes();
    this.placeLanes();
  }

  /** @type {(time: number) => number} */
  x = (time) => interpolate(time, this.times, this.places);
  /** @type {(x: number) => number} */
  time = (x) => interpolate(x, this.places, this.times);
  /** @type {(id: number, time: number) => import("./diagram-run.js").Stretch} */
  stateAt = (id, time) => this.lanes.get(id).stretches.findLast((it) => it.from < time || coincide(it.from, time));

  /** @returns {Item[]} */
  selectable() {
    const { run, view } = this;
    const messages = this.messages.map(({ id, from, to, name, fields, text, lost, sent_ms, arrives_ms }) => ({
      key: `message-${id}`,
      time: (Math.max(sent_ms, view.from) + Math.min(arrives_ms, view.to)) / 2,
      text: `${name} from ${nameOf(run, from)} to ${nameOf(run, to)}: ` +
        `${fields.map((it) => it.join(" ")).join(", ")}. ${text ?? ""}${lost ? " The message is lost." : ""}`,
    }));
    const operations = this.operations.map((it) => {
      const result = it.revision === "0" ? (it.result ?? "no response yet") : `revision ${it.revision}`;
      const text = `${nameOf(run, it.client)} at node ${it.node}: ${describe(it)} (${result}).`;
      return { key: it.key, time: it.ended_ms ?? it.begun_ms, text };
    });
    return [...messages, ...operations, ...this.faults.map(({ key, time_ms, text }) => ({ key, time: time_ms, text }))];
  }

  /** An election takes 1 % of the wait before it, so idle time is folded. The plot is always filled. */
  placeTimes() {
    const { from, to, zoom } = this.view;
    const flights = this.messages.map((it) => it.arrives_ms - it.sent_ms).sort((a, b) => a - b);
    const hop = Math.max(flights[flights.length >> 1] ?? 10, 0.1);
    const states = this.run.states.filter((it) => !this.foldedStates.has(it));
    const events = [
      ...this.messages.flatMap((it) => [it.sent_ms, it.arrives_ms]),
      ...this.operations.flatMap((it) => [it.begun_ms, it.ended_ms]),
      ...[...this.faults, ...states].map((it) => it.time_ms),
    ].filter((it) => it > from && it < to);
    this.times = [...new Set([from, ...events, Math.max(to, from + 1)])].sort((a, b) => a - b);
    const hops = this.times.map((it, at) => at && (it - this.times[at - 1]) / hop);
    const busy = HOP * hops.reduce((sum, it) => sum + (it > IDLE_HOPS ? 0 : it));
    const folds = hops.filter((it) => it > IDLE_HOPS).length;
    const [room, idle] = [Math.max(this.right - this.left - 2 * INSET, 1), folds * FOLD];
    // Folds shrink with the rest, but grow only to fill the plot.
    const fitting = busy + idle > room ? room / (busy + idle) : (room - idle) / (busy || 1);
    const usual = fitting < 0.9 ? 1 : Math.min(fitting, folds ? 2.5 : Infinity);
    const scale = Math.max(usual * zoom, Math.min(usual, fitting));
    const fold = Math.max(FOLD * Math.min(scale, 1), (room - busy * scale) / folds);
    let x = this.left + INSET;
    this.places = hops.map((it, at) => {
      if (it > IDLE_HOPS) this.folds.push({ from: this.times[at - 1], to: this.times[at] });
      x += it > IDLE_HOPS ? fold : it * HOP * scale;
      return x;
    });
    /** How far the plot can be scrolled. */
    this.overflow = Math.max(Math.round(x + INSET - this.right), 0);
  }

  /** Places the clients above the nodes. A low view loses its spacing first, and then rows of labels. */
  placeLanes() {
    const latest = new Map(this.run.states.map((it) => [it.id, it]));
    const ids = [...new Set([
      ...[...latest.values()].filter((it) => it.state !== "removed" || it.time_ms > this.view.from).map((it) => it.id),
      ...this.messages.flatMap((it) => [it.from, it.to]),
      ...this.operations.map((it) => it.client),
    ])].sort((a, b) => a - b);
    const [clients, nodes] = [ids.filter(isClient), ids.filter((it) => !isClient(it))];
    // The operations of a scripted client stand above the pill with its state.
    const clientHeights = clients.map((id) => (id ? 35 : 30));
    let spare = this.view.height - clientHeights.reduce((sum, it) => sum + it, 0) - 20 * nodes.length - 44;
    const [details, phases, notes] = [15, 26, 20].map((height) => {
      if (spare < height + 2 * nodes.length) return 0;
      spare -= height;
      return height;
    });
    const gaps = Math.max(nodes.length - 1, 0);
    // From 0 to 1: how much of their padding the rows get.
    const air = Math.min(Math.max(spare, 0) / (PADDING + 26 * gaps), 1);
    spare = Math.max(spare - PADDING * air, 0);
    this.step = 20 + Math.min(spare / (gaps || 1), 72);
    let y = (spare - gaps * (this.step - 20)) / 2 + 13 * air;
    /** Adds a row, and returns its middle. @type {(height: number, gap?: number) => number | undefined} */
    const row = (height, gap = 0) => {
      y += height + gap;
      return height ? y - gap - height / 2 : undefined;
    };
    this.phaseRow = row(phases, 7 * air);
    this.top = y;
    for (const [at, id] of clients.entries()) {
      row(clientHeights[at]);
      this.lanes.set(id, { y: y - 10, stretches: stretchesOf(this.run, id, this.foldedStates) });
    }
    row(6 * air);
    this.noteRow = row(notes, 11 * air);
    this.nodesTop = y;
    for (const [at, id] of nodes.entries()) {
      this.lanes.set(id, { y: row(20, at < gaps ? this.step - 20 : 8 * air), stretches: stretchesOf(this.run, id, this.foldedStates) });
    }
    this.bottom = y;
    row(3 + 4 * air);
    this.captionRow = row(15);
    this.detailRow = row(details);
    row(2 + 8 * air);
    this.axis = y;
    this.height = Math.max(Math.floor(y + 24), Math.floor(this.view.height));
  }
}
