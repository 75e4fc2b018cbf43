// Formats a tree as lines of JSON or YAML. They are made one by one, as far as the page shows them.
import { HIDDEN } from "./bytes.js";
import { mentionsSecret } from "./secrets.js";
import { lines } from "./tree.js";

/** @type {Token} */
const MASK = ["secret", "•••••• hidden"];
const NEEDS_QUOTES = /^[^\p{L}\d/_]|: | #|[:\s]$|[\n\t]|^(true|false|null|yes|no|on|off|y|n|)$/iu;
const LIKE_NUMBER = /^(\d[\d_.:eE+TZ-]*|0[xob]\w+)$/;

/** @type {(text: string) => string} */
const visible = (text) =>
  text.replace(HIDDEN, (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** @type {(text: string) => boolean} */
const fitsBlock = (text) => /\n./.test(text) && !/^\s|\n\n$/.test(text) && text.search(HIDDEN) < 0;

/** @type {(text: string, isForced: boolean) => string} */
const quoted = (text, isForced) =>
  isForced || NEEDS_QUOTES.test(text) || text.search(HIDDEN) >= 0 ? JSON.stringify(text) : text;

/**
 * Numbers of fields need no quotes.
 * @type {(name: string, isJson: boolean) => string}
 */
const label = (name, isJson) =>
  visible(quoted(name, isJson || (LIKE_NUMBER.test(name) && !/^[1-9]\d*$/.test(name))));

/** @type {(tree: Tree, isJson: boolean) => string} */
function written({ kind, text, isPlain }, isJson) {
  if (kind !== "string" || isPlain) return visible(text.replace(/\n$/, ""));
  return visible(quoted(text, isJson || LIKE_NUMBER.test(text)));
}

/**
 * A scalar, with a mark on the part in which it differs from the one in its place.
 * @type {(tree: Tree, isJson: boolean) => Token[]}
 */
function scalar(tree, isJson) {
  const { kind, other } = tree;
  const text = written(tree, isJson);
  if (!other) return [[kind, text]];
  const others = written(other, isJson);
  const most = Math.min(text.length, others.length);
  let [head, tail] = [0, 0];
  while (head < most && text[head] === others[head]) head++;
  while (head + tail < most && text.at(-1 - tail) === others.at(-1 - tail)) tail++;
  // A character that takes two places is marked as a whole.
  const splits = (place) => Number(text.codePointAt(place - 1) > 0xffff);
  const ends = [0, head - splits(head), text.length - tail + splits(text.length - tail)];
  return [kind, "mark", kind].map((kind, at) => [kind, text.slice(ends[at], ends[at + 1])]);
}

/** @type {(tree: Tree, syntax: string, reveals: boolean) => Generator<Line>} */
export function print(tree, syntax, reveals) {
  const isJson = syntax === "json";
  /**
   * `lead` begins the first line, `indent` all further ones, and `comma` ends the last one.
   * @type {(tree: Tree, lead: string, indent: string, comma: string, outer?: Line["change"])
   *   => Generator<Line>}
   */
  function* part(tree, lead, indent, comma, outer) {
    const { name, change = outer } = tree;
    const isHidden = tree.isSecret && !reveals;
    const isBlock = !isJson && !isHidden && tree.kind === "string" && fitsBlock(tree.text);
    const { kind, children } = isBlock ? lines(tree.text) : tree;
    /** @type {Token[]} */
    const head = [["", lead]];
    if (name !== undefined) head.push(["name", label(name, isJson)], ["", ": "]);
    /** @type {(...tokens: Token[]) => Line} */
    const line = (...tokens) => ({ tokens, change });
    if (!children) {
      const tokens = isHidden ? [MASK] : scalar(tree, isJson);
      if (kind !== "gap") tokens.push(["", comma]);
      if (tree.comment && !isHidden) tokens.push(["comment", `  # ${tree.comment}`]);
      return yield line(...head, ...tokens);
    }
    const brackets = { map: "{}", list: "[]" }[kind] ?? "";
    if (children.length === 0) return yield line(...head, ["", brackets + comma]);
    const hasBrackets = isJson && brackets !== "";
    const hasHead = hasBrackets || name !== undefined || (kind === "lines" && lead !== "");
    const block = children.at(-1).text?.endsWith("\n") ? "|" : "|-";
    if (hasHead) yield line(...head, ["", hasBrackets ? brackets[0] : brackets ? "" : block]);
    const dash = kind === "list" && !isJson ? "- " : "";
    const inner = hasHead && !dash ? `${indent}  ` : indent;
    for (const [place, it] of children.entries()) {
      if (kind === "documents" && place > 0) yield line(["comment", "---"]);
      // A changed scalar takes two places, which stand for one.
      const isFirst = place === Number(it.change === "ins" && "other" in it);
      const isLast = place === children.length - 1 - Number(it.change === "del" && "other" in it);
      const start = (isFirst && !hasHead ? lead : inner) + dash;
      const end = hasBrackets && !isLast ? "," : "";
      yield* part(it, start, dash ? `${inner}  ` : inner, end, change);
    }
    if (hasBrackets) yield line(["", indent + brackets[1] + comma]);
  }
  return part(tree, "", "", "");
}

/**
 * Highlights YAML as it is written.
 * @type {(decoded: Decoded, reveals: boolean) => Generator<Line>}
 */
export function* highlight({ tree, source }, reveals) {
  let end = 0;
  /** @type {(kind: string, span: number[], isSecret?: boolean) => Generator<Token>} */
  function* upTo(kind, [from, to], isSecret) {
    for (const text of source.slice(end, from).split(/(#.*)/)) {
      yield mentionsSecret(text) && !reveals ? MASK : [text[0] === "#" ? "comment" : "", text];
    }
    const text = source.slice(from, to).trimEnd();
    yield isSecret && !reveals ? MASK : [kind, text];
    end = from + text.length;
  }
  /** @type {(tree: Tree) => Generator<Token>} */
  function* all(it) {
    if (it.nameSpan) yield* upTo("name", it.nameSpan);
    if (it.span) yield* upTo(it.kind, it.span, it.isSecret);
    for (const inner of it.children ?? []) yield* all(inner);
    if (it === tree) yield* upTo("", [source.length, source.length]);
  }
  /** @type {Token[]} */
  const tokens = [];
  for (const [kind, text] of all(tree)) {
    for (const [place, piece] of text.split("\n").entries()) {
      if (place > 0) yield { tokens: tokens.splice(0) };
      if (piece) tokens.push([kind, piece]);
    }
  }
  if (tokens.length > 0) yield { tokens };
}
