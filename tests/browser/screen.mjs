// What is on the laboratory's screen, for checks that do not depend on how it got there.
import * as css from "./selectors.mjs";
import { settled } from "./time.mjs";
import { id } from "./visitor.mjs";

export const LAPTOP = { width: 1280, height: 800 };
export const PHONE = { width: 390, height: 720 };
export const SMALL_PHONE = { width: 320, height: 568 };

/// The commands in the terminal, each with its output.
export async function terminal(page) {
  await settled(page);
  return id(page, "run").evaluateAll((runs, command) =>
    runs.map((run) => `${run.querySelector(command).textContent} → ${run.querySelector("pre").textContent.trim()}`),
  css.COMMAND);
}

/// The text of every panel that depends on the displayed time.
export async function panels(page) {
  await settled(page);
  const parts = {
    clock: css.testId("clock"),
    caption: css.testId("situation"),
    ring: css.NODE,
    view: ".view-body",
    guide: ".guide-text",
    terminal: css.testId("run"),
    events: `${css.testId("feed")} li`,
    details: ".details",
  };
  return page.evaluate((parts) => {
    const texts = (selector) => [...document.querySelectorAll(selector)].map((it) => it.textContent);
    return Object.fromEntries(Object.entries(parts).map(([name, selector]) => [name, texts(selector)]));
  }, parts);
}

/// Rewinds the view to a virtual time with the timeline.
export async function rewind(page, millis) {
  await settled(page);
  const step = Number(await id(page, "timeline-range").getAttribute("step"));
  await id(page, "timeline-range").fill(String(Math.floor(millis / step) * step));
  await settled(page);
}

/// The visible controls that the window cuts off, or whose centre is covered. Controls that are scrolled
/// out of view do not count, nor do those under a menu or a notice, which the visitor can close.
export async function coveredControls(page) {
  await settled(page);
  return page.evaluate(() => {
    const isCovered = (control) => {
      const box = control.getBoundingClientRect();
      const [x, y] = [box.x + box.width / 2, box.y + box.height / 2];
      if (!control.checkVisibility({ visibilityProperty: true, opacityProperty: true }) || box.width < 2) return false;
      for (let outer = control.parentElement; outer; outer = outer.parentElement) {
        const { left, right, top, bottom } = outer.getBoundingClientRect();
        const scrolls = /auto|scroll/.test(getComputedStyle(outer).overflow);
        if (scrolls && (x < left || x >= right || y < top || y >= bottom)) return false;
      }
      if (!control.closest("table") && (box.left < -1 || box.right > innerWidth + 1)) return true;
      const top = document.elementFromPoint(x, y);
      if (!top) return document.documentElement.scrollHeight <= innerHeight;
      // A table's sticky row header covers the cells that have scrolled under it.
      if (top.closest(".options, .notices, .popover") || control.closest("table")?.contains(top)) return false;
      return !control.contains(top) && !control.closest("label")?.contains(top);
    };
    const root = document.querySelector("dialog[open]") ?? document;
    const controls = root.querySelectorAll("button, a[href]:not(.skip), input, select, textarea");
    return [...controls].filter(isCovered).map((it) => it.outerHTML.slice(0, 120));
  });
}
