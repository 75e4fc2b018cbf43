// The parts of Node and browsers that clients/js needs and QuickJS lacks. Each has only what
// the client or a short solution uses, because every start of a client parses this code.
import { emit, fail, lineOf, shown } from "./host.js";

class Signal {
  aborted = false;
  /** @type {unknown} */
  reason;
  /** @type {Function | null} */
  onabort = null;
  /** @type {Set<Function>} */
  #listeners = new Set();

  /** @param {string} type @param {Function} listener */
  addEventListener(type, listener) {
    if (type === "abort") this.#listeners.add(listener);
  }

  /** @param {string} _type @param {Function} listener */
  removeEventListener(_type, listener) {
    this.#listeners.delete(listener);
  }

  throwIfAborted() {
    if (this.aborted) throw this.reason;
  }

  /** @param {Signal} signal @param {unknown} reason */
  static end(signal, reason) {
    if (signal.aborted) return;
    Object.assign(signal, { aborted: true, reason });
    const event = { type: "abort", target: signal };
    for (const listener of [signal.onabort, ...signal.#listeners]) {
      if (listener) (async () => listener(event))().catch(fail);
    }
  }

  /** @param {number} ms */
  static timeout(ms) {
    const signal = new Signal();
    setTimeout(Signal.end, ms, signal, named("TimeoutError", "the operation timed out"));
    return signal;
  }

  /** @param {Signal[]} signals */
  static any(signals) {
    const signal = new Signal();
    for (const each of signals) {
      if (each.aborted) Signal.end(signal, each.reason);
      else each.addEventListener("abort", () => Signal.end(signal, each.reason));
    }
    return signal;
  }
}

/** @type {(name: string, message: string) => Error} */
export const named = (name, message) => Object.assign(new Error(message), { name });

const DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/** @type {(binary: string) => string} */
const toBase64 = (binary) =>
  binary.replace(/.{1,3}/gs, (group) => {
    const bits = (group.charCodeAt(0) << 16) | (group.charCodeAt(1) << 8) | group.charCodeAt(2);
    const digits = [18, 12, 6, 0].map((shift) => DIGITS[(bits >> shift) & 63]);
    return digits.fill("=", group.length + 1).join("");
  });

/** @type {(base64: string) => string} */
const fromBase64 = (base64) =>
  base64.replace(/([^=]{2,4})=*/g, (_, group) => {
    const bits = [...group.padEnd(4, "A")].reduce((sum, it) => sum * 64 + DIGITS.indexOf(it), 0);
    return String.fromCharCode(bits >> 16, (bits >> 8) & 255, bits & 255).slice(0, group.length - 1);
  });

/** @type {(...values: unknown[]) => void} */
const log = (...values) => emit({ log: { text: values.map(shown).join(" "), line: lineOf() } });

Object.assign(globalThis, {
  AbortSignal: Signal,
  AbortController: class {
    signal = new Signal();
    /** @param {unknown} reason */
    abort(reason = named("AbortError", "the operation was aborted")) {
      Signal.end(this.signal, reason);
    }
  },
  TextEncoder: class {
    encode(text = "") {
      const binary = unescape(encodeURIComponent(text.toWellFormed()));
      return Uint8Array.from(binary, (letter) => letter.charCodeAt(0));
    }
  },
  TextDecoder: class {
    /** network.js passes the parts of a response as texts. @param {Uint8Array | string} bytes */
    decode(bytes) {
      if (typeof bytes === "string") return bytes;
      const binary = String.fromCharCode(...bytes);
      try {
        return decodeURIComponent(escape(binary));
      } catch {
        return binary.replace(/[\x80-\xff]/g, "\uFFFD");
      }
    }
  },
  // With an empty base, the client's URLs are the gateway's paths.
  URL: class {
    origin = "";
    pathname = "";
    search = "";
  },
  crypto: {
    randomUUID: () =>
      "xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx".replace(/x/g, () => Math.floor(Math.random() * 16).toString(16)),
  },
  atob: fromBase64,
  btoa: toBase64,
  console: { log, info: log, warn: log, error: log, debug: log },
  queueMicrotask: (/** @type {() => void} */ task) => void Promise.resolve().then(task).catch(fail),
});
Reflect.set(Symbol, "asyncDispose", Symbol("asyncDispose"));

/** Replaces `Math.random` by a linear congruential generator. @type {(seed: number) => void} */
export function seedRandom(seed) {
  let state = seed;
  Math.random = () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
}
