// The time of a store for tests and of its clients.
import { MessageChannel } from "node:worker_threads";

/**
 * Runs `work` in a later turn of the event loop. Test frameworks replace `setImmediate`, also in
 * `node:timers`, and may have done so before this module is loaded.
 * @param {() => void} work
 */
function later(work) {
  const { port1, port2 } = new MessageChannel();
  port1.once("message", () => {
    port1.close();
    work();
  });
  port2.postMessage(0);
}

/** A clock whose timers run in order when it is advanced. Those without a delay run at once. */
export class TestClock {
  #now;
  /** @type {Set<{ at: number, work: () => void }>} */
  #timers = new Set();
  /** The number of timers without a delay that have run. */
  #immediate = 0;
  #pending = 0;
  /** The end of the advances so far, which run one after the other. */
  #advanced = Promise.resolve();
  /** @type {import("./timers.js").ApplicationTimers | undefined} Also fired by this clock. */
  application;

  /** @param {number} now */
  constructor(now) {
    this.#now = now;
  }

  now = () => this.#now;

  /** @param {() => void} work @param {number} millis */
  setTimeout = (work, millis) => {
    const timer = { at: this.#now + millis, work };
    this.#timers.add(timer);
    if (millis > 0) return timer;
    this.#pending += 1;
    later(() => {
      this.#pending -= 1;
      this.#immediate += 1;
      if (this.#timers.delete(timer)) work();
    });
    return timer;
  };

  /** @param {any} timer */
  clearTimeout = (timer) => void this.#timers.delete(timer);

  /** Waits until the store and its clients have nothing to do at this time. */
  async settle() {
    for (let quiet = 0; quiet < 2; ) {
      const before = this.#immediate;
      await new Promise((resolve) => later(() => resolve(0)));
      quiet = this.#pending === 0 && before === this.#immediate ? quiet + 1 : 0;
    }
  }

  /** Moves on to the next timer and runs it, or moves on to `end` and returns false.
   * @param {number} end */
  runNext(end) {
    // Time moves only here, so these started at the current time. Each runs in its own turn of the
    // event loop, where an exception is uncaught, as that of a real timer is.
    for (const { millis, fire } of this.application?.takeNew() ?? []) {
      this.setTimeout(() => this.setTimeout(fire, 0), millis);
    }
    const [next] = [...this.#timers].filter(({ at }) => at <= end).sort((a, b) => a.at - b.at);
    this.#now = Math.max(this.#now, next?.at ?? end);
    if (next === undefined) return false;
    this.#timers.delete(next);
    next.work();
    return true;
  }

  /** @param {number} millis */
  async advance(millis) {
    if (!Number.isFinite(millis) || millis < 0) {
      const given = typeof millis === "string" ? `the string "${millis}"` : String(millis);
      throw new RangeError(`advance needs a number of milliseconds, 0 or more, not ${given}`);
    }
    this.#advanced = this.#advanced.then(async () => {
      const end = this.#now + millis;
      do await this.settle();
      while (this.runNext(end));
    });
    await this.withoutRealTime(() => this.#advanced);
  }

  /** Runs `work`, during which only this clock fires the application's timers.
   * @template T @param {() => Promise<T>} work */
  async withoutRealTime(work) {
    const { application } = this;
    application?.hold();
    try {
      return await work();
    } finally {
      for (const { elapse } of application?.release() ?? []) this.setTimeout(elapse, 0);
    }
  }
}
