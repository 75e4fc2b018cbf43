// Optimistic transactions: a function reads and writes keys, and runs again after a conflict.
import { decode, encode, entriesOf, entryOf, revisionOf } from "./encoding.js";
import { Code, CompactedError, EtcdError, LostError } from "./errors.js";
import { encodeComparison, putRequest, range, txn } from "./kv.js";
import { checked, described, requireFunction, signalOf, withCountedArguments } from "./options.js";
import { Turn } from "./turns.js";

/** @import { Data, Entry } from "./encoding.js" */
/** @import { Comparison, LeaseId, Operation } from "./kv.js" */
/** @import { Transport } from "./transport.js" */

/**
 * @typedef {object} Draft Its reads see one revision and its own writes, whose revisions are 0.
 * @property {(key: Data) => Promise<Entry | undefined>} get
 * @property {(key: Data, value: Data, options?: { lease?: LeaseId }) => void} put
 * @property {(key: Data) => void} delete
 */

/**
 * @typedef {object} TransactOptions
 * @property {number} [attempts] the most runs of the function (default: 1,000)
 * @property {Comparison} [guard] that of a lock, which must still be held at the commit
 * @property {AbortSignal} [signal]
 */

/** The longest pause between two attempts: in durations of the last commit, and in milliseconds. */
const PAUSE_COMMITS = 64;
const PAUSE_MS = 1000;

/** One run of the function. Its maps have encoded keys. */
class Attempt {
  /** @type {Map<string, Promise<Entry | undefined>>} */
  #reads = new Map();
  /** @type {Map<string, { operation: Operation, entry?: Entry }>} */
  #writes = new Map();
  /** The answer to the first read, which sets the revision. @type {Promise<any> | undefined} */
  #first;
  isOver = false;
  isCompacted = false;

  /** @param {Transport} transport @param {AbortSignal} [signal] */
  constructor(transport, signal) {
    this.transport = transport;
    this.signal = signal;
  }

  /** @type {Draft} */
  draft = {
    get: withCountedArguments(this.get, 1).bind(this),
    put: withCountedArguments(this.put, 2).bind(this),
    delete: withCountedArguments(this.delete, 1).bind(this),
  };

  /** @param {Data} given */
  async get(given, options = {}) {
    const signal = signalOf(options, "tx.get");
    signal?.throwIfAborted();
    const key = this.#keyOf(given);
    if (this.#writes.has(key)) return this.#writes.get(key)?.entry;
    const read = this.#reads.get(key) ?? this.#read(key);
    this.#reads.set(key, read);
    const wait = this.transport.scope.child(signal);
    return await wait.race(read).finally(() => wait.end());
  }

  /** @param {Data} key @param {Data} value @param {{ lease?: LeaseId }} options */
  put(key, value, options = {}) {
    const { lease } = checked(options, "tx.put", "lease");
    const entry = entryOf(putRequest(key, value, lease));
    const operation = { put: entry.keyBytes, value: entry.valueBytes, lease };
    this.#writes.set(this.#keyOf(key), { operation, entry });
  }

  /** @param {Data} given */
  delete(given, options = {}) {
    signalOf(options, "tx.delete")?.throwIfAborted();
    const key = this.#keyOf(given);
    this.#writes.set(key, { operation: { delete: decode(key) } });
  }

  /** @param {Data} key */
  #keyOf(key) {
    if (this.isOver) throw new TypeError("the transaction has ended: await all work inside it");
    return encode(key);
  }

  /** @param {string} key */
  async #read(key) {
    const revision = this.#first && revisionOf(await this.#first);
    const answer = range(this.transport, { key, revision }, this.signal);
    this.#first ??= answer;
    try {
      return entriesOf(await answer)[0];
    } catch (error) {
      this.isCompacted ||= error instanceof CompactedError;
      throw error;
    }
  }

  /** The keys that were both read and written, with the prefix of their namespace. */
  get updatedKeys() {
    const keys = [...this.#writes.keys()].filter((key) => this.#reads.has(key));
    return keys.map((key) => this.transport.prefix?.range({ key }).key ?? key);
  }

  /** Returns false after a conflict. @param {Comparison} [guard] */
  async commit(guard) {
    this.isOver = true;
    const { transport, signal } = this;
    const success = [...this.#writes.values()].map(({ operation }) => operation);
    if (success.length === 0 && !guard) return true;
    const compare = guard ? [guard] : [];
    for (const [key, entry] of this.#reads) {
      compare.push({ key: decode(key), modRevision: (await entry)?.modRevision ?? 0 });
    }
    if ((await txn(transport, { compare, success }, { signal })).succeeded) return true;
    if (!guard || (await txn(transport, { compare: [guard] }, { signal })).succeeded) return false;
    throw new LostError("the guard of the transaction no longer holds, so nothing was written");
  }
}

/**
 * The random pause that separates different clients. It is measured in commits, so there is none
 * while a test's clock stands still.
 * @param {number} conflicts @param {number} commitMs
 */
function pauseMs(conflicts, commitMs) {
  const commits = Math.min(4 ** (conflicts - 1) - 1, PAUSE_COMMITS);
  return Math.floor(Math.random() * Math.min(commits * commitMs, PAUSE_MS));
}

/**
 * @template T
 * @param {Transport} transport @param {(draft: Draft) => T | Promise<T>} work
 * @param {TransactOptions} options @returns {Promise<T>}
 */
export async function transact(transport, work, options) {
  checked(options, "transact", "attempts", "guard", "signal");
  const { attempts = 1000, guard, signal } = options;
  if (!(attempts >= 1)) throw new RangeError("attempts must be positive");
  requireFunction(work, "transact");
  if (guard) encodeComparison(guard);
  else if ("guard" in options) {
    throw new TypeError(`the guard is ${described(guard)}: omit it to write without a lock`);
  }
  const { clock, gateway, timeoutMs } = transport;
  const scope = transport.scope.child(signal);
  const turn = new Turn(gateway.queues, scope);
  try {
    for (let runs = 1; runs <= attempts; runs++) {
      scope.throwIfEnded();
      const attempt = new Attempt(transport, signal);
      try {
        const result = await turn.run(() => work(attempt.draft));
        const sent = clock.now();
        if (await attempt.commit(guard)) return result;
        if (runs >= attempts) break;
        // A slow function can lose again and again, and must not hold up the others.
        turn.pass();
        const pause = pauseMs(runs, clock.now() - sent);
        if (pause > 0) await scope.sleep(pause);
        await turn.wait(attempt.updatedKeys, timeoutMs);
      } catch (error) {
        if (!attempt.isCompacted) throw error;
      } finally {
        attempt.isOver = true;
      }
    }
  } finally {
    scope.end();
  }
  const text = `other writers changed the transaction's keys in all ${attempts} attempts`;
  throw new EtcdError(Code.Aborted, `${text}: raise attempts, or take a lock first`);
}
