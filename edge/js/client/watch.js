// Watches that continue without a gap or a repetition when their connection ends.
import { mayHaveSockets, open } from "./channel.js";
import { encodeKeys, entryOf, revisionOf } from "./encoding.js";
import {
  Code,
  CompactedError,
  EtcdError,
  errorIn,
  hasCode,
  isTransient,
  needsLogin,
  unavailable,
} from "./errors.js";
import { range } from "./kv.js";
import { backoffMs } from "./scope.js";

/** @import { Channel } from "./channel.js" */
/** @import { Entry, Keys } from "./encoding.js" */
/** @import { Scope } from "./scope.js" */
/** @import { Transport } from "./transport.js" */

/**
 * @typedef {Entry & { type: "put" | "delete", previous?: Entry }} WatchEvent
 * Its `modRevision` is the revision of the change.
 */

/**
 * @typedef {object} WatchOptions
 * @property {number} [revision] the first revision to report (default: the next one)
 * @property {boolean} [previous] adds the entry before each change
 * @property {"put" | "delete"} [only] reports one type of events
 * @property {AbortSignal} [signal] ends the iteration without an error
 */

/**
 * @typedef {AsyncIterableIterator<WatchEvent> & AsyncDisposable &
 *   { ready: Promise<void>, close(): void }} Watch
 * `ready` is fulfilled when the store has created the watch.
 */

/** After this silence, a connection is tested or replaced. Each test wakes a store that sleeps. */
const SILENCE_MS = 4 * 60_000;
/** The time after which no event can follow a report of progress that has overtaken it. */
const OVERTAKING_MS = 60_000;
/** A connection that ends earlier counts as a failure. */
const STABLE_MS = 1000;
const FILTERS = { put: ["NODELETE"], delete: ["NOPUT"] };

/** @param {any} event @returns {WatchEvent} */
function eventOf({ type, kv, prev_kv }) {
  /** @type {WatchEvent} */
  const event = Object.assign(entryOf(kv), /** @type {const} */ ({ type: "put" }));
  if (type === "DELETE") event.type = "delete";
  if (prev_kv) event.previous = entryOf(prev_kv);
  return event;
}

/** The error for a response that cancels the watch. @param {any} result */
function cancellation({ compact_revision, cancel_reason = "" }) {
  if (Number(compact_revision) > 0) return new CompactedError(Number(compact_revision));
  const name = /code = (\w+)/.exec(cancel_reason)?.[1];
  const named = Object.entries(Code).find(([each]) => each === name)?.[1];
  const code = /permission denied/.test(cancel_reason) ? Code.PermissionDenied : named;
  const text = `the store has cancelled the watch: ${cancel_reason || "it gave no reason"}`;
  return new EtcdError(code ?? Code.Aborted, text);
}

class Watcher {
  #transport;
  #scope;
  #request;
  #onCreated;
  /** The revision that the caller asked for, or 0. */
  #first;
  /** The first revision whose events are still to come; 0 until it is known. */
  #next;
  /** The highest revision that the store has reported. */
  #highest = 0;
  /** When the current connection was confirmed. @type {number | undefined} */
  #createdAt;
  /** A restored snapshot is a new cluster. @type {string | undefined} */
  #cluster;

  /**
   * @param {Transport} transport @param {Scope} scope @param {{ key: string }} request
   * @param {number} revision @param {() => void} onCreated
   */
  constructor(transport, scope, request, revision, onCreated) {
    this.#transport = transport;
    this.#scope = scope;
    this.#request = request;
    this.#next = revision;
    this.#onCreated = onCreated;
    this.#first = revision;
  }

  /** The events of one connection after the other. @returns {AsyncGenerator<WatchEvent, void>} */
  async *events() {
    const [transport, scope] = [this.#transport, this.#scope];
    let asSocket = mayHaveSockets(transport);
    let mayLogIn = transport.hasUser;
    for (let failures = 0; ; ) {
      const [connection, endpoint] = [scope.child(), transport.endpoint];
      /** @type {string | undefined} */
      let token;
      let isLoggedIn = false;
      try {
        token = await transport.token(connection);
        isLoggedIn = true;
        yield* this.#follow(connection, { endpoint, token, asSocket });
      } catch (cause) {
        scope.throwIfEnded();
        const error = unavailable(cause);
        connection.end(error);
        const createdAt = this.#createdAt;
        this.#createdAt = undefined;
        if (error instanceof CompactedError) throw error;
        // A proxy may not pass sockets, and etcd 3.5 accepts no token on them.
        if (asSocket && isLoggedIn && createdAt === undefined) {
          asSocket = false;
          continue;
        }
        asSocket = mayHaveSockets(transport);
        if (createdAt !== undefined) {
          mayLogIn = transport.hasUser;
          if (transport.clock.now() - createdAt >= STABLE_MS) failures = 0;
        }
        // etcd 3.5 reports an expired token as a missing permission.
        const isRefused = needsLogin(error) || hasCode(error, Code.PermissionDenied);
        if (isRefused && isLoggedIn && mayLogIn) {
          mayLogIn = false;
          await transport.forget(scope, token);
        } else if (isTransient(error)) {
          transport.avoid(endpoint);
        } else {
          throw error;
        }
        if (failures++ > 0) await scope.sleep(backoffMs(failures));
      } finally {
        connection.end(new EtcdError(Code.Canceled, "the watch has ended"));
      }
    }
  }

  /**
   * The events of one connection. Ends only with an error.
   * @param {Scope} connection @param {Parameters<typeof open>[2]} route
   */
  async *#follow(connection, route) {
    const { clock, timeoutMs } = this.#transport;
    const cancelLimit = connection.limit(timeoutMs);
    // etcd 3.5 omits the deletions of a compacted revision without an error. A watch that resumes
    // one revision early gets the error instead.
    const start = this.#next > this.#first ? this.#next - 1 : this.#next;
    const request = { ...this.#request, start_revision: start };
    const channel = await open(this.#transport, connection, route, request);
    /** @type {any[]} The events of fragments, whose last revision may be incomplete. */
    let batch = [];
    /** @type {{ revision: number, at: number } | undefined} */
    let progress;
    for (;;) {
      const result = await this.#receive(connection, channel);
      if (result.canceled) throw cancellation(result);
      if (result.created && this.#createdAt === undefined) {
        cancelLimit();
        await this.#created(connection, revisionOf(result), result.header?.cluster_id);
      }
      if (result.events?.length) {
        progress = undefined;
        for (const event of result.events) batch.push(event);
        if (result.fragment) continue;
        const fresh = batch.filter(({ kv }) => Number(kv.mod_revision) >= this.#next);
        this.#advance(Number(batch[batch.length - 1].kv.mod_revision));
        batch = [];
        for (const event of fresh) {
          this.#scope.throwIfEnded();
          yield eventOf(event);
        }
      } else if (result.created) {
        // A store that has created the watch again begins with a whole revision.
        batch = [];
      } else if (batch.length === 0 && (!progress || clock.now() - progress.at >= OVERTAKING_MS)) {
        // Reports of progress keep an idle watch ahead of compactions. In etcd 3.5 they can
        // overtake events, so each counts only when a later one has arrived.
        if (progress) this.#advance(progress.revision);
        progress = { revision: revisionOf(result), at: clock.now() };
      }
    }
  }

  /** Notes that all events up to a revision have arrived. @param {number} revision */
  #advance(revision) {
    this.#next = Math.max(this.#next, revision + 1);
    this.#highest = Math.max(this.#highest, revision);
  }

  /** @param {Scope} connection @param {number} revision the member's @param {string} [cluster] */
  async #created(connection, revision, cluster) {
    this.#createdAt = this.#transport.clock.now();
    this.#cluster ??= cluster;
    if (cluster !== this.#cluster) {
      throw new EtcdError(Code.OutOfRange, "the store was replaced: list the keys again");
    }
    if (revision < this.#highest) {
      // Either the member lags, or the store has an older snapshot. Only then does a read lag too.
      const request = { key: this.#request.key, count_only: true };
      const current = revisionOf(await range(this.#transport, request, connection.signal));
      if (current < this.#highest) {
        const text = `the store went back from revision ${this.#highest} to ${current}`;
        throw new EtcdError(Code.OutOfRange, text);
      }
    }
    this.#highest = Math.max(this.#highest, revision);
    if (this.#next === 0) this.#advance(revision);
    this.#onCreated();
  }

  /** The next response. @param {Scope} connection @param {Channel} channel */
  async #receive(connection, channel) {
    for (;;) {
      let cancel = connection.after(SILENCE_MS, () => {
        channel.send?.('{"progress_request":{}}');
        cancel = connection.limit(this.#transport.timeoutMs);
      });
      const line = await channel.read().finally(() => cancel());
      if (line.trim() === "") continue;
      const message = JSON.parse(line);
      const error = errorIn(message);
      if (error) throw error;
      if (message.result) return message.result;
    }
  }
}

/**
 * Starts a watch at once, so that it also reports what happens before the iteration begins.
 * @param {Transport} transport @param {Keys} keys @param {WatchOptions} options
 * @returns {Watch}
 */
export function watch(transport, keys, { revision = 0, previous, only, signal }) {
  if (!Number.isSafeInteger(revision) || revision < 0) {
    throw new RangeError(`a revision is a whole number that is not negative: ${revision}`);
  }
  const filters = only && FILTERS[only];
  const request = { ...encodeKeys(keys), prev_kv: previous, filters, fragment: true };
  transport.scope.throwIfEnded();
  const scope = transport.scope.child(signal);
  const close = () => scope.end(new EtcdError(Code.Canceled, "the watch was closed"));
  let onCreated = () => {};
  /** @type {Promise<void>} */
  const ready = scope.race(
    new Promise((resolve) => {
      onCreated = () => resolve(undefined);
    }),
  );
  const events = new Watcher(transport, scope, request, revision, onCreated).events();
  /** @type {IteratorReturnResult<undefined>} */
  const done = { done: true, value: undefined };
  const pull = () =>
    events.next().catch((error) => {
      if (scope.ended) return done;
      scope.end(error);
      throw error;
    });
  /** @type {ReturnType<typeof pull> | undefined} */
  let early = pull();
  // The caller may wait for only one of the two, and gets the error there.
  for (const promise of [ready, early]) promise.catch(() => {});
  /** @type {Watch} */
  const iterator = {
    ready,
    close,
    async next() {
      const step = early ?? pull();
      early = undefined;
      const result = await step;
      return scope.ended ? done : result;
    },
    async return() {
      close();
      return done;
    },
    [Symbol.asyncIterator]: () => iterator,
    [Symbol.asyncDispose]: async () => close(),
  };
  return iterator;
}
