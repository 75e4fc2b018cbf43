// Watches that continue without a gap or a repetition when their connection ends.
import { cancellation, creationOn, mayHaveSockets, messageOf } from "./channel.js";
import { encodeKeys, entryOf, revisionOf } from "./encoding.js";
import {
  Code,
  CompactedError,
  EtcdError,
  hadNoEffect,
  hasCode,
  isTransient,
  needsLogin,
  replaced,
} from "./errors.js";
import { Liveness } from "./liveness.js";
import { checked } from "./options.js";
import { PROGRESS_REQUEST } from "./ping.js";
import { NoPlaceError, openInPlace } from "./places.js";
import { Position } from "./position.js";
import { backoffMs } from "./scope.js";
import { SecondStream } from "./second-stream.js";
import { Upgrade } from "./upgrade.js";

/** @import { Channel, Route } from "./channel.js" */
/** @import { Entry, Keys } from "./encoding.js" */
/** @import { Scope } from "./scope.js" */
/** @import { Transport } from "./transport.js" */
/** @import { Opened } from "./upgrade.js" */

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

/** The part of `timeoutMs` in which a connection must answer. */
const PATIENCE = 0.4;
/** That time doubles so often while connections time out, for a large message on a slow link. */
const DOUBLINGS = 4;
/** A connection that ends earlier counts as a failure. */
const STABLE_MS = 1000;
const PLACE_ATTEMPTS = 3;
const FILTERS = { put: ["NODELETE"], delete: ["NOPUT"] };

/** @param {any} event @returns {WatchEvent} */
function eventOf({ type, kv, prev_kv }) {
  /** @type {WatchEvent} */
  const event = Object.assign(entryOf(kv), /** @type {const} */ ({ type: "put" }));
  if (type === "DELETE") event.type = "delete";
  if (prev_kv) event.previous = entryOf(prev_kv);
  return event;
}

class Watcher {
  #watched;
  #scope;
  #onCreated;
  /** When the current connection was confirmed. @type {number | undefined} */
  #createdAt;
  /** A restored snapshot is a new cluster. @type {string | undefined} */
  #cluster;
  /** The connections in a row that have failed, and those that have timed out. */
  #failures = 0;
  #timeouts = 0;
  /** The attempts in a row for which a page had no place. */
  #refusals = 0;
  #mayLogIn = true;
  /** Whether the next connection is a stream, because a WebSocket has failed. */
  #fallsBack = false;
  /** The revision of the last probe. */
  #probed = 0;
  /** Set while the connection is a stream that could be a WebSocket. @type {Upgrade | undefined} */
  #upgrade;

  /**
   * @param {import("./second-stream.js").Watched} watched @param {Scope} scope
   * @param {() => void} onCreated @param {string} [cluster] the ID that the store must have
   */
  constructor(watched, scope, onCreated, cluster) {
    this.#cluster = cluster;
    this.#watched = watched;
    this.#scope = scope;
    this.#onCreated = onCreated;
  }

  /** @returns {AsyncGenerator<any, void>} */
  async *events() {
    for await (const batch of this.batches()) {
      for (const event of batch) {
        this.#scope.throwIfEnded();
        yield event;
      }
    }
  }

  /** The events of one connection after the other. Each batch has whole revisions.
   * @returns {AsyncGenerator<any[], void>} */
  async *batches() {
    for (;;) {
      const successor = this.#upgrade?.successor;
      this.#upgrade = undefined;
      const connection = successor?.connection ?? this.#scope.child();
      let route = successor?.route;
      try {
        route ??= await this.#route(connection);
        this.#watched.position.reconnect();
        yield* this.#follow(successor ?? (await this.#open(connection, route)));
      } catch (cause) {
        this.#scope.throwIfEnded();
        const error = this.#watched.gateway.errorOf(cause);
        connection.end(error);
        await this.#recover(error, route);
      } finally {
        connection.end(new EtcdError(Code.Canceled, "the watch has ended"));
      }
    }
  }

  /** @param {Scope} connection @returns {Promise<Route>} */
  async #route(connection) {
    const { gateway, request } = this.#watched;
    // A member that is cut off would create the watch, and then stay silent.
    const isInDoubt = this.#failures > 0 || gateway.needsProbe;
    const probe = isInDoubt ? await gateway.probe(connection, request.key) : undefined;
    const { endpoint } = probe ?? gateway;
    this.#probed = probe?.revision ?? 0;
    const asSocket = gateway.allowsSockets && mayHaveSockets(endpoint) && !this.#fallsBack;
    return { endpoint, token: await gateway.token(connection), asSocket };
  }

  /** Prepares the next connection, or throws if the watch cannot continue.
   * @param {EtcdError} error @param {Route} [route] */
  async #recover(error, route) {
    const { gateway, position, rereads } = this.#watched;
    if (this.#upgrade?.successor) return;
    const createdAt = this.#createdAt;
    this.#createdAt = undefined;
    if (error instanceof CompactedError) {
      if (!rereads && position.skip(error.compactRevision ?? Infinity)) return;
      throw error;
    }
    if (route && hasCode(error, Code.DeadlineExceeded)) this.#timeouts += 1;
    // A proxy may not pass sockets, and etcd 3.5 accepts no token on them.
    this.#fallsBack = route?.asSocket === true && createdAt === undefined && !hadNoEffect(error);
    if (route && this.#fallsBack) {
      route.endpoint.sockets.isFailing = true;
      return;
    }
    if (createdAt !== undefined) {
      this.#refusals = 0;
      this.#mayLogIn = true;
      if (gateway.clock.now() - createdAt >= STABLE_MS) this.#failures = 0;
    }
    // etcd 3.5 reports an expired token as a missing permission.
    const isRefused = needsLogin(error) || hasCode(error, Code.PermissionDenied);
    if (isRefused && route && gateway.hasUser && this.#mayLogIn) {
      this.#mayLogIn = false;
      await gateway.forget(this.#scope, route.token);
    } else if (error instanceof NoPlaceError) {
      // The WebSocket may have failed only because the server was starting.
      if (rereads || ++this.#refusals === PLACE_ATTEMPTS) throw error;
    } else if (isTransient(error)) {
      this.#mayLogIn = true;
      if (route) gateway.avoid(route.endpoint);
    } else {
      throw error;
    }
    if (this.#failures++ > 0) await this.#scope.sleep(backoffMs(this.#failures));
  }

  get #patienceMs() {
    // A single timeout is the usual sign of a failed member, and not of a slow link.
    const doublings = Math.min(Math.max(this.#timeouts - 1, 0), DOUBLINGS);
    return this.#watched.gateway.timeoutMs * PATIENCE * 2 ** doublings;
  }

  /** Creates the watch on a new connection.
   * @param {Scope} connection @param {Route} route @returns {Promise<Opened>} */
  async #open(connection, route) {
    const { gateway, request, position, rereads } = this.#watched;
    const { start } = position;
    const cancelLimit = connection.limit(this.#patienceMs);
    const resumed = { ...request, start_revision: start };
    const channel = await openInPlace(connection, route, resumed, {
      purpose: rereads ? "rereading" : "watch",
      timeoutMs: gateway.timeoutMs,
    });
    const result = await creationOn(channel);
    cancelLimit();
    gateway.hasAnswered = true;
    if (channel.send) route.endpoint.sockets.worked();
    return { connection, route, channel, result, start };
  }

  /** Begins the regular checks of a connection. @param {Opened} opened */
  #monitor({ connection, route, channel, result, start }) {
    const { gateway, request, onHeard } = this.#watched;
    const { endpoint } = route;
    if (!channel.send && (this.#fallsBack || endpoint.sockets.hasWorked)) {
      this.#upgrade = new Upgrade(this.#watched, this.#scope, connection, endpoint);
    }
    const subject = {
      connection,
      channel,
      endpoint,
      key: request.key,
      start,
      patienceMs: this.#patienceMs,
      second: new SecondStream(this.#watched, connection, endpoint),
      upgrade: this.#upgrade,
      onHeard,
    };
    onHeard?.();
    return new Liveness(gateway, subject, revisionOf(result));
  }

  /** @param {Scope} connection @param {number} revision the member's @param {string} [cluster] */
  async #created(connection, revision, cluster) {
    const { gateway, request, position } = this.#watched;
    this.#createdAt = gateway.clock.now();
    this.#cluster ??= cluster;
    if (cluster !== this.#cluster) throw replaced();
    if (revision < this.#probed) {
      throw new EtcdError(Code.Unavailable, "a load balancer has chosen a member that lags");
    }
    if (revision < position.highest) {
      // Either the member lags, or the store has an older snapshot. Only then does a read lag too.
      const range = { key: request.key, count_only: true };
      const answer = await gateway.call(connection, "/v3/kv/range", range, { repeatable: true });
      const [highest, current] = [position.highest, revisionOf(answer)];
      if (current < highest) {
        const text = `the store went back from revision ${highest} to ${current}`;
        throw new EtcdError(Code.OutOfRange, text);
      }
    }
    position.highest = Math.max(position.highest, revision);
    if (position.next === 0) position.advance(revision);
    this.#onCreated();
  }

  /** The events of one connection. Ends only with an error. @param {Opened} opened */
  async *#follow(opened) {
    const { gateway, position } = this.#watched;
    const { connection, channel, result: first } = opened;
    await this.#created(connection, revisionOf(first), first.header.cluster_id);
    const liveness = this.#monitor(opened);
    /** @type {any[]} The events of fragments, whose last revision may be incomplete. */
    let batch = [];
    for (;;) {
      const result = await this.#receive(channel, liveness);
      if (result.canceled) throw cancellation(result);
      if (result.events?.length) {
        position.interrupt();
        for (const event of result.events) batch.push(event);
        if (result.fragment) continue;
        const fresh = batch.filter(({ kv }) => Number(kv.mod_revision) >= position.next);
        position.advance(Number(batch[batch.length - 1].kv.mod_revision));
        batch = [];
        if (fresh.length > 0) yield fresh;
      } else if (result.created) {
        // A store that has created the watch again begins with a whole revision.
        batch = [];
      } else if (batch.length === 0) {
        if (liveness.isAtEdge) position.advance(revisionOf(result));
        else position.report(revisionOf(result), gateway.clock.now());
      }
    }
  }

  /** The next response that concerns the watch.
   * @param {Channel} channel @param {Liveness} liveness */
  async #receive(channel, liveness) {
    for (;;) {
      liveness.isWaiting = true;
      const message = messageOf(await channel.read());
      const { result, pong } = message;
      liveness.isWaiting = false;
      liveness.heard(message);
      // The revision has changed since the last ping, so the store is awake anyway.
      if (pong >= this.#watched.position.next) channel.send?.(PROGRESS_REQUEST);
      if (result || pong) this.#timeouts = 0;
      if (result && !liveness.isKnock(result)) return result;
    }
  }
}

/**
 * The changes after a list, in batches of whole revisions. It ends only with an error.
 * @param {Transport} transport @param {Scope} scope @param {Keys} keys
 * @param {{ revision: number, cluster: string | undefined, onHeard: () => void }} listed
 * @returns {AsyncGenerator<{ type: WatchEvent["type"], entry: Entry }[], void>}
 */
export async function* batchesAfter({ gateway, prefix }, scope, keys, listed) {
  const { revision, cluster, onHeard } = listed;
  const plain = { ...encodeKeys(keys), fragment: true };
  const position = new Position(revision);
  position.advance(revision);
  const request = prefix?.range(plain) ?? plain;
  const watched = { gateway, request, position, rereads: true, onHeard };
  for await (const batch of new Watcher(watched, scope, () => {}, cluster).batches()) {
    yield batch.map(({ type, kv }) => ({
      type: type === "DELETE" ? "delete" : "put",
      entry: entryOf(prefix?.strip(kv) ?? kv),
    }));
  }
}

/**
 * Starts a watch at once, so that it also reports what happens before the iteration begins.
 * @param {Transport} transport @param {Keys} keys @param {WatchOptions} options
 * @param {boolean} rereads whether the caller recovers from a `CompactedError` at little cost
 * @returns {Watch}
 */
export function watch(transport, keys, options, rereads = false) {
  checked(options, "watch", "revision", "previous", "only", "signal");
  const { revision = 0, previous, only, signal } = options;
  if (!Number.isSafeInteger(revision) || revision < 0) {
    throw new RangeError(`a revision is a whole number that is not negative: ${revision}`);
  }
  const filters = only && FILTERS[only];
  if (only && !Array.isArray(filters)) {
    throw new TypeError(`only is "put" or "delete", not "${only}"`);
  }
  const { gateway, prefix } = transport;
  const plain = { ...encodeKeys(keys), prev_kv: previous, filters, fragment: true };
  if (plain.key === "") throw new RangeError('no key is empty: watch { prefix: "" } for all keys');
  const request = prefix?.range(plain) ?? plain;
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
  const watched = { gateway, request, position: new Position(revision), rereads };
  const events = new Watcher(watched, scope, onCreated).events();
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
      if (scope.ended || result.done) return done;
      return { done: false, value: eventOf(prefix?.strip(result.value) ?? result.value) };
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
