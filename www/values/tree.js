// Builds and searches the trees into which all formats are decoded.

/** Parts of a value that are nested more deeply are not decoded. */
export const DEPTH = 64;
/** A value with more fields and items is not decoded, because the page would stand still. */
const PARTS = 250_000;
/** A text's lines after this many count as one. */
const LINES = 100_000;

let partsLeft = 0;

/**
 * Counts the work of the decoder that runs. Throws if it has done too much.
 * @type {(parts?: number) => void}
 */
export function spend(parts = 1) {
  partsLeft -= parts;
  if (partsLeft < 0) throw new RangeError("too many parts");
}

/**
 * Runs a decoder. Returns nothing if it rejects the value.
 * @type {(decoder: () => Partial<Decoded> | undefined) => Partial<Decoded> | undefined}
 */
export function attempt(decoder) {
  partsLeft = PARTS;
  try {
    return decoder();
  } catch {
    return partsLeft < 0 ? { format: "Not formatted: it has too many parts" } : undefined;
  }
}

/** @type {(tree: Tree | undefined, name: string) => Tree | undefined} */
export const child = (tree, name) => tree?.children?.find((it) => it.name === name);

/** @type {(text: string) => Tree} */
export const string = (text) => ({ kind: "string", text });

/** @type {(value: bigint | number) => Tree} */
export const number = (value) => ({ kind: "number", text: String(value) });

/** @type {(text: string) => Tree} */
export const word = (text) => ({ kind: "word", text });

/**
 * Lines keep their line feeds, so that a missing one at the end is a difference.
 * @type {(text: string) => Tree}
 */
export function lines(text) {
  /** @type {Tree[]} */
  const children = [];
  for (let from = 0, to = 0; from < text.length; from = to) {
    to = (children.length < LINES && text.indexOf("\n", from) + 1) || text.length;
    children.push({ kind: "line", text: text.slice(from, to) });
  }
  return { kind: "lines", children };
}
