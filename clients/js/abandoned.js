// Lets read-only transactions finish after their caller has stopped waiting. etcd 3.5.0 to 3.5.6
// panic if one is cancelled while it reads (https://github.com/etcd-io/etcd/issues/14110).
import { Code, EtcdError } from "./errors.js";
import { Scope } from "./scope.js";

/** @import { Message } from "./endpoint.js" */

/** After this time the connection is presumed dead, and is closed. It is several times etcd's own
 * request timeout. */
const FINISH_MS = 30_000;
/** While an endpoint has this many abandoned requests, it gets no further ones of their kind. */
const REQUESTS_MAX = 64;

/** `call` passes any JSON, with either spelling of the names. @param {Message} message */
export function isReadOnlyTxn({ path, request }) {
  if (!/\/kv\/txn\b/.test(path)) return false;
  const { success, failure } = Object(request);
  return [success ?? [], failure ?? []].flat().every((it) => it?.request_range ?? it?.requestRange);
}

/** The requests to one endpoint that are still open although their callers have left. */
export class AbandonedRequests {
  /** @type {Set<{ finished: Promise<unknown>, until: number }>} */
  #open = new Set();

  /**
   * Returns the result of `send`, or throws when `caller` ends. The request outlives `caller`.
   * @template T @param {Scope} caller @param {(scope: Scope) => Promise<T>} send
   */
  async run(caller, send) {
    caller.throwIfEnded();
    const { clock } = caller;
    // In a Worker, a request neither finishes nor times out once its invocation has ended.
    for (const each of this.#open) if (each.until <= clock.now()) this.#open.delete(each);
    if (this.#open.size >= REQUESTS_MAX) {
      const text = `the store has not yet responded to ${REQUESTS_MAX} earlier transactions`;
      throw new EtcdError(Code.Unavailable, text);
    }
    const own = new Scope(clock);
    const result = send(own).finally(() => own.end());
    const abandon = () => {
      const request = { finished: result.catch(() => {}), until: clock.now() + FINISH_MS };
      this.#open.add(request);
      own.onEnd(() => this.#open.delete(request));
      own.limit(FINISH_MS);
    };
    own.onEnd(caller.onEnd(abandon));
    return await caller.race(result);
  }

  /** Resolves when those that are open now have finished. */
  finished() {
    return Promise.all(Array.from(this.#open, ({ finished }) => finished));
  }
}
