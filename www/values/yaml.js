// Decodes YAML from the events of a parser in WebAssembly (web/yaml).
import init, { events } from "./coracle-yaml.js";
import { DEPTH, spend } from "./tree.js";

await init({ module_or_path: fetch(new URL("coracle-yaml.wasm", import.meta.url)) });

const NUMBER = /^[-+]?(\.?\d[\d_.]*(e[-+]?\d+)?|0[xo][\da-f]+)$/i;
const WORD = /^(true|false|null|~|)$/i;

/**
 * The position of a scalar without its tag, anchor and comments, which the parser includes.
 * @type {(text: string, from: number, to: number) => number[]}
 */
function narrowed(text, from, to) {
  const start = from + /^(?:[&!]\S*\s*|#.*\s*)*(?:[|>].*\s*)?/.exec(text.slice(from, to))[0].length;
  const isBlock = /(^|\s)[|>]/.test(text.slice(from, start));
  const quoted = !isBlock && /^("(\\.|[^"\\])*"|'(''|[^'])*')/s.exec(text.slice(start, to));
  return [start, quoted ? start + quoted[0].length : to];
}

/**
 * Returns nothing unless the text has maps or lists, with scalars as names.
 * @type {(text: string) => Partial<Decoded> | undefined}
 */
export function yaml(text) {
  // The parser counts characters, of which some take two places in a string.
  const places = [0];
  for (const letter of text) places.push(places.at(-1) + letter.length);
  /** @type {Tree[]} */
  const open = [{ kind: "documents", children: [] }];
  const between = [];
  let [name, end, isFolded] = [undefined, 0, false];
  for (const [kind, from, to, value] of JSON.parse(events(text) ?? "[]")) {
    if (kind === "end") {
      open.pop();
      continue;
    }
    spend();
    const parent = open.at(-1);
    /** @type {Tree} */
    const tree = { kind, name: name?.text, nameSpan: name?.span };
    if (kind === "map" || kind === "list") {
      tree.children = [];
      if (open.push(tree) > DEPTH) return undefined;
    } else {
      const span = narrowed(text, places[from] ?? text.length, places[to] ?? text.length);
      const written = text.slice(...span);
      tree.isPlain = kind !== "string";
      tree.text = kind === "alias" ? written : value;
      tree.kind = tree.isPlain && NUMBER.test(value) ? "number" : "string";
      if (tree.isPlain && WORD.test(value)) tree.kind = "word";
      isFolded ||= tree.isPlain && written.includes("\n");
      if (written) {
        between.push(text.slice(end, span[0]));
        [tree.span, end] = [span, span[1]];
      }
    }
    name = parent.kind === "map" && !name ? tree : undefined;
    if (name?.children) return undefined;
    if (!name) parent.children.push(tree);
  }
  const { children } = open[0];
  if (!children.some((it) => it.children)) return undefined;
  const remarks = [...between, text.slice(end)].join("\n").match(/[#%].*|[&!]\S*/g) ?? [];
  const source = remarks.length > 0 || isFolded ? text : undefined;
  return { format: "YAML", tree: children.length > 1 ? open[0] : children[0], source, remarks };
}
