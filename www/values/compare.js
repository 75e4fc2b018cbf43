// Finds the difference between two trees: of maps by name, and of lists and lines by their order.
import { child, lines } from "./tree.js";

/** The size of all tables of common items in one difference. Further lists are aligned greedily. */
const CELLS = 4_000_000;
/** The number of equal scalars that are kept on each side of a change. */
const CONTEXT = 2;

/** @typedef {(Tree | undefined)[]} Pair */

/**
 * The trees with their changes marked and most equal parts left out; none if they are equal.
 * @type {(old: Tree | undefined, now: Tree | undefined, reveals: boolean) => Tree[]}
 */
export function compare(old, now, reveals) {
  const [id, budget] = [identities(), { cells: CELLS }];
  /** @type {(pair: Pair) => boolean} */
  const isEqual = ([old, now]) => Boolean(old && now) && id(old) === id(now);
  /** @type {(pair: Pair) => Tree[]} */
  const merge = ([old, now]) => {
    if (!old || !now) return [{ ...(old ?? now), change: old ? "del" : "ins" }];
    if (!old.children && !now.children) {
      const isSecret = (old.isSecret || now.isSecret) && !reveals;
      if (!isSecret && [old, now].every((it) => it.kind === "string" && /\n./.test(it.text))) {
        return merge([old, now].map((it) => ({ ...lines(it.text), name: it.name })));
      }
      return [
        { ...old, isSecret, change: "del", other: now },
        { ...now, isSecret, change: "ins", other: old },
      ];
    }
    if (old.kind !== now.kind) return [...merge([old]), ...merge([undefined, now])];
    const sides = [old.children, now.children];
    const pairs = old.kind === "map" ? byName(sides) : byOrder(sides, id, budget);
    const equal = pairs.map(isEqual);
    const noun = { map: "field", lines: "line" }[old.kind] ?? "item";
    /** @type {Tree[]} */
    const children = [];
    let omitted = 0;
    for (const [at, pair] of pairs.entries()) {
      const it = pair[1];
      const isNear = equal.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).includes(false);
      const isContext = it?.text?.length < 200 && (isNear || it.name === "name");
      omitted = equal[at] && !isContext ? omitted + 1 : 0;
      if (omitted === 0) children.push(...(equal[at] ? [it] : merge(pair)));
      else if (omitted === 1) children.push({ kind: "gap", text: `… 1 unchanged ${noun}` });
      else children.at(-1).text = `… ${omitted} unchanged ${noun}s`;
    }
    return [{ ...now, children }];
  };
  return old === now || isEqual([old, now]) ? [] : merge([old, now]);
}

/**
 * Returns a function that gives equal trees the same number. The order in a map does not count.
 * @type {() => (tree: Tree) => number}
 */
function identities() {
  const [ofContent, ofTree] = [new Map(), new Map()];
  const id = (tree) => {
    if (ofTree.has(tree)) return ofTree.get(tree);
    let content = tree.text;
    if (tree.kind === "map") {
      content = JSON.stringify([...named(tree.children)].map(([n, it]) => `${id(it)} ${n}`).sort());
    } else if (tree.children) content = tree.children.map(id).join();
    content = `${tree.kind} ${content}`;
    if (!ofContent.has(content)) ofContent.set(content, ofContent.size);
    if (tree.children) ofTree.set(tree, ofContent.get(content));
    return ofContent.get(content);
  };
  return id;
}

/**
 * Fields by their names, which are numbered because they can repeat.
 * @type {(fields: Tree[]) => Map<string, Tree>}
 */
function named(fields) {
  const counts = new Map();
  return new Map(fields.map((it) => [`${add(counts, it.name, 1)} ${it.name}`, it]));
}

/** @type {<T>(counts: Map<T, number>, key: T, step: number) => number} */
const add = (counts, key, step) => counts.set(key, (counts.get(key) ?? 0) + step).get(key);

/** @type {(sides: Tree[][]) => Pair[]} */
function byName(sides) {
  const [old, now] = sides.map(named);
  const removed = [...old].filter(([name]) => !now.has(name)).map(([, it]) => [it]);
  return [...now].map(([name, it]) => [old.get(name), it]).concat(removed);
}

/**
 * Pairs items that are equal or have the same field `name`, and those between them in their order.
 * @type {(sides: Tree[][], id: (tree: Tree) => number, budget: { cells: number }) => Pair[]}
 */
function byOrder([old, now], id, budget) {
  const [a, b] = [old, now].map((items) => items.map((it) => id(child(it, "name") ?? it)));
  const cells = (a.length + 1) * (b.length + 1);
  const fits = cells <= budget.cells;
  if (fits) budget.cells -= cells;
  const step = (fits ? longestCommon : greedy)(a, b);
  const pairs = [];
  let [i, j, doneI, doneJ] = [0, 0, 0, 0];
  const pairUpTo = (i, j) => {
    while (doneI < i || doneJ < j) {
      pairs.push([doneI < i ? old[doneI++] : undefined, doneJ < j ? now[doneJ++] : undefined]);
    }
  };
  while (i < a.length && j < b.length) {
    if (a[i] === b[j]) {
      pairUpTo(i++, j++);
      pairUpTo(i, j);
    } else if (step(i, j)) i++;
    else j++;
  }
  pairUpTo(a.length, b.length);
  return pairs;
}

/**
 * Makes a function that says whether to skip `a[i]` rather than `b[j]`, if they differ.
 * @typedef {(a: number[], b: number[]) => (i: number, j: number) => boolean} Alignment
 */

/** @type {Alignment} */
function longestCommon(a, b) {
  const width = b.length + 1;
  const common = new Uint16Array((a.length + 1) * width);
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1, at = i * width + j; j >= 0; j--, at--) {
      const without = Math.max(common[at + width], common[at + 1]);
      common[at] = a[i] === b[j] ? common[at + width + 1] + 1 : without;
    }
  }
  return (i, j) => common[(i + 1) * width + j] >= common[i * width + j + 1];
}

/**
 * Skips the item whose next equal on the other side is further away.
 * @type {Alignment}
 */
function greedy(a, b) {
  const [inA, inB] = [a, b].map((ids) => {
    const places = new Map(ids.map((id) => [id, []]));
    for (let at = ids.length - 1; at >= 0; at--) places.get(ids[at]).push(at);
    return (id, from) => {
      const later = places.get(id) ?? [];
      while (later.at(-1) < from) later.pop();
      return (later.at(-1) ?? Number.POSITIVE_INFINITY) - from;
    };
  });
  return (i, j) => inB(a[i], j) >= inA(b[j], i);
}
