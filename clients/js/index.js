// A client for etcd's JSON gateway, for Workers, browsers and Node (docs/javascript.md).
/// <reference lib="esnext.disposable" preserve="true" />
import { encode, encodeDeleted, entriesOf, isRange, revisionOf } from "./encoding.js";
import { Code, EtcdError } from "./errors.js";
import { Gateway } from "./gateway.js";
import { idOf, list, putRequest, range, txn } from "./kv.js";
import { grant, leaseOf, revoke, Session } from "./lease.js";
import {
  acquire,
  heldWith,
  leadershipOf,
  lockOf,
  observe,
  queueOf,
  readLeader,
  whileHeld,
} from "./lock.js";
import { mirror } from "./mirror.js";
import {
  checked,
  described,
  isRecord,
  requireFunction,
  revisionIn,
  signalOf,
  withCountedArguments,
} from "./options.js";
import { transact } from "./transact.js";
import { Transport } from "./transport.js";
import { watch } from "./watch.js";

export { Code, CompactedError, EtcdError, LostError } from "./errors.js";

/** @typedef {import("./mirror.js").Change} Change */
/** @typedef {import("./scope.js").Clock} Clock */
/** @typedef {import("./kv.js").Comparison} Comparison */
/** @typedef {import("./encoding.js").Data} Data */
/** @typedef {import("./transact.js").Draft} Draft */
/** @typedef {import("./encoding.js").Entry} Entry */
/** @typedef {import("./encoding.js").Keys} Keys */
/** @typedef {import("./lock.js").Leadership} Leadership */
/** @typedef {import("./lease.js").Lease & AsyncDisposable} Lease */
/** @typedef {import("./kv.js").LeaseId} LeaseId */
/** @typedef {import("./kv.js").ListOptions} ListOptions */
/** @typedef {import("./lock.js").Lock} Lock */
/** @typedef {import("./mirror.js").Mirror} Mirror */
/** @typedef {import("./mirror.js").MirrorOptions} MirrorOptions */
/** @typedef {import("./kv.js").Operation} Operation */
/** @typedef {import("./gateway.js").Options} Options */
/** @typedef {import("./kv.js").Outcome} Outcome */
/** @typedef {import("./encoding.js").Range} Range */
/** @typedef {import("./gateway.js").Target} Target */
/** @typedef {import("./transact.js").TransactOptions} TransactOptions */
/** @typedef {import("./kv.js").Transaction} Transaction */
/** @typedef {import("./watch.js").Watch} Watch */
/** @typedef {import("./watch.js").WatchEvent} WatchEvent */
/** @typedef {import("./watch.js").WatchOptions} WatchOptions */
/** @typedef {{ signal?: AbortSignal }} Abortable */

/**
 * Refuses an object `T` whose property `Name` is present but may be undefined, or which has
 * properties besides `Name` and `Others`.
 * @template T @template {string} Name @template Others
 * @typedef {T extends Data ? unknown : (T extends Record<Name, unknown> ? Record<Name, {}> : unknown) &
 *   { [Extra in Exclude<keyof T, Name | Others>]?: never }} Strict
 */

/**
 * @typedef {object} LeaseOptions
 * @property {number} [ttl] the seconds that the lease lasts without a renewal (default: 30)
 * @property {AbortSignal} [signal] ends the wait; it has no effect afterwards
 */

/**
 * What the function of `withLock` gets. The store applies its writes only while the lock is held.
 * @typedef {import("./lock.js").Held & Pick<Client, typeof LOCKED_METHODS[number]>} Locked
 */

const LOCKED_METHODS = /** @type {const} */ (["get", "list", "put", "delete", "txn", "transact"]);

/**
 * Makes a client. It sends nothing until it is used.
 * `target` is a URL, a Worker's binding or another object with `fetch`, a function that makes such
 * an object, or a list with one of these for each member.
 * @type {(target: Target, options?: Options) => Client}
 */
export const connect = withCountedArguments(function connect(target, options) {
  return new Client(target, options);
}, 1);

/** The number of each method's arguments before its options. */
const REQUIRED = {
  call: 2,
  compact: 1,
  delete: 1,
  elect: 2,
  get: 1,
  grant: 1,
  leader: 1,
  lease: 0,
  list: 1,
  lock: 1,
  mirror: 1,
  namespace: 1,
  observe: 1,
  put: 2,
  revoke: 1,
  transact: 1,
  txn: 1,
  watch: 1,
  withLock: 2,
};

export class Client {
  #transport;
  /** @type {Set<Session>} */
  #sessions = new Set();
  /** @type {Promise<void> | undefined} */
  #closing;

  static {
    /** @type {any} */
    const methods = Client.prototype;
    for (const [name, count] of Object.entries(REQUIRED)) {
      methods[name] = withCountedArguments(methods[name], count);
    }
  }

  /** @param {Target} target @param {Options} [options] */
  constructor(target, options = {}) {
    this.#transport =
      target instanceof Transport ? target : new Transport(new Gateway(target, options));
  }

  /**
   * A client whose keys, locks and elections are below a prefix, which it adds and removes. It
   * shares this client's connections, and is closed with it.
   * @overload @param {Data} prefix @returns {Client}
   */
  /** @param {Data} prefix @param {unknown} [further] */
  namespace(prefix, further) {
    if (further !== undefined) throw new TypeError("a namespace has one prefix: join its parts");
    const client = new Client(/** @type {any} */ (this.#transport.below(prefix)));
    client.#sessions = this.#sessions;
    return client;
  }

  /**
   * @param {Data} key @param {Abortable & { revision?: number }} [options]
   * @returns {Promise<Entry | undefined>}
   */
  async get(key, options = {}) {
    const { revision, signal } = checked(options, "get", "revision", "signal");
    const request = { key: encode(key), revision: revisionIn(revision ?? 0) };
    return entriesOf(await range(this.#transport, request, signal))[0];
  }

  /**
   * Reads a prefix or a range in the order of its keys, in pages of one revision.
   * @param {Data | Range} prefix @param {ListOptions} [options]
   * @returns {Promise<{ entries: Entry[], revision: number }>}
   */
  async list(prefix, options = {}) {
    const { entries, revision } = await list(this.#transport, rangeOf(prefix), options);
    return { entries, revision };
  }

  /**
   * Reads a prefix or a range into a local copy, which then follows the store.
   * @param {Data | Range} prefix @param {MirrorOptions} [options] @returns {Promise<Mirror>}
   */
  async mirror(prefix, options = {}) {
    return await mirror(this.#transport, rangeOf(prefix), options);
  }

  /**
   * @param {Data} key @param {Data} value @param {Abortable & { lease?: LeaseId }} [options]
   * @returns {Promise<{ revision: number }>}
   */
  async put(key, value, options = {}) {
    const { lease, signal } = checked(options, "put", "lease", "signal");
    const request = putRequest(key, value, lease);
    const answer = await this.#transport.call("/v3/kv/put", request, { signal });
    return { revision: revisionOf(answer) };
  }

  /**
   * A range without `to` has no end. A `to` that is undefined is an error.
   * @template {Keys} [K=Keys]
   * @param {K & Strict<K, "to", "prefix" | "from">} keys @param {Abortable} [options]
   * @returns {Promise<{ deleted: number, revision: number }>}
   */
  async delete(keys, options = {}) {
    const signal = signalOf(options, "delete");
    const request = encodeDeleted(keys);
    const answer = await this.#transport.call("/v3/kv/deleterange", request, { signal });
    return { deleted: Number(answer.deleted ?? 0), revision: revisionOf(answer) };
  }

  /** @param {Transaction} transaction @param {Abortable} [options] @returns {Promise<Outcome>} */
  async txn(transaction, options = {}) {
    const signal = signalOf(options, "txn");
    return await txn(this.#transport, transaction, { signal });
  }

  /**
   * Runs `work`, and commits its writes together unless a key that it has read has changed. In that
   * case it runs `work` again. Returns the result of the last run.
   * A guard that is undefined is an error.
   * @template T @template {TransactOptions} [O=TransactOptions]
   * @param {(draft: Draft) => T | Promise<T>} work
   * @param {O & Strict<O, "guard", keyof TransactOptions>} [options]
   * @returns {Promise<T>}
   */
  async transact(work, options) {
    return await transact(this.#transport, work, options === undefined ? {} : options);
  }

  /** Discards the history before a revision.
   * @param {number} revision @param {Abortable} [options] */
  async compact(revision, options = {}) {
    const signal = signalOf(options, "compact");
    this.#requireWholeStore("compact");
    await this.call("/v3/kv/compaction", { revision: revisionIn(revision) }, { signal });
  }

  /** Reports the changes of one key, or of a range such as `{ prefix }`.
   * @param {Keys} keys @param {WatchOptions} [options] @returns {Watch} */
  watch(keys, options = {}) {
    return watch(this.#transport, keys, options);
  }

  /** Makes a lease that renews itself. @param {LeaseOptions} [options] @returns {Promise<Lease>} */
  async lease(options = {}) {
    return leaseOf(await this.#session(options, "lease"));
  }

  /** Makes a lease that expires after `ttl` seconds, and returns its ID.
   * @param {number} ttl @param {Abortable} [options] @returns {Promise<string>} */
  async grant(ttl, options = {}) {
    const signal = signalOf(options, "grant");
    return (await grant(this.#transport, ttl, signal)).id;
  }

  /** Ends a lease, if it exists, and deletes its keys.
   * @param {LeaseId} lease @param {Abortable} [options] */
  async revoke(lease, options = {}) {
    const signal = signalOf(options, "revoke");
    const id = idOf(lease);
    const own = [...this.#sessions].find((session) => session.id === id);
    await (own ? own.revoke(signal) : revoke(this.#transport, id, signal));
  }

  /**
   * Runs `work` under a lock, and returns its result. Writes through its argument are guarded.
   * Throws `LostError` if the lock was lost before `work` finished.
   * @template T
   * @param {string} name @param {(locked: Locked) => T | Promise<T>} work
   * @param {LeaseOptions} [options] @returns {Promise<T>}
   */
  async withLock(name, work, options = {}) {
    queueOf(name);
    requireFunction(work, "withLock");
    const session = await this.#session(options, "withLock");
    const claim = await acquire(this.#transport, session, name, "", options.signal);
    return await whileHeld(this.#transport, session, claim, (guarded) => {
      const client = new Client(/** @type {any} */ (guarded));
      const methods = LOCKED_METHODS.map((method) => [method, client[method].bind(client)]);
      return work(heldWith(session, claim, Object.fromEntries(methods)));
    });
  }

  /** Waits for a lock. Writes are not protected unless they compare its `guard`.
   * @param {string} name @param {LeaseOptions} [options] @returns {Promise<Lock>} */
  async lock(name, options = {}) {
    queueOf(name);
    const session = await this.#session(options, "lock");
    return lockOf(session, await acquire(this.#transport, session, name, "", options.signal));
  }

  /**
   * Waits until this candidate leads.
   * @param {string} name @param {Data} value @param {LeaseOptions} [options]
   * @returns {Promise<Leadership>}
   */
  async elect(name, value, options = {}) {
    queueOf(name);
    encode(value);
    const session = await this.#session(options, "elect");
    const claim = await acquire(this.#transport, session, name, value, options.signal);
    return leadershipOf(this.#transport, session, claim);
  }

  /** @param {string} name @param {Abortable} [options] @returns {Promise<Entry | undefined>} */
  async leader(name, options = {}) {
    const signal = signalOf(options, "leader");
    return (await readLeader(this.#transport, name, signal)).leader;
  }

  /**
   * Reports the leader now and after changes, and `undefined` while there is none.
   * @param {string} name @param {Abortable} [options]
   * @returns {AsyncGenerator<Entry | undefined, void>}
   */
  observe(name, options = {}) {
    const signal = signalOf(options, "observe");
    queueOf(name);
    const scope = this.#transport.scope.child(signal);
    const leaders = observe(this.#transport, name, scope.signal);
    const finish = leaders.return.bind(leaders);
    // A generator would return only after a waiting `next` has its answer.
    leaders.return = (value) => {
      scope.end(new EtcdError(Code.Canceled, "the observation has ended"));
      return finish(value);
    };
    return leaders;
  }

  /**
   * Sends any unary request in the gateway's own JSON, such as `/v3/auth/user/add`.
   * @param {string} path @param {object} [request] @param {Abortable} [options]
   * @returns {Promise<any>}
   */
  async call(path, request = {}, options = {}) {
    const signal = signalOf(options, "call");
    this.#requireWholeStore("call");
    if (typeof path !== "string") throw new TypeError(`a path is a string, not ${described(path)}`);
    if (!path.startsWith("/")) throw new TypeError(`the path must begin with a slash: /${path}`);
    if (!isRecord(request)) throw new TypeError(`a request is an object, not ${described(request)}`);
    // Throws for a bigint or a cycle, which would later count as a failed connection.
    JSON.stringify(request);
    return await this.#transport.call(path, request, { signal });
  }

  /** Deletes a named store at the edge with all its data, and closes the client.
   * @param {Abortable} [options] */
  async deleteStore(options = {}) {
    const signal = signalOf(options, "deleteStore");
    this.#requireWholeStore("deleteStore");
    // A later revocation would create the store again.
    await this.#abandon(closed());
    await this.#transport.call("/", {}, { signal, method: "DELETE" }).catch((cause) => {
      if (!/^HTTP 40[45]|not etcd's gateway/.test(cause?.message)) throw cause;
      const text = "only a named store at the edge can be deleted: delete the keys instead";
      throw new EtcdError(Code.Unimplemented, text, { cause });
    });
    await this.close();
  }

  /** @param {string} name */
  #requireWholeStore(name) {
    if (!this.#transport.prefix) return;
    throw new TypeError(`${name} is not confined to a namespace: use the client from connect`);
  }

  /** @param {unknown} reason */
  #abandon(reason) {
    const own = [...this.#sessions].filter((session) => session.belongsTo(this.#transport));
    return Promise.all(own.map((session) => session.abandon(reason)));
  }

  /** Gives up all locks and renewing leases, and ends all watches and requests.
   * @returns {Promise<void>} */
  close() {
    this.#closing ??= (async () => {
      const reason = closed();
      // Listeners of the signals may call `close` again.
      await undefined;
      await this.#abandon(reason);
      this.#transport.scope.end(reason);
      await this.#transport.gateway.drain();
    })();
    return this.#closing;
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /** @param {LeaseOptions} options @param {string} call */
  async #session(options, call) {
    const { ttl = 30, signal } = checked(options, call, "ttl", "signal");
    const granted = await grant(this.#transport, ttl, signal);
    // The lease has no keys yet, and expires.
    if (this.#closing) throw closed();
    return new Session(this.#transport, granted, this.#sessions);
  }
}

/** @param {Data | Range} prefix */
const rangeOf = (prefix) => (isRange(prefix) ? prefix : { prefix });

const closed = () => new EtcdError(Code.Canceled, "the client is closed");
