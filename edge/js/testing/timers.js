// Lets a store's time fire the timers of the application under test.
//
// The timer functions are wrapped, not replaced: each timer still starts in real time, or in the
// test framework's fake time, and fires once, at whichever clock reaches it first. A test that
// sleeps without advancing a store therefore still continues, and the wrappers need no removal.
// Real time waits while a store advances, so that the order of events does not depend on the
// machine's speed. Test frameworks copy the timer functions when they load, so their own timeouts
// stay real.
//
// A timer that the test itself has started, such as a watchdog, must not fire early. By default a
// store therefore takes only timeout signals, short timers, and those that start while it advances.
import { AsyncResource } from "node:async_hooks";
import { syncBuiltinESMExports } from "node:module";
import promises from "node:timers/promises";
import { systemClock } from "../../../clients/js/scope.js";

/** Node fires a timer with a longer or an invalid delay after 1 ms. */
const LONGEST_MILLIS = 2 ** 31 - 1;
/** A shorter timer is a pause, and not a watchdog. */
const WATCHDOG_MILLIS = 1000;
const TIMED_OUT = "The operation was aborted due to timeout";

/** @type {Set<Timer>} */
const pending = new Set();
let lastSerial = 0;
/** @type {Map<unknown, () => void>} By the handle of `setTimeout` or `setInterval`. */
const cancellers = new Map();
/** @type {WeakSet<Function>} */
const wrappers = new WeakSet();
let isBypassed = false;
/** @type {Set<ApplicationTimers>} */
const advancing = new Set();

/** One firing of an application's timer. */
class Timer {
  serial = ++lastSerial;
  /** Whether its real time has passed. */
  hasElapsed = false;
  /** Whether it belongs to `AbortSignal.timeout`. */
  isSignal = false;
  /** The stores that were advancing when it started. */
  startedDuring = [...advancing];
  #work;

  /** @param {unknown} delay @param {() => void} work */
  constructor(delay, work) {
    const given = Number(delay);
    this.millis = given >= 1 && given <= LONGEST_MILLIS ? Math.trunc(given) : 1;
    this.#work = AsyncResource.bind(work);
    pending.add(this);
  }

  fire = () => void (pending.delete(this) && this.#work());

  withdraw = () => void pending.delete(this);

  elapse = () => {
    this.hasElapsed = true;
    if (![...advancing].some((timers) => timers.includes(this))) this.fire();
  };
}

/**
 * Wraps a function with a proxy, which keeps the properties that fake timers and `promisify` read.
 * @param {any} owner @param {string} name @param {(original: any, given: any[]) => unknown} call
 */
function wrap(owner, name, call) {
  if (wrappers.has(owner[name])) return;
  owner[name] = new Proxy(owner[name], {
    apply(original, _, given) {
      const bound = (/** @type {any[]} */ ...all) => Reflect.apply(original, owner, all);
      return isBypassed ? bound(...given) : call(bound, given);
    },
  });
  wrappers.add(owner[name]);
}

/** Runs `work` with the original timer functions. @template T @param {() => T} work */
function bypassing(work) {
  const before = isBypassed;
  isBypassed = true;
  try {
    return work();
  } finally {
    isBypassed = before;
  }
}

/** `setTimeout` or `setInterval`.
 * @param {any} start @param {any[]} given @param {boolean} repeats */
function startTimer(start, [callback, delay, ...rest], repeats) {
  if (typeof callback !== "function") return start(callback, delay, ...rest);
  const clear = repeats ? globalThis.clearInterval : globalThis.clearTimeout;
  const startReal = () => bypassing(() => start(() => timer.elapse(), delay, ...rest));
  /** @type {any} Undefined if a mock calls back before it returns. */
  let handle;
  /** @type {any} A timeout that fires early stops it, and needs another if it is refreshed. */
  let real;
  let [timer, isStopped] = [new Timer(delay, fire), false];
  handle = real = startReal();
  const refreshReal = handle?.refresh;
  cancellers.set(handle, cancel);

  function offer() {
    cancellers.set(handle, cancel);
    return Object.assign(new Timer(delay, fire), { startedDuring: timer.startedDuring });
  }
  function cancel() {
    timer.withdraw();
    cancellers.delete(handle);
    bypassing(() => clear(real));
  }
  function fire() {
    const isEarly = !timer.hasElapsed;
    cancellers.delete(handle);
    // Node's timers can also be cleared with `close`, or by their number.
    if (real?._destroyed && (isEarly || repeats)) return;
    if (repeats) {
      if (isEarly) refreshReal?.call(real);
      timer = offer();
    } else if (isEarly) {
      isStopped = true;
      cancel();
    }
    callback.apply(handle, rest);
  }

  // Node's `fetch` drives all its timeouts by refreshing one timer after it has fired.
  if (refreshReal) {
    handle.refresh = () => {
      if (isStopped) real = handle.hasRef() ? startReal() : startReal().unref();
      else refreshReal.call(real);
      isStopped = false;
      timer.withdraw();
      timer = offer();
      return handle;
    };
  }
  return handle;
}

/** @param {any} clear @param {any[]} given */
function clearTimer(clear, given) {
  cancellers.get(given[0])?.();
  return clear(...given);
}

/** `setTimeout` of `node:timers/promises`. @param {any} original @param {any[]} given */
function sleep(original, [delay, value, options]) {
  /** @param {AbortSignal} signal @returns {Promise<unknown>} */
  const sleepReal = (signal) => bypassing(() => original(delay, value, { ...options, signal }));
  const [signal, real] = [options?.signal, new AbortController()];
  if (signal?.aborted) return sleepReal(signal);
  return new Promise((resolve) => {
    /** @param {unknown} result */
    function finish(result) {
      timer.withdraw();
      signal?.removeEventListener("abort", abort);
      resolve(result);
      real.abort();
    }
    // The original makes the error.
    const abort = () => finish(sleepReal(signal));
    signal?.addEventListener("abort", abort);
    const [timer, slept] = [new Timer(delay, () => finish(value)), sleepReal(real.signal)];
    slept.then(timer.elapse, () => finish(slept));
  });
}

/** `AbortSignal.timeout`. @param {any} original @param {any[]} given */
function timeoutSignal(original, given) {
  const [real, controller] = [bypassing(() => original(...given)), new AbortController()];
  const abort = () => controller.abort(new DOMException(TIMED_OUT, "TimeoutError"));
  const timer = Object.assign(new Timer(given[0], abort), { isSignal: true });
  real.addEventListener("abort", timer.elapse);
  return controller.signal;
}

/** The timers that the application starts from now on. */
export class ApplicationTimers {
  #before = lastSerial;
  /** @type {WeakSet<Timer>} */
  #taken = new WeakSet();
  includesAll = false;
  #advances = 0;

  /** Wraps the functions each time, because fake timers may have replaced or restored them. */
  constructor() {
    wrap(globalThis, "setTimeout", (start, given) => startTimer(start, given, false));
    wrap(globalThis, "setInterval", (start, given) => startTimer(start, given, true));
    wrap(globalThis, "clearTimeout", clearTimer);
    wrap(globalThis, "clearInterval", clearTimer);
    wrap(AbortSignal, "timeout", timeoutSignal);
    wrap(promises, "setTimeout", sleep);
    syncBuiltinESMExports();
    // A client of a real store in the same process must keep real time.
    wrap(systemClock, "setTimeout", (start, given) => bypassing(() => start(...given)));
  }

  /** @param {Timer} timer */
  includes(timer) {
    const isShort = timer.millis < WATCHDOG_MILLIS;
    const counts = timer.isSignal || isShort || timer.startedDuring.includes(this);
    return timer.serial > this.#before && (counts || this.includesAll);
  }

  /** Whether a timer is pending that only real time can fire. */
  hasRealTimers() {
    return [...pending].some((it) => it.serial > this.#before && !this.includes(it));
  }

  /** Returns the pending timers that no earlier call has returned. */
  takeNew() {
    const timers = [...pending].filter((it) => this.includes(it) && !this.#taken.has(it));
    for (const timer of timers) this.#taken.add(timer);
    return timers;
  }

  /** Keeps real time from firing these timers. */
  hold() {
    this.#advances += 1;
    // The caller may still start a watchdog, as in `Promise.race([store.until(…), timeout()])`.
    void Promise.resolve().then(() => this.#advances > 0 && advancing.add(this));
  }

  /** Undoes one `hold`, and returns the timers whose real time has passed meanwhile. */
  release() {
    if (--this.#advances > 0) return [];
    advancing.delete(this);
    return [...pending].filter((timer) => timer.hasElapsed);
  }
}
