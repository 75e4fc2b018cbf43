// Converts keys, values and ranges to and from the gateway's JSON.

import { checked, described, isRecord } from "./options.js";

/** @typedef {string | Uint8Array} Data text, which is stored as UTF-8, or bytes */
/** @typedef {{ prefix: Data } | { from: Data, to?: Data }} Range `to` is not included */
/** @typedef {Data | Range} Keys one key, or a range */

/**
 * @typedef {object} Entry a key with its value
 * @property {string} key
 * @property {string} value
 * @property {Uint8Array} keyBytes
 * @property {Uint8Array} valueBytes
 * @property {number} createRevision
 * @property {number} modRevision
 * @property {number} version
 * @property {string | undefined} lease the ID in decimal, which is too large for a number
 */

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true, fatal: false });
/** The bytes that are converted in one call. Each is an argument, and uses the stack. */
const CHUNK_BYTES = 8192;
/** The lowest key. As the end of a range, it means that there is no end. */
export const ZERO = "AA==";

/** @param {Data} data */
function bytesOf(data) {
  if (typeof data === "string") return encoder.encode(data);
  if (ArrayBuffer.isView(data)) {
    return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
  }
  throw new TypeError(`a key or value must be a string or a Uint8Array, not ${described(data)}`);
}

/** @param {Data} data */
export function encode(data) {
  const bytes = bytesOf(data);
  let binary = "";
  for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
    binary += Reflect.apply(String.fromCharCode, null, bytes.subarray(start, start + CHUNK_BYTES));
  }
  return btoa(binary);
}

export function decode(base64 = "") {
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

/** @param {Keys} keys @returns {keys is Range} */
export const isRange = (keys) => isRecord(keys);

/** @param {Keys} keys @returns {{ key: string, range_end?: string }} */
export function encodeKeys(keys) {
  if (!isRange(keys)) return { key: encode(keys) };
  if (!("prefix" in keys)) {
    checked(keys, "a range", "from", "to");
    if (keys.from === undefined) throw new TypeError("a range needs prefix or from");
    const key = encode(keys.from) || ZERO;
    if (keys.to === undefined) return { key, range_end: ZERO };
    const end = encode(keys.to);
    // For etcd, these two ends mean one key and all further keys.
    if (end === "" || end === ZERO) throw new RangeError("no key is below the end of this range");
    return { key, range_end: end };
  }
  checked(keys, "a range with a prefix", "prefix");
  const prefix = bytesOf(keys.prefix);
  let length = prefix.length;
  while (prefix[length - 1] === 0xff) length--;
  const end = prefix.slice(0, length);
  if (length > 0) end[length - 1]++;
  return { key: encode(prefix) || ZERO, range_end: encode(end) || ZERO };
}

/** The keys of a deletion. An end that is undefined by mistake would delete all further keys.
 * @param {Keys} keys */
export function encodeDeleted(keys) {
  if (isRange(keys) && !("prefix" in keys) && "to" in keys && keys.to === undefined) {
    throw new TypeError("the to of a deletion is undefined: omit it to delete all further keys");
  }
  return encodeKeys(keys);
}

/** The first key after this one. @param {Uint8Array} key */
export function successor(key) {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/** @param {any} kv @returns {Entry} */
export function entryOf(kv) {
  const [keyBytes, valueBytes] = [decode(kv.key), decode(kv.value)];
  const entry = {
    key: decoder.decode(keyBytes),
    value: decoder.decode(valueBytes),
    keyBytes,
    valueBytes,
    createRevision: Number(kv.create_revision ?? 0),
    modRevision: Number(kv.mod_revision ?? 0),
    version: Number(kv.version ?? 0),
    lease: kv.lease === "0" ? undefined : kv.lease,
  };
  // Logs and JSON show the text only.
  const hidden = { enumerable: false };
  return Object.defineProperties(entry, { keyBytes: hidden, valueBytes: hidden });
}

/** @param {any} response @returns {Entry[]} */
export const entriesOf = (response) => (response?.kvs ?? []).map(entryOf);

/** @param {any} response */
export const revisionOf = (response) => Number(response.header?.revision ?? 0);
