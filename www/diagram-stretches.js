// Divides a line of the space-time diagram into stretches with one state and the same cut links.

/** @typedef {{ from: number, to: number, state: string, term: string, cut: string }} Stretch */

/**
 * Says from which nodes `id` is cut, in either direction. A cut counts for the side that has more
 * of them, so that the nodes which only lack an isolated one look healthy.
 * @type {(links: [number, number][], id: number) => string}
 */
function cutOf(links, id) {
  /** @type {(node: number) => number[]} */
  const cutFrom = (node) =>
    [...new Set(links.filter((ends) => ends.includes(node)).flat())].filter((it) => it !== node);
  const others = cutFrom(id).sort((one, other) => one - other);
  const counts = others.some((other) => cutFrom(other).length <= others.length);
  return counts ? `cut from ${others.join(", ")}` : "";
}

/** The last stretch has no end. @type {(run: Run, id: number) => Stretch[]} */
export function stretchesOf(run, id) {
  const changes = [
    ...run.states.filter((it) => it.id === id).map(({ time_ms, state, term }) => ({ from: time_ms, state, term })),
    ...run.cuts.map(({ time_ms, links }) => ({ from: time_ms, cut: cutOf(links, id) })),
  ];
  /** @type {Stretch[]} */
  const stretches = [{ from: 0, to: Infinity, state: "removed", term: "0", cut: "" }];
  for (const change of changes.sort((one, other) => one.from - other.from)) {
    const latest = stretches.at(-1);
    if ("cut" in change && change.cut === latest.cut) continue;
    stretches.push({ ...latest, ...change });
    latest.to = change.from;
  }
  return stretches;
}
