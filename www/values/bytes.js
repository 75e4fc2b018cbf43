// Converts between bytes and text, with the escapes of web/console/src/escapes.rs.

/** Characters that are invisible or change the direction of the text, except tab and line feed. */
export const HIDDEN = /[^\P{Cc}\n\t]|[\u061c\u200b\u200e\u200f\ufeff\u2028-\u202e\u2060-\u2069]/gu;
/** A character of several bytes in UTF-8, or else one byte that is not printable ASCII. */
const SPECIAL = new RegExp(
  [
    "[\xc2-\xdf]T|(?:\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef]T)T",
    "(?:\xf0[\x90-\xbf]|[\xf1-\xf3]T|\xf4[\x80-\x8f])TT|[^ -~\n\t]",
  ]
    .join("|")
    .replaceAll("T", "[\x80-\xbf]"),
  "g",
);
const DIGITS = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @type {(bytes: Bytes) => Uint8Array<ArrayBuffer>} */
export const toArray = (bytes) => new Uint8Array(bytes.length).map((_, at) => bytes.charCodeAt(at));

/** @type {(bytes: Bytes) => string | undefined} */
export function toText(bytes) {
  try {
    return /[\x80-\xff]/.test(bytes) ? UTF8.decode(toArray(bytes)) : bytes;
  } catch {
    return undefined;
  }
}

/**
 * The bytes as a text that needs no escapes, if they are one.
 * @type {(bytes: Bytes) => string | undefined}
 */
export function plain(bytes) {
  const text = toText(bytes);
  return text?.search(HIDDEN) < 0 ? text : undefined;
}

/** @type {(bytes: Bytes, sign?: string) => string} */
export const hex = (bytes, sign = "\\x") =>
  bytes.replace(/./gs, (byte) => sign + DIGITS[byte.charCodeAt(0)]);

/** @type {(bytes: Bytes) => string} */
export const escaped = (bytes) =>
  bytes
    .replaceAll("\\", "\\\\")
    .replaceAll("\r", "\\r")
    .replace(SPECIAL, (found) =>
      found.length > 1 ? (plain(found) ?? hex(found)) : `\\x${DIGITS[found.charCodeAt(0)]}`,
    );

/** @type {(bytes: Bytes) => string} */
export const inOneLine = (bytes) => escaped(bytes).replace(/[\n\t]/g, (byte) => hex(byte));
