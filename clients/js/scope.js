// Cancellation and timers: work runs in a scope, and everything in it stops when the scope ends.
//
// In a scope that has ended, calls return promises that are already rejected. With a compatibility
// date before 2026-03-03, workerd reports those as unhandled unless they get a handler within the
// same microtask. An async function must therefore `return await` a promise, never just return it.
import { Code, EtcdError } from "./errors.js";

/**
 * @typedef {object} Clock the source of all times and timers, in milliseconds
 * @property {() => number} now
 * @property {(callback: () => void, ms: number) => any} setTimeout
 * @property {(timer: any) => void} clearTimeout
 */

/** @type {Clock} */
export const systemClock = {
  now: () => Date.now(),
  setTimeout: (callback, ms) => setTimeout(callback, ms),
  clearTimeout: (timer) => clearTimeout(timer),
};

/** The real time that timers count: it ignores changes of the system's time, and may stand still
 * while the system is suspended. Other clocks have only one time.
 * @param {Clock} clock @returns {number | undefined} */
export const monotonicNow = (clock) =>
  clock === systemClock ? globalThis.performance?.now() : undefined;

/** A longer timer would fire at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** The pause after a number of failures in a row. It varies, so that clients do not act together.
 * @param {number} failures */
export const backoffMs = (failures) =>
  Math.ceil(Math.min(25 * 2 ** failures, 2000) * (0.5 + Math.random() / 2));

/** The callbacks share one listener, because Node warns about more than ten on a signal.
 * @type {WeakMap<AbortSignal, Set<() => void>>} */
const callbacksOf = new WeakMap();

/** @param {AbortSignal} signal @param {() => void} callback @returns {() => void} its removal */
function onAbort(signal, callback) {
  const callbacks = callbacksOf.get(signal) ?? new Set();
  if (!callbacksOf.has(signal)) {
    callbacksOf.set(signal, callbacks);
    signal.addEventListener("abort", () => {
      for (const each of callbacks) each();
    });
  }
  callbacks.add(callback);
  return () => void callbacks.delete(callback);
}

export class Scope {
  /** Made on first use, because a Worker may not make one outside of a request.
   * @type {AbortController | undefined} */
  #controller;
  /** @type {Set<() => void>} */
  #cleanups = new Set();
  #ended = false;
  /** @type {unknown} */
  #reason;
  /** The parent of a branch. @type {Scope | undefined} */
  #trunk;
  /** @type {(() => void) | undefined} */
  #detach;

  /** @param {Clock} clock */
  constructor(clock) {
    this.clock = clock;
  }

  /** @returns {boolean} */
  get ended() {
    return this.#ended || (this.#trunk?.ended ?? false);
  }

  /** @returns {unknown} */
  get reason() {
    return this.#ended ? this.#reason : this.#trunk?.reason;
  }

  /** A child that need not be ended: this scope refers to it only while it contains work. */
  branch() {
    const branch = new Scope(this.clock);
    branch.#trunk = this;
    return branch;
  }

  /** Aborts when the scope ends. @returns {AbortSignal} */
  get signal() {
    this.#controller ??= new AbortController();
    if (this.ended) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  /** A scope that ends with this one, or with one of the signals.
   * @param {(AbortSignal | undefined)[]} signals */
  child(...signals) {
    const child = new Scope(this.clock);
    child.onEnd(this.onEnd(() => child.end(this.reason)));
    for (const signal of signals) {
      if (signal?.aborted) child.end(signal.reason);
      else if (signal) child.onEnd(onAbort(signal, () => child.end(signal.reason)));
    }
    return child;
  }

  /** @param {unknown} [reason] */
  end(reason) {
    if (this.#ended) return;
    this.#ended = true;
    this.#reason = reason;
    this.#detach?.();
    for (const cleanup of this.#cleanups) cleanup();
    this.#cleanups.clear();
    this.#controller?.abort(reason);
  }

  throwIfEnded() {
    if (this.ended) throw this.reason;
  }

  /** @param {() => void} cleanup @returns {() => void} its removal */
  onEnd(cleanup) {
    if (this.ended) cleanup();
    else this.#cleanups.add(cleanup);
    if (!this.ended) this.#detach ??= this.#trunk?.onEnd(() => this.end(this.reason));
    return () => {
      this.#cleanups.delete(cleanup);
      if (this.#cleanups.size > 0) return;
      this.#detach?.();
      this.#detach = undefined;
    };
  }

  /** @param {number} ms @param {() => void} callback @returns {() => void} its cancellation */
  after(ms, callback) {
    /** @type {unknown} */
    let timer;
    /** @param {number} rest */
    const set = (rest) => {
      const fire = () => {
        if (rest > TIMER_MS_MAX) return set(rest - TIMER_MS_MAX);
        forget();
        callback();
      };
      timer = this.clock.setTimeout(fire, Math.max(0, Math.min(rest, TIMER_MS_MAX)));
    };
    set(ms);
    const forget = this.onEnd(() => this.clock.clearTimeout(timer));
    return () => {
      forget();
      this.clock.clearTimeout(timer);
    };
  }

  /** Ends the scope after a time. @param {number} ms @returns {() => void} the cancellation */
  limit(ms) {
    const text = `the store did not answer within ${Math.round(ms)} ms`;
    return this.after(ms, () => this.end(new EtcdError(Code.DeadlineExceeded, text)));
  }

  /** The result of `work`, unless the scope ends first.
   * @template T @param {Promise<T>} work @returns {Promise<T>} */
  race(work) {
    return new Promise((resolve, reject) => {
      const forget = this.onEnd(() => reject(this.reason));
      Promise.resolve(work).then(resolve, reject).finally(forget);
    });
  }

  /** @param {number} ms @returns {Promise<void>} */
  sleep(ms) {
    return this.race(new Promise((resolve) => this.after(ms, () => resolve(undefined))));
  }
}
