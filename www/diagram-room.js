// Places the labels of the space-time diagram so that they overlap neither each other nor an arrow.

/**
 * @typedef {{ x1: number, y1: number, x2: number, y2: number }} Arrow
 * @typedef {{ left: number, right: number }} Span
 * @typedef {Span & { top: number, bottom: number }} Box
 */

/** The horizontal clearance between two labels, and between a label and an arrow. */
const [LABEL_GAP, ARROW_GAP] = [8, 3];

/**
 * Where an arrow crosses a horizontal band; nothing if it does not.
 * @type {(arrow: Arrow, top: number, bottom: number) => Span[]}
 */
function crossing({ x1, y1, x2, y2 }, top, bottom) {
  const ends = [Math.max(Math.min(y1, y2), top), Math.min(Math.max(y1, y2), bottom)];
  if (ends[0] >= ends[1]) return [];
  const places = ends.map((y) => x1 + ((x2 - x1) * (y - y1)) / (y2 - y1));
  return [{ left: Math.min(...places) - ARROW_GAP, right: Math.max(...places) + ARROW_GAP }];
}

export class Room {
  /** @type {Arrow[]} */
  arrows = [];
  /** @type {Box[]} */
  boxes = [];

  /**
   * Reserves the free place within `bounds` whose left edge is nearest to `wanted`, and returns that
   * edge, or `undefined` if there is none. An opaque label may cover arrows.
   * @type {(wanted: number, width: number, bounds: Box, isOpaque?: boolean) => number | undefined}
   */
  take(wanted, width, { left, right, top, bottom }, isOpaque = false) {
    if (right - left < width) return undefined;
    const taken = [
      ...this.boxes
        .filter((it) => it.top < bottom && it.bottom > top)
        .map((it) => ({ left: it.left - LABEL_GAP, right: it.right + LABEL_GAP })),
      ...(isOpaque ? [] : this.arrows)
        .filter((it) => it.x2 + ARROW_GAP > left && it.x1 - ARROW_GAP < right)
        .flatMap((it) => crossing(it, top, bottom)),
      { left: right, right: Infinity },
    ].sort((one, other) => one.left - other.left);
    let [best, start] = [Infinity, left];
    for (const span of taken) {
      const place = Math.max(start, Math.min(wanted, span.left - width));
      if (span.left - start >= width && Math.abs(place - wanted) < Math.abs(best - wanted)) best = place;
      start = Math.max(start, span.right);
    }
    if (best === Infinity) return undefined;
    this.boxes.push({ left: best, right: best + width, top, bottom });
    return best;
  }
}
