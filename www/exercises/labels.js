// The element of each event of a run: its words in the picture, and its sentence for screen readers.
import { html } from "./elements.js";

/** How many changes of one revision are listed. The first revision can have more. */
const CHANGES_MAX = 6;
const BLAMES = { fails: "the check fails", suspect: "leads to the failure" };

/** Keeps four digits of a lease's ID. @type {(text: string) => string} */
const withShortIds = (text) => text.replace(/\b([\da-f]{4})[\da-f]{11,}\b/g, "$1…");

/** Omits the lane's prefix. @type {(run: ExerciseRun, key: string) => string} */
const shortKey = ({ subject }, key) =>
  withShortIds(subject.endsWith("/") && key.startsWith(subject) ? key.slice(subject.length) : key);

/** @type {(run: ExerciseRun, event: RunEvent) => HTMLElement[]} */
function revisionParts(run, { revision, changes, values, is_requested }) {
  const number = html("span", "run-revision", `revision ${revision}`);
  const others = changes.filter(({ key }) => !run.shown.includes(key));
  const parts = [];
  if (values.length === 1) {
    parts.push(html("div", "run-single", html("span", "run-value", values[0] ?? "none"), number));
  } else {
    const column = (/** @type {string} */ key, /** @type {number} */ index) => {
      const isChanged = changes.some((change) => change.key === key);
      const value = html("span", isChanged ? "run-value" : "run-value is-same", values[index] ?? "none");
      return html("div", "", html("code", "", shortKey(run, key)), value);
    };
    parts.push(number, html("div", "run-columns", ...run.shown.map(column)));
  }
  for (const { key, value, has_lease } of others.slice(0, CHANGES_MAX)) {
    const name = html("code", "", shortKey(run, key));
    if (value === null) {
      const cause = has_lease && !is_requested ? "expires with its lease" : "deleted";
      parts.push(html("div", "", html("s", "", name), " ", html("span", "run-word", cause)));
    } else if (values.length > 0) {
      parts.push(html("div", "", html("span", "run-word", "with the key"), " ", name));
    } else {
      parts.push(html("div", "", name, " ", value && html("code", "run-word", `"${withShortIds(value)}"`)));
    }
  }
  if (others.length > CHANGES_MAX) parts.push(html("div", "", `and ${others.length - CHANGES_MAX} more`));
  if (values.length + changes.length === 0) parts.push(html("div", "", "no keys"));
  return parts;
}

/**
 * Keeps a line from breaking at the hyphen of a key.
 * @type {(text: string) => (HTMLElement | string)[]}
 */
const withWholeKeys = (text) =>
  text.split(/(\b\w{1,10}-\w{1,4}\b)/)
    .map((part, index) => (index % 2 ? html("span", "run-key", part) : part));

/** @type {(run: ExerciseRun, event: RunEvent) => (HTMLElement | string)[]} */
function parts(run, event) {
  const failure = event.blame ? [html("b", "", BLAMES[event.blame])] : [];
  if (event.kind === "revision") return [...revisionParts(run, event), ...failure];
  if (event.kind === "log") return [event.label];
  if (event.kind === "cache") return withWholeKeys(event.label);
  if (event.kind !== "resource") return [(event.is_lost ? "lost: " : "") + withShortIds(event.label)];
  const lines = event.lines.map((line) => html("div", "", html("code", "", line)));
  return [...(lines.length > 0 ? lines : ["idle"]), ...failure];
}

/** Whether a fault hits this event or its arrow. @type {(run: ExerciseRun, index: number) => boolean} */
export function isFaulty({ events }, index) {
  const { kind, course, is_lost, is_late, blame } = events[index];
  const arrivesLate = course === "delayed" && events.some((it) => it.request === index && it.is_late);
  const isFault = ["error", "crash", "absence", "fault"].includes(kind) || (kind === "request" && blame);
  return Boolean(isFault || course === "lost" || is_lost || is_late || arrivesLate);
}

/** Whether it is a state in the lane of the store or the resource. @type {(event: RunEvent) => boolean} */
export const isBlock = ({ kind, client }) =>
  kind === "revision" || kind === "resource" || (kind === "failure" && client === null);

/** @type {(run: ExerciseRun, index: number) => HTMLElement} */
export function label(run, index) {
  const event = run.events[index];
  const face = html("div", "run-face", ...parts(run, event));
  const sentence = html("span", "hidden", event.line ? `${event.text} (line ${event.line})` : event.text);
  const option = html("div", `run-event is-${event.kind}`, sentence, face);
  face.setAttribute("aria-hidden", "true");
  option.setAttribute("role", "option");
  option.id = `exercise-event-${index}`;
  option.title = `${(event.time_ms / 1000).toFixed(3)} s: ${event.text}`;
  option.classList.toggle("is-block", isBlock(event));
  option.classList.toggle("is-idle", event.lines?.length === 0);
  option.classList.toggle("is-bad", isFaulty(run, index));
  if (event.blame) option.dataset.blame = event.blame;
  return option;
}
