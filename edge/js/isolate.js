// Divides the memory of an isolate among the stores whose objects the platform has put into it.

/** What the members of several stores may claim together. It is less than a single store has
 * (edge/src/memory.rs), because claims are estimates. */
const SHARED_BYTES = 96 * 1024 * 1024;
/** Above this, idle members give up their memory, so that the others have room for requests. */
const IDLE_BYTES = 64 * 1024 * 1024;
/** A member that is not idle runs more often than this, unless the platform has ended its object. */
const GONE_MILLIS = 60_000;

/** @type {Map<string, WeakRef<Tenant>>} By their objects' names; the last one to run at the end. */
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

  /**
   * @param {string} name that of the object @param {string} store
   * @param {import("./runner.js").Runner} runner
   */
  constructor(name, store, runner) {
    this.name = name;
    this.store = store;
    this.runner = runner;
  }

  /** Unloads idle members if necessary, and returns the bytes that other stores leave to this
   * member in its next step; undefined if there are no others. */
  makeRoom() {
    this.#ranAt = Date.now();
    tenants.delete(this.name);
    const others = [];
    for (const [name, known] of tenants) {
      const other = known.deref();
      const isGone = other && !other.runner.isIdle && this.#ranAt > other.#ranAt + GONE_MILLIS;
      if (!other?.runner.memory || isGone) tenants.delete(name);
      else if (other.store !== this.store) others.unshift(other.runner);
    }
    tenants.set(this.name, this.#self);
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
