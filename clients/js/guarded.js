// Writes that the store applies only while a lock or a leadership is held.
import { LostError } from "./errors.js";
import { encodeComparison } from "./kv.js";
import { Transport } from "./transport.js";

/** @import { CallOptions } from "./gateway.js" */
/** @import { Comparison } from "./kv.js" */
/** @import { Session } from "./lease.js" */

/** For each path of a write, its fields in a transaction and in the response.
 * @type {Record<string, { request: string, response: string } | undefined>} */
const WRITES = {
  "/v3/kv/put": { request: "request_put", response: "response_put" },
  "/v3/kv/deleterange": { request: "request_delete_range", response: "response_delete_range" },
  "/v3/kv/txn": { request: "request_txn", response: "response_txn" },
};

/** Wraps each write in a transaction with the guard, and throws `LostError` if that fails. */
export class GuardedTransport extends Transport {
  #unguarded;
  #session;
  #claim;
  /** @type {Set<Promise<unknown>>} */
  #writes = new Set();

  /** @param {Transport} transport @param {Session} session
   * @param {{ key: string, guard: Comparison }} claim */
  constructor(transport, session, claim) {
    super(transport.gateway, transport.prefix, transport);
    this.#unguarded = transport;
    this.#session = session;
    this.#claim = claim;
  }

  /** @param {string} path @param {object} request @param {CallOptions} options
   * @returns {Promise<any>} */
  async call(path, request, options) {
    this.#session.check();
    const fields = WRITES[path];
    // Of the transactions, only those that read are repeatable.
    if (!fields || options.repeatable) return await this.#unguarded.call(path, request, options);
    const compare = [encodeComparison(this.#claim.guard)];
    const guarded = { compare, success: [{ [fields.request]: request }] };
    // Losing the lock does not abort the write, so that the caller learns its outcome.
    const write = this.#unguarded.call("/v3/kv/txn", guarded, options);
    this.#writes.add(write);
    const { succeeded, responses, header } = await write.finally(() => this.#writes.delete(write));
    if (succeeded) return { ...responses[0][fields.response], header };
    const error = new LostError(`the key ${this.#claim.key} was deleted, so nothing was written`);
    await this.#session.abandon(error);
    throw error;
  }

  /** Resolves when the writes that are in flight have succeeded or failed. */
  settled() {
    return Promise.allSettled(this.#writes);
  }
}
