// Shows a run of an exercise as a picture, in which the pointer or the keyboard selects an event.
import { html, svg } from "./elements.js";
import { label } from "./labels.js";
import { layOut } from "./picture.js";
import { tiePath } from "./tie.js";

/** How far each key moves the selection. @type {Record<string, number>} */
const KEYS = { ArrowUp: -1, ArrowDown: 1, PageUp: -10, PageDown: 10, Home: -Infinity, End: Infinity };
/** The pixels that stay visible around the selected event. */
const MARGIN = 48;
/** The pixels at an edge of the list in which a label would be too faint to read. */
const FADE = 22;

/** @type {(run: ExerciseRun) => import("./picture.js").Parts} */
function createParts(run) {
  const labels = run.events.map((_, index) => label(run, index));
  const heads = html("div", "run-heads");
  const decoration = html("div", "run-decoration");
  const sheet = html("div", "run-sheet", decoration, ...labels);
  const list = html("div", "run-list", sheet);
  for (const element of [heads, decoration]) element.setAttribute("aria-hidden", "true");
  list.setAttribute("role", "listbox");
  list.setAttribute("aria-label", "The events of the run");
  list.tabIndex = 0;
  return { heads, list, sheet, labels };
}

/**
 * `onSelect` receives the line of code of each event that is selected.
 * @param {HTMLElement} area @param {string} json @param {(line?: number) => void} onSelect
 */
export function draw(area, json, onSelect) {
  /** @type {ExerciseRun} */
  const run = JSON.parse(json);
  const parts = createParts(run);
  const { list, labels } = parts;
  const tieLine = svg("path");
  /** @type {import("./picture.js").Picture | undefined} */
  let picture;
  let { selected } = run;

  /** Updates what depends on the scrolling of the list or the editor. */
  function tie() {
    tieLine.setAttribute("d", tiePath(picture?.lines[selected], list));
    const { scrollTop, clientHeight } = list;
    const count = (/** @type {(label: HTMLElement) => boolean} */ isHidden) => String(labels.filter(isHidden).length);
    area.dataset.earlier = count(({ offsetTop }) => offsetTop < scrollTop - 1);
    /** @type {(label: HTMLElement) => boolean} */
    const isLater = ({ offsetTop }) => offsetTop + MARGIN / 4 > scrollTop + clientHeight;
    area.dataset.later = count(isLater);
    const failsLater = labels.some((it) => it.dataset.blame === "fails" && isLater(it));
    area.classList.toggle("fails-later", failsLater);
    const top = area.dataset.earlier === "0" ? 0 : scrollTop + FADE;
    const bottom = area.dataset.later === "0" ? Infinity : scrollTop + clientHeight - FADE;
    const cuts = labels.map((it) => it.offsetTop < top || it.offsetTop + it.offsetHeight > bottom);
    labels.forEach((element, index) => {
      element.classList.toggle("is-cut", cuts[index]);
    });
  }

  function mark() {
    // The arrow of an arrival belongs to its request.
    const stroke = run.events[selected].request ?? selected;
    const badge = picture.lines[selected];
    labels.forEach((element, index) => {
      element.setAttribute("aria-selected", String(index === selected));
      picture.strokes[index].classList.toggle("is-selected", index === stroke);
      const line = picture.lines[index];
      line?.classList.toggle("is-selected", index === selected);
      const distance = Number.parseFloat(line?.style.top) - Number.parseFloat(badge?.style.top);
      line?.classList.toggle("is-covered", index !== selected && Math.abs(distance) < MARGIN / 2);
    });
    list.setAttribute("aria-activedescendant", labels[selected].id);
    // `scrollIntoView` would also scroll the page.
    const top = labels[selected].offsetTop;
    const bottom = top + labels[selected].querySelector(".run-face").clientHeight;
    list.scrollTop = Math.min(Math.max(list.scrollTop, bottom + MARGIN - list.clientHeight), top - MARGIN);
    tie();
  }

  /** @param {number} index */
  function select(index) {
    selected = Math.max(0, Math.min(index, labels.length - 1));
    if (picture) mark();
    onSelect(run.events[selected].line ?? undefined);
  }

  function redraw() {
    // The reference can hide the picture.
    if (list.clientWidth === 0) return tie();
    const isFirst = !picture;
    picture = layOut(run, parts);
    if (isFirst && selected > 0) {
      const suspect = labels[run.events.findIndex(({ blame }) => blame === "suspect")];
      list.scrollTop = suspect ? suspect.offsetTop - list.clientHeight / 3 : list.scrollHeight;
    }
    mark();
  }

  labels.forEach((element, index) => {
    element.onclick = () => select(index);
  });
  list.onkeydown = (event) => {
    if (!Object.hasOwn(KEYS, event.key)) return;
    event.preventDefault();
    select(selected + KEYS[event.key]);
  };
  area.classList.toggle("has-resource", run.resource !== null);
  area.replaceChildren(parts.heads, list, svg("svg", { class: "run-tie", "aria-hidden": "true" }, tieLine));
  const listeners = new AbortController();
  const { signal } = listeners;
  document.addEventListener("scroll", tie, { capture: true, signal });
  document.fonts.addEventListener("loadingdone", redraw, { signal });
  const sizes = new ResizeObserver(redraw);
  sizes.observe(area);
  redraw();
  select(selected);
  return {
    step: (/** @type {number} */ by) => select(selected + by),
    tie,
    remove() {
      sizes.disconnect();
      listeners.abort();
    },
  };
}
