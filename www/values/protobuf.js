// Splits protobuf into its fields, and shows them by their numbers if there is no description.
import { hex, inOneLine, plain, toArray } from "./bytes.js";
import { DEPTH, number, spend, string, word } from "./tree.js";

/** @typedef {{ id: number, integer?: bigint, bytes?: Bytes, fixed?: Bytes }} Field */

/** Bytes with a higher number of a field are more likely something else than protobuf. */
const HIGHEST_ID = 100_000;

/**
 * Returns nothing unless all bytes belong to fields.
 * @type {(bytes: Bytes) => Field[] | undefined}
 */
export function fields(bytes) {
  let at = 0;
  const varint = () => {
    for (let shift = 0n, value = 0n; shift < 70n && at < bytes.length; shift += 7n) {
      const byte = bytes.charCodeAt(at++);
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    at = Number.POSITIVE_INFINITY;
    return 0n;
  };
  const take = (length) => {
    at += length;
    return bytes.slice(at - length, at);
  };
  const found = [];
  while (at < bytes.length) {
    spend();
    const tag = Number(varint());
    const [id, type] = [Math.floor(tag / 8), tag % 8];
    if (id === 0 || id > HIGHEST_ID) return undefined;
    if (type === 0) found.push({ id, integer: BigInt.asIntN(64, varint()) });
    else if (type === 2) found.push({ id, bytes: take(Number(varint())) });
    else if (type === 1 || type === 5) found.push({ id, fixed: take(type === 1 ? 8 : 4) });
    else return undefined;
  }
  return at === bytes.length ? found : undefined;
}

/** @type {(found: Field[], depth?: number) => Tree} */
export const numbered = (found, depth = 0) => ({
  kind: "map",
  children: found.map((it) => Object.assign(guess(it, depth + 1), { name: String(it.id) })),
});

/**
 * The likeliest meaning of a field without a description.
 * @type {(field: Field, depth: number) => Tree}
 */
export function guess({ integer, bytes, fixed }, depth) {
  if (integer !== undefined) return number(integer);
  if (fixed) {
    const view = new DataView(toArray(fixed).buffer);
    const float = fixed.length === 8 ? view.getFloat64(0, true) : view.getFloat32(0, true);
    const text = `0x${hex([...fixed].reverse().join(""), "")}`;
    return { kind: "number", text, comment: `as a float: ${float}` };
  }
  // A message that begins with its field 1 begins with a line feed.
  const text = /[^\t\n -\xff]/.test(bytes) ? undefined : plain(bytes);
  const inner = depth < DEPTH && (text === undefined || text[0] === "\n") && fields(bytes);
  spend(bytes.length >> 8);
  if (inner) return numbered(inner, depth);
  return text === undefined ? word(inOneLine(bytes)) : string(text);
}
