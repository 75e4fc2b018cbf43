// The view "Charts": the members' last day on one time axis, with its events.
import { caller, clock } from "./figures.js";
import { changed, choices, follow, missing, period, place } from "./live.js";
import { address, box, count, faint, keyName, make, row } from "./parts.js";
import { chart, sign, timeAxis } from "./plot.js";
import { events, plots } from "./series.js";

const PERIODS = {
  "3 min": 180,
  "15 min": 900,
  "1 hour": 3_600,
  "6 hours": 21_600,
  "1 day": 86_400,
};
const PAUSE_MS = 5_000;
/** The most events in the list, and the most that get a line through the charts. */
const LISTED = 200;
const RULED = 60;

/** @type {(event: Occurrence) => (Node | string)[]} */
function sentence({ text, deletion }) {
  if (!deletion) return [text];
  const { who, keys, revision } = deletion;
  const prefix = atob(deletion.prefix);
  const where = [" below ", make("a", { href: address("keys", { prefix }) }, keyName(prefix))];
  const when = revision ? ` in revision ${revision}` : "";
  const what = [count(keys), ...(prefix ? where : []), ` were deleted${when} by ${caller(who)}. `];
  const moment = revision ? { revision: revision - 1, show: "keys" } : {};
  const href = address("history", { prefix, ...moment });
  return [...what, make("a", { href }, "Show them or bring them back")];
}

/** @type {(all: Occurrence[], shown: Occurrence[], choose: (time: number) => void) => Node} */
function eventList(all, shown, choose) {
  const kinds = [...new Set(all.map(({ kind }) => kind))].sort();
  const filters = Object.fromEntries(kinds.map((kind) => [kind.replace("_", " "), kind]));
  const item = (event) => {
    const time = make("button", { onclick: () => choose(event.at_ms) }, clock(event.at_ms));
    return make("li", {}, time, sign(event.kind), make("span", {}, ...sentence(event)));
  };
  return box(
    "Events",
    "events",
    choices("Kinds of events", "kind", place().kind ?? "", { all: "", ...filters }),
    make("ol", { className: "occurrences" }, ...shown.slice(0, LISTED).map(item)),
    shown.length === 0 && faint("None in this period."),
    shown.length > LISTED && faint(`These are the latest ${LISTED}. Choose a kind or a period.`),
  );
}

/** @type {(axis: Axis, now: number, chosen: number) => HTMLElement} */
function tools({ from, until, step }, now, chosen) {
  const length = until - from;
  const to = (label, end, seconds = length / 1000) =>
    make("a", { href: changed({ until: end < now ? Math.round(end) : "", seconds }) }, label);
  const closer = Object.values(PERIODS).findLast((seconds) => seconds * 1000 < length);
  const clients = address("clients", { seconds: Math.max(step / 1000, 60), until: chosen + step });
  const changes = address("history", { time: Math.floor(Math.min(chosen + step, now) / 1000) });
  return row(
    choices("Period", "seconds", length / 1000, PERIODS),
    make("a", { href: clients, test: "clients-then" }, "Clients at this time"),
    make("a", { href: changes }, "Changes at this time"),
    closer && to("Zoom in", chosen + closer * 500, closer),
    from > now - 86_400_000 && to("Earlier", until - length / 2),
    until < now && to("Later", until + length / 2),
    until < now && to("Now", now),
  );
}

/** @param {Host} host */
export default function show(host) {
  /** The time that the user has chosen, and the one under the pointer. */
  let [pinned, pointed] = [0, 0];
  const choose = (time) => {
    [pinned, pointed] = [time, 0];
    redraw();
  };

  /** @type {(all: Gathered<Timeline>, asked: ReturnType<typeof period>) => HTMLElement} */
  function draw(all, { seconds, until_ms }) {
    const until = Math.min(until_ms ?? all.now_ms, all.now_ms);
    const step = Math.max(...all.members.map(({ answer }) => answer?.step_ms ?? 0));
    if (step <= 0) return box("Charts", "charts", missing(all));
    const axis = { from: until - seconds * 1000, until, step };
    const floor = (time) => Math.floor(time / step) * step;
    // Members add to the current step once a second.
    const times = [pointed, pinned, until - 2_000];
    const chosen = floor(times.find((time) => time >= floor(axis.from) && time <= until));
    const [every, { kind }] = [events(all), place()];
    const shown = every.filter((event) => !kind || event.kind === kind);
    const marks = shown.length > RULED ? [] : shown.map(({ at_ms }) => at_ms);
    const timeAt = ({ clientX, currentTarget }) => {
      const { left, width } = currentTarget.getBoundingClientRect();
      return floor(axis.from + ((clientX - left) / width) * seconds * 1000);
    };
    const point = (time) => {
      if (time === pointed) return;
      pointed = time;
      redraw();
    };
    const slider = make("input", {
      type: "range",
      ariaLabel: "Time of the values",
      ariaValueText: clock(chosen),
      max: String(floor(until) / step),
      min: String(floor(axis.from) / step),
      value: String(chosen / step),
      oninput: ({ target }) =>
        choose(Number(/** @type {HTMLInputElement} */ (target).value) * step),
    });
    const handlers = {
      onclick: (event) => choose(timeAt(event)),
      onpointermove: (event) => point(timeAt(event)),
      onpointerleave: () => point(0),
    };
    const label = make("p", { test: "chosen" }, "Values at ", make("b", {}, clock(chosen)));
    const charts = make(
      "section",
      { className: "box", ariaLabel: "Charts", test: "charts" },
      tools(axis, all.now_ms, chosen),
      missing(all),
      make("div", { className: "plot-head" }, label, slider, timeAxis(axis, shown)),
      make("div", handlers, ...plots(all).map((plot) => chart(plot, axis, marks, chosen))),
    );
    return make(
      "div",
      { className: "activity has-plots" },
      charts,
      eventList(every, shown, choose),
    );
  }
  const redraw = follow(host, "timeline", PAUSE_MS, () => period(900), draw);
}
