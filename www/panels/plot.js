// Draws one chart, and the time axis that all charts share.
import { localTime, make } from "./parts.js";

/** The number of colours (`--term-0` and so on). Lines also differ in their dashes. */
const COLOURS = 7;
const DASHES = ["none", "7 3", "2 3"];
/** The possible minutes between two labels of the axis. */
const TICKS = [1, 2, 5, 15, 30, 60, 120, 360];

/** @type {(tag: string, attributes: Record<string, string>, ...children: Node[]) => SVGElement} */
function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/** @type {(...children: Node[]) => SVGElement} */
function canvas(...children) {
  const attributes = { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" };
  return svg("svg", attributes, ...children);
}

/** @type {(axis: Axis, time: number) => string} */
const percent = ({ from, until }, time) =>
  (Math.min(Math.max((time - from) / (until - from), 0), 1) * 100).toFixed(2);

/** @type {(place: number, d: string) => SVGElement} */
function stroke(place, d) {
  const dashes = DASHES[place % DASHES.length];
  return svg("path", { d, stroke: `var(--term-${place % COLOURS})`, "stroke-dasharray": dashes });
}

/** @type {(name: string, axis: Axis, times: number[]) => SVGElement} */
const rules = (name, axis, times) =>
  svg("path", { class: name, d: times.map((time) => `M${percent(axis, time)} 0v100`).join("") });

/**
 * The legend has the values of the step that begins at `chosen`.
 * @type {(plot: Plot, axis: Axis, marks: number[], chosen: number) => HTMLElement}
 */
export function chart({ title, format, lines }, axis, marks, chosen) {
  const most = Math.max(0, ...lines.map(({ values }) => Math.max(...values.values())));
  const paths = lines.map(({ values }, place) => {
    const point = ([time, value]) => {
      const at = `${percent(axis, time + axis.step / 2)} ${(97 - (value / most || 0) * 94).toFixed(1)}`;
      // A step without a value is a gap, and a single value a dot.
      return values.has(time - axis.step) ? `L${at}` : `M${at}h0.1`;
    };
    return stroke(
      place,
      [...values]
        .sort(([one], [other]) => one - other)
        .map(point)
        .join(""),
    );
  });
  const legend = lines.map(({ name, values }, place) => {
    const value = values.has(chosen) ? format(values.get(chosen)) : "–";
    return make("li", {}, canvas(stroke(place, "M0 50h100")), `${name} `, make("b", {}, value));
  });
  const cursor = rules("plot-cursor", axis, [chosen + axis.step / 2]);
  return make(
    "div",
    { className: "plot", test: "chart" },
    make("h2", {}, title, make("small", {}, `0 to ${format(most)}`)),
    make("ul", {}, ...legend),
    canvas(rules("plot-events", axis, marks), cursor, ...paths),
  );
}

/** @type {(kind: string) => HTMLElement} */
export function sign(kind) {
  const signs = { election: "◆", start: "▲", stop: "▼", deletion: "✕", alarm: "!", backup: "■" };
  return make("span", { className: `sign is-${kind}`, ariaHidden: "true" }, signs[kind] ?? "●");
}

/** @type {(axis: Axis, events: Occurrence[]) => HTMLElement} */
export function timeAxis(axis, events) {
  const placed = (element, time) => {
    element.style.left = `${percent(axis, time)}%`;
    return element;
  };
  const gap = TICKS.find((minutes) => minutes * 60_000 * 5 >= axis.until - axis.from) * 60_000;
  const labels = [];
  for (let time = Math.ceil(axis.from / gap) * gap; time <= axis.until; time += gap) {
    labels.push(placed(make("time", {}, localTime(time / 1000).slice(11, 16)), time));
  }
  const signs = events.map((it) =>
    placed(Object.assign(sign(it.kind), { title: it.text }), it.at_ms),
  );
  return make("div", { className: "plot-axis", ariaHidden: "true" }, ...labels, ...signs);
}
