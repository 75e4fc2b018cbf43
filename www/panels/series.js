// Makes the lines of the charts, and one list of events, from the members' timelines.
import { millis, number, size } from "./figures.js";

/** @typedef {(sample: Sample) => number} Measure */

/** Members that report the same text within this time have seen the same event. */
const SAME_MS = 60_000;

/**
 * The mean milliseconds, or NaN if nothing was timed.
 * @type {(...timings: Timing[]) => number}
 */
function mean(...timings) {
  const [count, micros] = [0, 1].map((at) => timings.reduce((sum, it) => sum + it[at], 0));
  return micros / count / 1000;
}

/** @type {(name: string, points: number[][], join?: typeof Math.min) => Plot["lines"][0]} */
function line(name, points, join = (one, other) => one + other) {
  const values = new Map();
  for (const [at, value] of points.filter(([, value]) => Number.isFinite(value))) {
    values.set(at, values.has(at) ? join(values.get(at), value) : value);
  }
  return { name, values };
}

/** @type {(all: Gathered<Timeline>) => Plot[]} */
export function plots({ members }) {
  /** @type {(member: typeof members[0], measure: Measure) => number[][]} */
  const points = ({ answer }, measure) =>
    answer?.samples.map((it) => [it.at_ms, measure(it)]) ?? [];
  const name = (member) => member.name || member.id;
  /** @type {(title: string, format: Plot["format"], measure: Measure) => Plot} */
  const each = (title, format, measure) => ({
    title,
    format,
    lines: members.map((it) => line(name(it), points(it, measure))),
  });
  /** @type {(title: string, format: Plot["format"], measures: Record<string, Measure>) => Plot} */
  const rates = (title, format, measures) => {
    const lines = Object.entries(measures).map(([label, measure]) => {
      const rate = (sample) => (measure(sample) * 1000) / sample.millis;
      return line(
        label,
        members.flatMap((it) => points(it, rate)),
      );
    });
    return { title, format, lines };
  };
  const trips = (from, to) =>
    points(from, (it) => mean(it.round_trips.find(([id]) => id === to.id)?.[1] ?? [0, 0]));
  const link = (a, b) => line(`${name(a)}–${name(b)}`, [...trips(a, b), ...trips(b, a)], Math.min);
  const links = members.flatMap((a, place) => members.slice(place + 1).map((b) => link(a, b)));
  return [
    rates("Requests a second", number, {
      read: (it) => it.reads[0],
      put: (it) => it.puts[0],
      txn: (it) => it.txns[0],
      delete: (it) => it.deletes[0],
      other: (it) => it.others,
      failed: (it) => it.failed,
    }),
    rates("Bytes a second", size, {
      read: (it) => it.read_bytes,
      written: (it) => it.written_bytes,
    }),
    each("Mean time of a write", millis, (it) => mean(it.puts, it.txns, it.deletes)),
    each("Mean time of a read", millis, (it) => mean(it.reads)),
    each("Slowest read or write", millis, (it) => it.longest_us / 1000 || Number.NaN),
    each("Disk sync", millis, (it) => mean(it.syncs)),
    { title: "Round trip", format: millis, lines: links },
    each("Lag in entries", number, (it) => it.lag),
    each("Processor, % of a core", number, (it) => it.cpu_us / it.millis / 10),
    each("Database size", size, (it) => it.size),
    each("Keys", number, (it) => it.keys),
    each("Watchers", number, (it) => it.watchers),
  ].filter(({ lines }) => lines.length > 0);
}

/**
 * The newest first.
 * @type {(all: Gathered<Timeline>) => Occurrence[]}
 */
export function events({ members }) {
  const all = members.flatMap(
    ({ id, answer }) => answer?.events.map((it) => ({ ...it, id })) ?? [],
  );
  const known = new Map();
  const isNew = ({ id, at_ms, kind, text, deletion }) => {
    const same = known.get(text);
    const isNear = same && (kind === "election" || at_ms - same.at_ms < SAME_MS);
    const isRepeated = !deletion && isNear && !same.members.has(id);
    if (isRepeated) same.members.add(id);
    else known.set(text, { at_ms, members: new Set([id]) });
    return !isRepeated;
  };
  return all
    .sort((one, other) => one.at_ms - other.at_ms)
    .filter(isNew)
    .reverse();
}
