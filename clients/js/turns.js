// Lets the transactions of one client take turns after a conflict. If all losers repeated at once,
// the requests would grow with the square of their number. A turn passes on without a timer, so
// this also works while a test's clock stands still. Correctness never depends on the turns: each
// commit still compares the revisions that it has read.

/** @import { Clock, Scope } from "./scope.js" */

/** A function that takes longer lets the next transaction begin. */
const TURN_MS = 1000;

/** The queues of one client and its namespaces. */
class Queues {
  /** For each queue, the end of its last turn. @type {Map<string, Promise<void>>} */
  last = new Map();
  /** When each of the functions began that now run in a turn. @type {Set<number>} */
  running = new Set();
  /** Orders the beginnings of transactions and of their functions. */
  counter = 0;
}

/** @type {WeakMap<Clock, Queues>} */
const queuesOfClocks = new WeakMap();

/** Clients with the same test clock share their queues, because no pause can separate them.
 * @param {Clock} [clock] */
export function queuesFor(clock) {
  const queues = (clock && queuesOfClocks.get(clock)) ?? new Queues();
  if (clock) queuesOfClocks.set(clock, queues);
  return queues;
}

/** One transaction's place in the queues of its keys. */
export class Turn {
  #queues;
  #scope;
  #began;
  /** Set while the transaction has its turn. @type {(() => void) | undefined} */
  #leave;

  /** @param {Queues} queues @param {Scope} scope the transaction's; its end passes the turn on */
  constructor(queues, scope) {
    this.#queues = queues;
    this.#scope = scope;
    this.#began = ++queues.counter;
    scope.onEnd(() => this.pass());
  }

  /** Lets the next transaction begin. */
  pass() {
    this.#leave?.();
    this.#leave = undefined;
  }

  /** Waits for the earlier transactions with one of the keys.
   * @param {string[]} keys @param {number} limitMs after this time, it runs out of turn */
  async wait(keys, limitMs) {
    const { last, running } = this.#queues;
    // A function that began before this transaction may have called it, and would then wait for
    // it. Such transactions have separate queues.
    const caller = [...running].filter((began) => began < this.#began).at(-1);
    const names = keys.map((key) => `${caller} ${key}`);
    const ahead = Promise.all(names.map((name) => last.get(name)));
    let leave = () => {};
    /** @type {Promise<void>} */
    const left = new Promise((resolve) => {
      leave = () => {
        for (const name of names) if (last.get(name) === left) last.delete(name);
        resolve();
      };
    });
    for (const name of names) last.set(name, left);
    const waiting = this.#scope.child();
    try {
      const isNext = await Promise.race([ahead, waiting.sleep(limitMs)]);
      this.#scope.throwIfEnded();
      if (isNext) this.#leave = leave;
      else leave();
    } catch (error) {
      void ahead.then(leave);
      throw error;
    } finally {
      waiting.end();
    }
  }

  /** Runs the transaction's function. @template T @param {() => T | Promise<T>} work */
  async run(work) {
    if (!this.#leave) return await work();
    const { running } = this.#queues;
    const began = ++this.#queues.counter;
    running.add(began);
    const cancel = this.#scope.after(TURN_MS, () => this.pass());
    try {
      return await work();
    } finally {
      cancel();
      running.delete(began);
    }
  }
}
