// Leases that renew themselves, and that report when they may have ended.
import { Code, hasCode, LostError } from "./errors.js";
import { signalIn } from "./options.js";
import { backoffMs, monotonicNow } from "./scope.js";

/** @import { Scope } from "./scope.js" */
/** @import { Transport } from "./transport.js" */

/**
 * @typedef {(options?: any) => Promise<void>} Release It takes `{ signal }`, and ignores all other
 *   arguments, so that it can be the handler of an event or a promise.
 */

/**
 * @typedef {object} Lease
 * @property {string} id in decimal
 * @property {number} ttl the seconds that the store has granted
 * @property {AbortSignal} signal aborts when the lease has ended, or may have ended
 * @property {Release} revoke
 */

/** How long an abort or `close` waits for the revocation of a lease. It is enough to reach a
 * second member if the first is silent. */
const ABANDON_MS = 1500;
/** How soon after a system suspend the signal's listeners learn that the lease has expired. */
const POLL_MS = 500;

/** A repeated grant can leave an unused lease, which expires.
 * @param {Transport} transport @param {number} ttl @param {AbortSignal} [signal] */
export async function grant(transport, ttl, signal) {
  if (!Number.isInteger(ttl) || ttl < 1) {
    const given = `${typeof ttl} ${ttl}`;
    throw new RangeError(`ttl must be a positive whole number of seconds, not the ${given}`);
  }
  let sent = 0;
  /** @param {number} time */
  const onAnswer = (time) => {
    sent = time;
  };
  const options = { signal, repeatable: true, onAnswer };
  const answer = await transport.call("/v3/lease/grant", { TTL: ttl }, options);
  return { id: String(answer.ID), ttl: Number(answer.TTL), sent };
}

/** @param {Transport} transport @param {string} id @param {AbortSignal} [signal] */
export async function revoke(transport, id, signal) {
  try {
    await transport.call("/v3/lease/revoke", { ID: id }, { signal, repeatable: true });
  } catch (error) {
    if (!hasCode(error, Code.NotFound) || !/lease not found/.test(String(error))) throw error;
  }
}

/**
 * Makes each read of a signal's state call `refresh` first. A timer alone would abort it too late
 * for code that blocks the event loop.
 * @param {AbortSignal} signal @param {() => void} refresh
 */
function refreshOnRead(signal, refresh) {
  const inherited = Object.getPrototypeOf(signal);
  for (const name of ["aborted", "reason", "throwIfAborted"]) {
    // The exercises' signals have own properties, which cannot be wrapped.
    if (Object.hasOwn(signal, name)) continue;
    const get = () => {
      refresh();
      return Reflect.get(inherited, name, signal);
    };
    Object.defineProperty(signal, name, { get, configurable: true });
  }
}

/** Renews one lease until its scope ends. */
export class Session {
  #transport;
  #sessions;
  #deadline = 0;
  /** The same moment in `monotonicNow`, in case the system's time is set back. */
  #monotonicDeadline = 0;
  #cancelExpiry = () => {};
  /** @type {Promise<void> | undefined} */
  #abandoned;

  /**
   * @param {Transport} transport @param {{ id: string, ttl: number, sent: number }} granted
   * @param {Set<Session>} sessions contains this one until the store was told of its end
   */
  constructor(transport, { id, ttl, sent }, sessions) {
    this.#transport = transport;
    this.#sessions = sessions.add(this);
    this.id = id;
    this.ttl = ttl;
    /** @type {Scope} */
    this.scope = transport.scope.child();
    this.#confirm(sent, ttl);
    refreshOnRead(this.scope.signal, () => this.#refresh());
    if (monotonicNow(transport.clock) !== undefined) this.#poll();
    this.#renew(sent).catch((error) => this.scope.end(error));
  }

  /** Whether a client or one of its namespaces has made the lease. @param {Transport} transport */
  belongsTo(transport) {
    return this.#transport.isWithin(transport);
  }

  /** Aborts when the lease may have expired or was released. */
  get signal() {
    this.#refresh();
    return this.scope.signal;
  }

  /** Throws if the lease may have expired or was released. */
  check() {
    this.#refresh();
    this.scope.throwIfEnded();
  }

  /** Expires the lease if that is due. After a pause or a suspend, its timer is late. */
  #refresh() {
    if (this.scope.ended) return;
    const { clock } = this.#transport;
    const isDue = (monotonicNow(clock) ?? -Infinity) >= this.#monotonicDeadline;
    if (isDue || clock.now() >= this.#deadline) this.#expire();
  }

  #poll() {
    this.#refresh();
    this.scope.after(POLL_MS, () => this.#poll());
  }

  /** @param {AbortSignal} [signal] */
  async revoke(signal) {
    this.scope.end(new LostError(`the lease ${this.id} was released`));
    // `close` has revoked it.
    if (this.#transport.scope.ended) return;
    try {
      await revoke(this.#transport, this.id, signal);
    } finally {
      this.#sessions.delete(this);
    }
  }

  /** Revokes the lease if that is possible, and never throws. Callers do this in `finally`, where
   * an error would hide their result, and without renewals the lease expires too.
   * @param {AbortSignal} [signal] */
  async release(signal) {
    if (!this.#abandoned) await this.revoke(signal).catch(() => {});
  }

  /** Revokes the lease, and waits only briefly for that: without renewals it expires too.
   * @param {unknown} reason @returns {Promise<void>} */
  abandon(reason) {
    this.scope.end(reason);
    if (!this.#abandoned) {
      const wait = this.#transport.scope.child();
      const ends = [this.revoke(), wait.sleep(ABANDON_MS)];
      const done = () => wait.end();
      this.#abandoned = Promise.race(ends).then(done, done);
    }
    return this.#abandoned;
  }

  #expire() {
    const text = `the lease ${this.id} may have expired: no renewal was confirmed in time`;
    void this.abandon(new LostError(text));
  }

  /** The store counts from the arrival of the request, which is not before its sending.
   * @param {number} sent @param {number} ttl */
  #confirm(sent, ttl) {
    this.#deadline = sent + ttl * 1000;
    this.#cancelExpiry();
    const { clock } = this.#transport;
    const rest = Math.min(this.#deadline - clock.now(), ttl * 1000);
    this.#monotonicDeadline = (monotonicNow(clock) ?? 0) + rest;
    this.#cancelExpiry = this.scope.after(rest, () => this.#expire());
  }

  /** @param {number} sent when the last request was sent */
  async #renew(sent) {
    const { clock } = this.#transport;
    const third = (this.ttl * 1000) / 3;
    const options = {
      signal: this.scope.signal,
      repeatable: true,
      // A short lease tries further endpoints sooner.
      timeoutMs: Math.min(this.#transport.timeoutMs, third),
      onAnswer: (/** @type {number} */ time) => {
        sent = time;
      },
    };
    for (let failures = 0; ; ) {
      const due = Math.ceil(Math.min(sent + third - clock.now(), third));
      await this.scope.sleep(failures > 0 ? Math.min(backoffMs(failures), third / 2) : due);
      this.check();
      const answer = await this.#transport
        .call("/v3/lease/keepalive", { ID: this.id }, options)
        .catch(() => undefined);
      this.check();
      failures = answer?.result ? 0 : failures + 1;
      if (failures > 0) continue;
      const ttl = Number(answer.result.TTL ?? 0);
      if (ttl <= 0) {
        this.#sessions.delete(this);
        throw new LostError(`the lease ${this.id} has expired or was revoked`);
      }
      this.#confirm(sent, ttl);
    }
  }
}

/** @param {Session} session @returns {Lease & AsyncDisposable} */
export const leaseOf = (session) => ({
  id: session.id,
  ttl: session.ttl,
  get signal() {
    return session.signal;
  },
  revoke: (options) => session.revoke(signalIn(options)),
  [Symbol.asyncDispose]: () => session.release(),
});
