// Hedged requests: a request that is safe to repeat is sent again while earlier attempts are still
// open, and the first answer counts. A silent member then costs a second, and a slow one still has
// the whole time limit.
import { AddressError, Code, EtcdError, isTransient, unavailable } from "./errors.js";
import { backoffMs } from "./scope.js";

/** @import { Scope } from "./scope.js" */

/** After this time without an answer, the next endpoint gets the request too. */
const NEXT_ENDPOINT_MS = 1000;
/** The most attempts that wait for one endpoint. A new connection may work where an old one hangs,
 * and a load balancer may choose another member for it. */
const OPEN_ATTEMPTS = 5;
const COSTLY_FACTOR = 2.5;

/**
 * Returns the first answer, or throws the first refusal. Each endpoint gets at least one attempt.
 * @template Endpoint, T
 * @param {Scope} parent @param {Endpoint[]} endpoints in the order of preference
 * @param {{ timeoutMs: number, isCostly?: boolean }} pace a costly request is repeated later
 * @param {(attempt: Scope, endpoint: Endpoint, onData: () => void) => Promise<T>} send
 * @returns {Promise<T>}
 */
export function hedge(parent, endpoints, { timeoutMs, isCostly }, send) {
  const scope = parent.child();
  const factor = isCostly ? COSTLY_FACTOR : 1;
  const staggerMs = Math.min(factor * NEXT_ENDPOINT_MS, timeoutMs / endpoints.length);
  const end = scope.clock.now() + timeoutMs;
  let [started, parts] = [0, 0];
  /** The endpoints at which a further attempt is useless. */
  const unusable = new Set();
  const silence = `the store did not answer within ${Math.round(timeoutMs)} ms`;
  /** @type {EtcdError | undefined} */
  let failure;
  /** @type {(answer: T) => void} */
  let resolve;

  /** Runs `work` once no response has made progress for a time.
   * @param {number} ms @param {() => void} work */
  function afterSilence(ms, work, before = parts) {
    scope.after(ms, () => (parts === before ? work() : afterSilence(ms, work)));
  }

  /** @param {number} index */
  function start(index) {
    if (index !== started || index === endpoints.length) return;
    started += 1;
    if (started < endpoints.length) {
      afterSilence(staggerMs, () => start(index + 1));
      // A response that trickles must not postpone the time limit.
      if (index === 0) scope.after(timeoutMs, () => [...endpoints.keys()].forEach(start));
    } else {
      const fail = () => scope.end(failure ?? new EtcdError(Code.DeadlineExceeded, silence));
      scope.after(Math.max(end - scope.clock.now(), staggerMs), fail);
    }
    void attempt(index, 0);
  }

  /** @param {number} index @param {number} earlier the attempts at this endpoint so far */
  async function attempt(index, earlier) {
    if (scope.ended || unusable.has(index)) return;
    let isRepeated = false;
    const repeat = () => {
      if (isRepeated) return;
      isRepeated = true;
      void attempt(index, earlier + 1);
    };
    afterSilence((factor * timeoutMs) / OPEN_ATTEMPTS, repeat);
    const own = scope.child();
    try {
      resolve(await send(own, endpoints[index], () => parts++).finally(() => own.end()));
    } catch (cause) {
      if (scope.ended) return;
      const error = unavailable(cause);
      const isWrong = error instanceof AddressError && !error.mayPass;
      // Cloudflare sets `overloaded` on errors that a repetition would make worse.
      if (isWrong || Object(error.cause).overloaded) unusable.add(index);
      else if (isTransient(error)) failure = error;
      else return scope.end(error);
      if (unusable.size === endpoints.length) return scope.end(error);
      start(index + 1);
      // With one endpoint, the first failure is often a connection that the server had closed.
      if (earlier === 0 && endpoints.length === 1) repeat();
      else scope.after(Math.min(backoffMs(earlier + 1), staggerMs), repeat);
    }
  }

  const answered = new Promise((onAnswer) => {
    resolve = onAnswer;
    start(0);
  });
  return scope.race(answered).finally(() => scope.end("another attempt has the answer"));
}
