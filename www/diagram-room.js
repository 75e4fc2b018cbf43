// Finds places for the labels of the space-time diagram, where they cover no label and no arrow.

/**
 * @typedef {{ x1: number, y1: number, x2: number, y2: number }} Arrow it never points left
 * @typedef {{ left: number, right: number }} Span
 */

/** How far a text reaches above and below its baseline. */
const ASCENT = 10;
const DESCENT = 2;
/** The free space beside a label, which includes the head of an arrow. */
const GAP = 3;

/**
 * Where an arrow crosses a row of text; nothing if it does not.
 * @type {(arrow: Arrow, baseline: number) => Span[]}
 */
function crossing({ x1, y1, x2, y2 }, baseline) {
  const top = Math.max(Math.min(y1, y2), baseline - ASCENT);
  const bottom = Math.min(Math.max(y1, y2), baseline + DESCENT);
  if (top >= bottom) return [];
  const ends = [top, bottom].map((y) => x1 + ((x2 - x1) * (y - y1)) / (y2 - y1));
  return [{ left: Math.min(...ends), right: Math.max(...ends) }];
}

export class Room {
  /** @type {Arrow[]} */
  #arrows = [];
  /** @type {(Span & { y: number })[]} */
  #labels = [];

  /** @param {Arrow} arrow */
  addArrow(arrow) {
    this.#arrows.push(arrow);
  }

  /**
   * Reserves the leftmost free place that begins between `first` and `last`, at the first of the
   * baselines that has one.
   * @param {{ first: number, last: number, heights: number[], width: number }} wanted
   */
  take({ first, last, heights, width }) {
    const arrows = this.#arrows.filter(({ x1, x2 }) => x2 > first - GAP && x1 < last + width + GAP);
    for (const y of heights) {
      const labels = this.#labels.filter((it) => it.right > first - GAP && Math.abs(it.y - y) < ASCENT + DESCENT);
      const taken = [...labels, ...arrows.flatMap((arrow) => crossing(arrow, y))];
      let left = first;
      for (const span of taken.sort((one, other) => one.left - other.left)) {
        if (span.left < left + width + GAP) left = Math.max(left, span.right + GAP);
      }
      if (left > last) continue;
      this.#labels.push({ left, right: left + width, y });
      return { left, y };
    }
    return undefined;
  }
}
