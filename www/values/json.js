// Decodes JSON. The browser checks it; the tree keeps all digits, repeated names and their order.
import { DEPTH, spend, string, word } from "./tree.js";

const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}]+/g;

/**
 * Throws if the text is not JSON.
 * @type {(text: string) => Tree}
 */
export function json(text) {
  JSON.parse(text);
  const tokens = text.matchAll(TOKENS);
  const next = () => tokens.next().value;
  /** @type {(first: RegExpExecArray, depth: number) => Tree} */
  const read = ({ 0: token, index }, depth) => {
    spend();
    if (token[0] === '"') return string(JSON.parse(token));
    if (!"[{".includes(token)) return { kind: /\d/.test(token) ? "number" : "word", text: token };
    for (let open = 1; depth >= DEPTH; ) {
      const last = next();
      open += Number("[{".includes(last[0])) - Number("]}".includes(last[0]));
      if (open === 0) return word(text.slice(index, last.index + 1));
    }
    const children = [];
    for (let item = next(); !"]}".includes(item[0]); item = next()) {
      const value = read(token === "{" ? next() : item, depth + 1);
      if (token === "{") value.name = JSON.parse(item[0]);
      children.push(value);
    }
    return { kind: token === "{" ? "map" : "list", children };
  };
  return read(next(), 0);
}
