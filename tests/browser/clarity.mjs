// Finds what makes a page hard to read: labels that overlap, covered controls, and small text.
import { mkdir } from "node:fs/promises";
import * as css from "./selectors.mjs";

/// In the page: a sentence for each problem.
function unclear(css) {
  const SMALLEST_PX = 12;
  // The part of a box that no scrolling or clipping element hides.
  const clipped = (element, { left, top, right, bottom }) => {
    const box = { left: Math.max(left, 0), top: Math.max(top, 0),
      right: Math.min(right, innerWidth), bottom: Math.min(bottom, innerHeight) };
    for (let outer = element; outer; outer = outer.parentElement) {
      if (getComputedStyle(outer).overflow === "visible") continue;
      const frame = outer.getBoundingClientRect();
      for (const side of ["left", "top"]) box[side] = Math.max(box[side], frame[side]);
      for (const side of ["right", "bottom"]) box[side] = Math.min(box[side], frame[side]);
    }
    return box.right - box.left > 2 && box.bottom - box.top > 2 ? box : undefined;
  };
  const isShown = (element) => element.checkVisibility({ visibilityProperty: true, opacityProperty: true });
  const problems = new Set();
  const labels = [];
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const element = walker.currentNode.parentElement;
    const text = walker.currentNode.data.trim().slice(0, 30);
    if (!text || !isShown(element)) continue;
    const scale = element.getScreenCTM?.() ?? { a: 1, b: 0 };
    const size = Number.parseFloat(getComputedStyle(element).fontSize) * Math.hypot(scale.a, scale.b);
    const range = new Range();
    range.selectNode(walker.currentNode);
    for (const { left, right, top, bottom } of range.getClientRects()) {
      // The box of a line has room above and below its letters.
      const room = (bottom - top - 0.8 * size) / 2;
      const box = clipped(element, { left, right, top: top + room, bottom: bottom - room });
      if (!box) continue;
      labels.push({ text, box, node: walker.currentNode });
      if (element.closest(css.RING) && box.right - box.left < right - left - 1)
        problems.add(`“${text}” reaches beyond the picture`);
      const cell = element.closest(css.LOG_ENTRY)?.getBoundingClientRect();
      if (cell && Math.max(cell.left - box.left, box.right - cell.right, cell.top - box.top, box.bottom - cell.bottom) > 1)
        problems.add(`“${text}” overflows its log entry`);
      if (size < SMALLEST_PX - 0.05) problems.add(`“${text}” has ${size.toFixed(1)} px`);
    }
  }
  for (const [index, one] of labels.entries()) {
    for (const other of labels.slice(0, index)) {
      // A text with an ellipsis has two boxes.
      if (one.node === other.node) continue;
      const shared = (low, high) =>
        Math.min(one.box[high], other.box[high]) - Math.max(one.box[low], other.box[low]);
      if (shared("left", "right") > 1 && shared("top", "bottom") > 1)
        problems.add(`“${one.text}” overlaps “${other.text}”`);
    }
  }
  for (const control of document.querySelectorAll(`a, button, input, select, textarea, summary, ${css.NODE_BODY}`)) {
    const box = isShown(control) && clipped(control, control.getClientRects()[0]);
    if (!box) continue;
    const whole = control.closest(css.NODE) ?? control;
    for (const part of [0.25, 0.5, 0.75]) {
      const top = document.elementFromPoint(box.left + part * (box.right - box.left), (box.top + box.bottom) / 2);
      if (!whole.contains(top))
        problems.add(`“${whole.textContent || whole.ariaLabel}” is covered by ${top?.outerHTML.slice(0, 60)}`);
    }
  }
  return [...problems];
}

/// The problems of the page. If CORACLE_SCREENSHOTS names a folder, saves a screenshot there.
export async function clarity(page, name) {
  await page.evaluate(() => document.fonts.ready);
  const folder = process.env.CORACLE_SCREENSHOTS;
  if (folder) {
    await mkdir(folder, { recursive: true });
    await page.screenshot({ path: `${folder}/${name}.png` });
  }
  return (await page.evaluate(unclear, css.inPage)).map((problem) => `${name}: ${problem}`);
}
