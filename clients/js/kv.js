// Reads of many keys, and transactions.
import { encode, encodeDeleted, encodeKeys, entriesOf, revisionOf, successor } from "./encoding.js";
import { Code, hasCode, isTransient, replaced } from "./errors.js";
import { checked, described, isRecord, revisionIn } from "./options.js";

/** @import { Data, Entry, Keys, Range } from "./encoding.js" */
/** @import { Transport } from "./transport.js" */

/** @typedef {string | bigint | { id: string }} LeaseId a lease, or its ID */

/**
 * @typedef {object} ListOptions
 * @property {number} [revision] the revision to read (default: the current one)
 * @property {number} [limit] the most entries to return
 * @property {boolean} [keysOnly] leaves the values empty
 * @property {number} [pageSize] the most entries in one response (default: 1,000, and more
 *   while responses are small)
 * @property {AbortSignal} [signal]
 */

/**
 * @typedef {{ key: Keys, is?: "=" | "!=" | "<" | ">" } & (
 *   { value: Data } | { version: number } | { createRevision: number } |
 *   { modRevision: number } | { lease: LeaseId })} Comparison
 */

/**
 * @typedef {{ get: Keys } | { put: Data, value: Data, lease?: LeaseId } | { delete: Keys }
 * } Operation
 */

/**
 * @typedef {object} Transaction
 * @property {Comparison[]} [compare]
 * @property {Operation[]} [success] is carried out if all comparisons hold
 * @property {Operation[]} [failure] is carried out otherwise
 */

/**
 * @typedef {object} Outcome
 * @property {boolean} succeeded whether all comparisons held
 * @property {number} revision
 * @property {{ entries: Entry[], deleted: number }[]} results one for each operation
 */

/** @typedef {{ entries: Entry[], revision: number, cluster: string | undefined }} Listing */

/** After a smaller page, the next one has twice the entries. Each counts with some overhead. */
const [SMALL_PAGE_BYTES, ENTRY_BYTES] = [2 * 1024 * 1024, 100];

/** @param {LeaseId} lease */
export function idOf(lease) {
  const id = typeof lease === "object" ? lease?.id : lease;
  if (typeof id === "bigint" || (typeof id === "string" && /^-?\d+$/.test(id))) return String(id);
  const expected = "the ID of a lease must be a bigint or a string of digits";
  throw new TypeError(`${expected}, not ${described(lease)}`);
}

/** @param {Data} key @param {Data} value @param {LeaseId} [lease] @returns {object} */
export const putRequest = (key, value, lease) => ({
  key: encode(key),
  value: encode(value),
  lease: lease === undefined ? undefined : idOf(lease),
});

/** @param {Transport} transport @param {object} request @param {AbortSignal} [signal] */
export const range = (transport, request, signal) =>
  transport.call("/v3/kv/range", request, { signal, repeatable: true });

/**
 * @param {Transport} transport @param {Range} keys @param {ListOptions} options
 * @returns {Promise<Listing>}
 */
export async function list(transport, keys, options) {
  checked(options, "list", "revision", "limit", "keysOnly", "pageSize", "signal");
  const { limit = Infinity, keysOnly, signal } = options;
  let { pageSize = 1000 } = options;
  let revision = revisionIn(options.revision ?? 0);
  // For etcd, a limit of 0 is no limit.
  if (!(limit >= 1 && pageSize >= 1)) throw new RangeError("limit and pageSize must be positive");
  let mayGrow = options.pageSize === undefined;
  const rest = encodeKeys(keys);
  /** @type {Entry[]} */
  const entries = [];
  /** @type {string | undefined} */
  let cluster;
  for (;;) {
    const size = Math.min(pageSize, limit - entries.length);
    let page;
    try {
      const request = { ...rest, revision, limit: size, keys_only: keysOnly };
      page = await range(transport, request, signal);
    } catch (error) {
      if (size === 1 || !hasCode(error, Code.ResourceExhausted) || isTransient(error)) throw error;
      [pageSize, mayGrow] = [Math.ceil(size / 4), false];
      continue;
    }
    revision ||= revisionOf(page);
    cluster ??= page.header?.cluster_id;
    if (cluster !== page.header?.cluster_id) throw replaced();
    let bytes = 0;
    for (const entry of entriesOf(page)) {
      entries.push(entry);
      bytes += ENTRY_BYTES + entry.keyBytes.length + entry.valueBytes.length;
    }
    // For each page, the store counts all remaining keys.
    if (mayGrow && bytes < SMALL_PAGE_BYTES) pageSize *= 2;
    if (!page.more || entries.length >= limit) return { entries, revision, cluster };
    rest.key = encode(successor(entries[entries.length - 1].keyBytes));
  }
}

const RESULTS = { "=": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER" };

/** @param {unknown} given */
function digits(given) {
  if (typeof given !== "object" && /^-?\d+$/.test(String(given))) return String(given);
  throw new TypeError(`a version or revision is a whole number, 0 for a missing key: ${given}`);
}

/** For each property of a comparison: etcd's target and field, and the conversion.
 * @type {Record<string, [string, string, (given: any) => string] | undefined>} */
const TARGETS = {
  value: ["VALUE", "value", encode],
  version: ["VERSION", "version", digits],
  createRevision: ["CREATE", "create_revision", digits],
  modRevision: ["MOD", "mod_revision", digits],
  lease: ["LEASE", "lease", idOf],
};

/** @param {Comparison} comparison */
export function encodeComparison(comparison) {
  if (!isRecord(comparison)) {
    throw new TypeError(`a comparison or guard must be an object, not ${described(comparison)}`);
  }
  const { key, is = "=", ...rest } = comparison;
  const given = Object.entries(rest);
  const known = given.length === 1 && TARGETS[given[0][0]];
  if (!known) throw new TypeError(`a comparison needs one of ${Object.keys(TARGETS).join(", ")}`);
  if (!Object.hasOwn(RESULTS, is)) {
    throw new TypeError(`a comparison is "=", "!=", "<" or ">", not "${is}"`);
  }
  const [target, field, convert] = known;
  return { ...encodeKeys(key), result: RESULTS[is], target, [field]: convert(given[0][1]) };
}

/** @param {Operation} operation */
function encodeOperation(operation) {
  if (!isRecord(operation)) {
    throw new TypeError(`an operation must be an object, not ${described(operation)}`);
  }
  if ("get" in operation) {
    return { request_range: encodeKeys(checked(operation, "a get in a transaction", "get").get) };
  }
  if ("delete" in operation) {
    checked(operation, "a delete in a transaction", "delete");
    return { request_delete_range: encodeDeleted(operation.delete) };
  }
  if (!("put" in operation)) throw new TypeError("an operation needs get, put or delete");
  checked(operation, "a put in a transaction", "put", "value", "lease");
  return { request_put: putRequest(operation.put, operation.value, operation.lease) };
}

/** @template T @param {string} name @param {T[]} items @param {(item: T) => object} encodeItem */
function encodeAll(name, items, encodeItem) {
  // `map` would skip the holes of an array.
  if (Array.isArray(items)) return Array.from(items, encodeItem);
  throw new TypeError(`${name} of a transaction must be an array, not ${described(items)}`);
}

/**
 * @param {Transport} transport @param {Transaction} transaction
 * @param {{ signal?: AbortSignal, repeatable?: boolean }} options
 * @returns {Promise<Outcome>}
 */
export async function txn(transport, transaction, { signal, repeatable }) {
  if (typeof transaction === "function") throw new TypeError("pass a function to transact, not txn");
  if (!isRecord(transaction)) {
    throw new TypeError(`a transaction must be an object, not ${described(transaction)}`);
  }
  const { compare = [], success = [], failure = [], ...rest } = transaction;
  // Ignoring a misspelt `compare` would make the writes unconditional.
  const [unknown] = Object.keys(rest);
  if (unknown) throw new TypeError(`a transaction has compare, success and failure: ${unknown}`);
  if (!(transaction.compare || transaction.success || transaction.failure)) {
    throw new TypeError("a transaction needs compare, success or failure");
  }
  const request = {
    compare: encodeAll("compare", compare, encodeComparison),
    success: encodeAll("success", success, encodeOperation),
    failure: encodeAll("failure", failure, encodeOperation),
  };
  repeatable ||= [...success, ...failure].every((operation) => "get" in operation);
  const answer = await transport.call("/v3/kv/txn", request, { signal, repeatable });
  return {
    succeeded: answer.succeeded === true,
    revision: revisionOf(answer),
    results: (answer.responses ?? []).map((/** @type {any} */ response) => ({
      entries: entriesOf(response.response_range),
      deleted: Number(response.response_delete_range?.deleted ?? 0),
    })),
  };
}
