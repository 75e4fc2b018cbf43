// Locks and elections with etcd's protocol: each candidate writes the key NAME/LEASE, and the key
// with the lowest create revision wins.
import { encode, encodeKeys, entriesOf, revisionOf } from "./encoding.js";
import { Code, EtcdError, hasCode, isTransient, LostError } from "./errors.js";
import { GuardedTransport } from "./guarded.js";
import { putRequest, range, txn } from "./kv.js";
import { signalIn, signalOf } from "./options.js";
import { NoPlaceError, REREAD_MS } from "./places.js";
import { backoffMs } from "./scope.js";
import { watch } from "./watch.js";

/** @import { Data, Entry, Keys } from "./encoding.js" */
/** @import { Comparison } from "./kv.js" */
/** @import { Release, Session } from "./lease.js" */
/** @import { Scope } from "./scope.js" */
/** @import { Transport } from "./transport.js" */
/** @import { WatchEvent, WatchOptions } from "./watch.js" */

/**
 * @typedef {object} Claim
 * @property {string} key
 * @property {string} lease the ID of the key's lease
 * @property {number} token the fencing token, which is the key's create revision: each later holder
 *   has a higher one
 * @property {Comparison} guard holds in a transaction until the claim ends
 */

/** @typedef {Claim & { readonly signal: AbortSignal }} Held the signal aborts when the claim has
 *   ended, or may have ended */
/** @typedef {Held & AsyncDisposable & { release: Release }} Lock */
/**
 * @typedef {Held & AsyncDisposable & { resign: Release,
 *   proclaim(value: Data, options?: { signal?: AbortSignal }): Promise<void> }} Leadership
 */

/** @param {string} name */
export function queueOf(name) {
  if (typeof name !== "string" || name === "") throw new TypeError("a name must be a string that is not empty");
  return { prefix: `${name}/` };
}

/** @param {string} key */
const deleted = (key) => new LostError(`the key ${key} was deleted`);

/** Repeats a request for as long as the store is unavailable.
 * @template T @param {Scope} scope @param {() => Promise<T>} request */
async function insist(scope, request) {
  for (let failures = 1; ; failures++) {
    try {
      return await request();
    } catch (error) {
      if (!isTransient(error)) throw error;
      await scope.sleep(backoffMs(failures));
    }
  }
}

/**
 * Waits for an event, or until the history that could contain it is gone. In a page that has no
 * place for the watch, it only pauses. The callers then read again.
 * @param {Transport} transport @param {Keys} keys @param {WatchOptions} options
 * @param {(event: WatchEvent) => boolean} isWanted
 */
async function until(transport, keys, options, isWanted) {
  try {
    for await (const event of watch(transport, keys, options, true)) {
      if (isWanted(event)) return event;
    }
  } catch (error) {
    if (hasCode(error, Code.OutOfRange)) return undefined;
    if (!(error instanceof NoPlaceError)) throw error;
    const pause = transport.scope.child(options.signal);
    await pause.sleep(REREAD_MS).finally(() => pause.end());
  }
  return undefined;
}

/**
 * The key directly before a claim in the queue. Throws if the claim's own key is gone.
 * @param {Transport} transport @param {Scope} scope @param {string} name @param {Claim} claim
 */
async function predecessor(transport, scope, name, { key, token }) {
  const request = {
    ...encodeKeys(queueOf(name)),
    max_create_revision: token,
    sort_target: "CREATE",
    sort_order: "DESCEND",
    limit: 2,
    keys_only: true,
  };
  const answer = await insist(scope, () => range(transport, request, scope.signal));
  /** @type {(Entry | undefined)[]} */
  const [own, ahead] = entriesOf(answer);
  // After a restore, another key can have the same revision.
  if (own?.createRevision !== token || encode(own.keyBytes) !== encode(key)) throw deleted(key);
  return { ahead, revision: revisionOf(answer) };
}

/**
 * Throws when the holder's key is deleted.
 * @param {Transport} transport @param {Scope} scope @param {string} name @param {Claim} claim
 * @param {number} revision at which the key existed
 */
async function monitor(transport, scope, name, claim, revision) {
  for (;;) {
    const { signal } = scope;
    const event = await until(transport, claim.key, { revision, only: "delete", signal }, Boolean);
    if (event) throw deleted(claim.key);
    scope.throwIfEnded();
    ({ revision } = await predecessor(transport, scope, name, claim));
  }
}

/**
 * Joins the queue, and waits until no key is ahead. After a failure, it leaves the queue.
 * @param {Transport} transport @param {Session} session @param {string} name @param {Data} value
 * @param {AbortSignal} [signal]
 * @returns {Promise<Claim>}
 */
export async function acquire(transport, session, name, value, signal) {
  const scope = session.scope.child(signal);
  const queue = queueOf(name);
  const key = queue.prefix + BigInt(session.id).toString(16);
  try {
    const joining = {
      compare: [{ key, createRevision: 0 }],
      success: [{ put: key, value, lease: session.id }, { get: key }],
      failure: [{ get: key }],
    };
    const options = { signal: scope.signal, repeatable: true };
    const { results } = await insist(scope, () => txn(transport, joining, options));
    const token = results[results.length - 1].entries[0].createRevision;
    const guard = { key, createRevision: token };
    const claim = { key, lease: session.id, token, guard };
    for (;;) {
      const { ahead, revision } = await predecessor(transport, scope, name, claim);
      session.check();
      scope.throwIfEnded();
      if (!ahead) {
        monitor(transport, session.scope, name, claim, revision).catch((cause) => {
          if (session.scope.ended) return;
          const unknown = new LostError(`the key ${key} cannot be watched`, { cause });
          void session.abandon(cause instanceof LostError ? cause : unknown);
        });
        return claim;
      }
      const deletions = { revision, only: /** @type {const} */ ("delete"), signal: scope.signal };
      await until(transport, queue, deletions, (event) => [key, ahead.key].includes(event.key));
    }
  } catch (error) {
    await session.abandon(error);
    throw error;
  } finally {
    scope.end();
  }
}

/** @template {object} T @param {Session} session @param {Claim} claim @param {T} methods
 * @returns {Held & T} */
export const heldWith = (session, claim, methods) => ({
  ...claim,
  get signal() {
    return session.signal;
  },
  ...methods,
});

/** @param {Session} session @param {Claim} claim @returns {Lock} */
export const lockOf = (session, claim) =>
  heldWith(session, claim, {
    release: (/** @type {unknown} */ options) => session.release(signalIn(options)),
    [Symbol.asyncDispose]: () => session.release(),
  });

/** @param {Transport} transport @param {Session} session @param {Claim} claim
 * @returns {Leadership} */
export const leadershipOf = (transport, session, claim) =>
  heldWith(session, claim, {
    /** @type {Leadership["proclaim"]} */
    async proclaim(value, options = {}) {
      const signal = signalOf(options, "proclaim");
      const put = putRequest(claim.key, value, claim.lease);
      await new GuardedTransport(transport, session, claim).call("/v3/kv/put", put, { signal });
    },
    resign: (/** @type {unknown} */ options) => session.release(signalIn(options)),
    [Symbol.asyncDispose]: () => session.release(),
  });

/**
 * Runs `work`, and then releases the claim. Throws `LostError` unless it was held throughout.
 * @template T @param {Transport} transport @param {Session} session @param {Claim} claim
 * @param {(guarded: Transport) => T | Promise<T>} work @returns {Promise<T>}
 */
export async function whileHeld(transport, session, claim, work) {
  const guarded = new GuardedTransport(transport, session, claim);
  try {
    const result = await work(guarded);
    await guarded.settled();
    session.check();
    // The watch may not yet have reported a deletion. If the read fails, the lease's TTL decides.
    const answer = await range(transport, { key: encode(claim.key) }).catch(() => undefined);
    if (answer && entriesOf(answer)[0]?.createRevision !== claim.token) throw deleted(claim.key);
    return result;
  } catch (cause) {
    const { reason } = session.signal;
    if (cause instanceof LostError || !(reason instanceof LostError)) throw cause;
    // Work that the signal has aborted fails with an error of its own, such as `AbortError`.
    const outcomeUnknown = Object(cause).outcomeUnknown === true;
    throw Object.assign(new LostError(reason.message, { cause }), { outcomeUnknown });
  } finally {
    await session.release();
  }
}

/**
 * @param {Transport} transport @param {string} name @param {AbortSignal} [signal]
 * @returns {Promise<{ leader: Entry | undefined, revision: number }>}
 */
export async function readLeader(transport, name, signal) {
  const first = { sort_target: "CREATE", sort_order: "ASCEND", limit: 1 };
  const answer = await range(transport, { ...encodeKeys(queueOf(name)), ...first }, signal);
  return { leader: entriesOf(answer)[0], revision: revisionOf(answer) };
}

/**
 * @param {Transport} transport @param {string} name @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<Entry | undefined, void>}
 */
export async function* observe(transport, name, signal) {
  transport.scope.throwIfEnded();
  const scope = transport.scope.child(signal);
  try {
    // The mod revision of the leader that was reported last, or 0 for none.
    for (let reported = -1; ; ) {
      const read = () => readLeader(transport, name, scope.signal);
      const { leader, revision } = await insist(scope, read);
      if ((leader?.modRevision ?? 0) !== reported) yield leader;
      reported = leader?.modRevision ?? 0;
      /** @param {WatchEvent} event */
      const isChange = (event) =>
        event.modRevision > revision && (!leader || event.key === leader.key);
      await until(transport, queueOf(name), { revision, signal: scope.signal }, isChange);
    }
  } catch (error) {
    if (!scope.ended) throw error;
  } finally {
    scope.end(new EtcdError(Code.Canceled, "the observation has ended"));
  }
}
