// Draws a run of an exercise as a space-time diagram, and marks the selected event in it.
import { Drawing } from "../diagram-svg.js";

/** The least width for each request, so that its label finds room. */
const REQUEST_WIDTH = 85;

/** @param {HTMLElement} area @param {string} json @param {(event: number) => void} onSelect */
export function draw(area, json, onSelect) {
  /** @type {ExerciseRun} */
  const run = JSON.parse(json);
  let selected = 0;

  function redraw() {
    // On a projector, the page's font is larger.
    const size = Number.parseFloat(getComputedStyle(area).fontSize) / 12;
    const width = Math.max(area.clientWidth / size, run.operations.length * REQUEST_WIDTH);
    const view = { from: 0, to: run.time_ms, zoom: 1, width, height: area.clientHeight / size };
    const drawing = new Drawing(run, view, (name) => `var(--${name})`);
    for (const { key, element } of drawing.items) {
      const event = run.events.findIndex(({ items }) => items.includes(key));
      element.querySelector("title").textContent = run.events[event].text;
      element.onclick = () => onSelect(event);
      element.classList.toggle("is-selected", event === selected);
    }
    const time = run.events[selected].time_ms;
    drawing.mark(time, time);
    drawing.showIn(area, size);
    const x = drawing.x(time) * size;
    const part = (x - area.scrollLeft) / area.clientWidth;
    if (part < 0.25 || part > 0.8) area.scrollLeft = x - area.clientWidth / 2;
  }

  const sizes = new ResizeObserver(redraw);
  sizes.observe(area);
  return {
    /** @param {number} event */
    mark(event) {
      selected = event;
      redraw();
    },
    remove: () => sizes.disconnect(),
  };
}
