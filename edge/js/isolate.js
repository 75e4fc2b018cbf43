// Divides the memory of an isolate among the stores whose objects the platform has put into it.

/** What the members of several stores may claim together. It is less than a single store has
 * (edge/src/memory.rs), because claims are estimates. */
const SHARED_BYTES = 96 * 1024 * 1024;
/** Above this, idle members give up their memory, so that the others have room for requests. */
const IDLE_BYTES = 64 * 1024 * 1024;
/** A member that is not idle runs more often than this, unless the platform has ended its object. */
const GONE_MILLIS = 60_000;

/** What a member is expected to need until it has started: an empty one's memory and a margin. */
const START_BYTES = 8 * 1024 * 1024;
/** A member that is still busy this long after its start is not expected to make room soon. It is
 * longer than a member stays awake after a write (edge/src/hibernation.rs). */
const BRIEF_MILLIS = 7_000;
/** A waiting member polls, because the platform ties a promise to the object that has made it. */
const POLL_MILLIS = 20;
const WAIT_MILLIS_MAX = 30_000;

/** @type {Map<string, WeakRef<Tenant>>} By their objects' IDs; the last one to run at the end. */
const tenants = new Map();

/** The bytes of JavaScript's memory that the clients' WebSockets of all members take. */
export function socketBytes() {
  const running = [...tenants.values()].map((known) => known.deref()?.runner);
  return running.reduce((sum, runner) => sum + (runner?.socketBytes ?? 0), 0);
}

/** A member, as the other members in its isolate see it. */
export class Tenant {
  #self = new WeakRef(this);
  #ranAt = 0;
  #admittedAt = -Infinity;
  /** @type {Promise<void> | undefined} Set while the member waits for its turn to start. */
  #turn;

  /**
   * @param {string} id that of the object @param {string} store
   * @param {import("./runner.js").Runner} runner
   */
  constructor(id, store, runner) {
    this.id = id;
    this.store = store;
    this.runner = runner;
  }

  /**
   * Runs `work`, which may load the member's module, once the isolate has room for that. Members
   * that all loaded at once would leave each other too little memory to start. Calls keep their
   * order.
   * @template T @param {() => T} work @returns {Promise<Awaited<T>>}
   */
  async inTurn(work) {
    if (this.runner.settings.members > 1) return await work();
    if (this.#turn === undefined && this.runner.memory === 0) {
      if (this.#mustWait()) this.#turn = this.#waitForRoom();
      else this.#admit();
    }
    if (this.#turn !== undefined) await this.#turn;
    return await work();
  }

  async #waitForRoom() {
    const end = Date.now() + WAIT_MILLIS_MAX;
    do await new Promise((resolve) => setTimeout(resolve, POLL_MILLIS));
    while (Date.now() < end && this.#mustWait());
    this.#turn = undefined;
    this.#admit();
  }

  /** Whether busy members leave too little memory, and some of them should finish soon. Otherwise
   * the member itself decides whether it fits (edge/src/isolate.rs). */
  #mustWait() {
    const now = Date.now();
    let [taken, isPassing] = [0, false];
    for (const known of tenants.values()) {
      const other = known.deref();
      if (other === undefined || other.id === this.id || other.runner.isIdle) continue;
      taken += Math.max(other.runner.need, other.runner.isServing ? 0 : START_BYTES);
      isPassing ||= now < other.#admittedAt + BRIEF_MILLIS;
    }
    return isPassing && taken + START_BYTES > SHARED_BYTES;
  }

  /** Lets the others see the member before its first step. */
  #admit() {
    this.#admittedAt = this.#ranAt = Date.now();
    tenants.delete(this.id);
    tenants.set(this.id, this.#self);
  }

  /** Unloads idle members if necessary, and returns the bytes that other stores leave to this
   * member in its next step; undefined if there are no others. */
  makeRoom() {
    this.#ranAt = Date.now();
    tenants.delete(this.id);
    const others = [];
    for (const [id, known] of tenants) {
      const other = known.deref();
      const isGone = other && !other.runner.isIdle && this.#ranAt > other.#ranAt + GONE_MILLIS;
      if (!other?.runner.memory || isGone) tenants.delete(id);
      else if (other.store !== this.store) others.unshift(other.runner);
    }
    tenants.set(this.id, this.#self);
    if (others.length === 0) return undefined;
    // All members of a store have the same keys, and may be in this isolate.
    const { members } = this.runner.settings;
    const own = this.runner.need * members;
    let taken = others.reduce((sum, other) => sum + (other.isIdle ? 0 : other.claim), 0);
    for (const idle of others.filter((other) => other.isIdle)) {
      if (own + taken + idle.memory > IDLE_BYTES) idle.unload();
      taken += idle.memory;
    }
    return taken === 0 ? undefined : Math.max(0, SHARED_BYTES - taken) / members;
  }
}
