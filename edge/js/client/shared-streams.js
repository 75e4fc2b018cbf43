// Lets the streamed watches of a page share their connections. A browser opens only six HTTP/1.1
// connections to a server, and with a stream on each of them no other request would leave.
//
// One request can create many watches, but a page cannot add to a request that it has sent. So a
// further watch replaces a stream by a new one, on which the earlier watches continue.
import { messageOf, open, openStream } from "./channel.js";
import { Code, EtcdError } from "./errors.js";
import { Inbox } from "./inbox.js";
import { isBrowser } from "./runtime.js";
import { Scope, systemClock } from "./scope.js";

/** @import { Channel, Route } from "./channel.js" */

/**
 * @typedef {"watch" | "rereading" | "test"} Purpose Each has its own streams. Locks and mirrors
 * read again after a compaction. A caller's watch cannot, so a lock never makes it connect again.
 */

/**
 * @typedef {object} Wanted
 * @property {Purpose} purpose
 * @property {string | undefined} user
 * @property {() => object} request creates the watch at its current position
 */

/** @typedef {{ inbox: Inbox, request: () => object }} Subscriber */

/** While a server has fewer streams, a watch gets its own, and so interrupts no other watch. */
const SEPARATE_MAX = 2;
/** The most streams to one server over HTTP/1.1, besides one for tests. */
const LASTING_MAX = 5;
/** A stream is not replaced earlier after its answer. etcd sends past events every 100 ms. */
const SETTLE_MS = 250;
/** The time in which the store must create all watches of a stream. */
const CREATE_MS = 8000;
const REPLACED = "a stream with further watches has replaced this one";

/** The streams of all clients in this page, the oldest first. @type {Set<SharedStream>} */
const streams = new Set();

class SharedStream {
  /** @type {Set<Subscriber>} */
  #subscribers = new Set();
  #scope = new Scope(systemClock);
  /** @type {Scope | undefined} */
  #connection;
  /** Fulfilled when the connection may be replaced. @type {Promise<void>} */
  #settled = Promise.resolve();
  /** The newest subscriber's, while it waits for a connection. @type {Route | undefined} */
  nextRoute;

  /** @param {{ origin: string, group: string, purpose: Purpose }} place */
  constructor(place) {
    this.place = place;
    streams.add(this);
    /** @type {Promise<void>} */
    this.ended = new Promise((resolve) => this.#scope.onEnd(resolve));
  }

  /** @param {Scope} scope @param {Route} route @param {() => object} request @returns {Channel} */
  add(scope, route, request) {
    const inbox = new Inbox(scope, () => {
      this.#subscribers.delete(subscriber);
      if (this.#subscribers.size > 0) return;
      streams.delete(this);
      this.#scope.end("the last watch of the stream has ended");
    });
    const subscriber = { inbox, request };
    this.#subscribers.add(subscriber);
    if (!this.nextRoute) void this.#replace();
    this.nextRoute = route;
    return { read: inbox.read };
  }

  async #replace() {
    const connection = this.#scope.child();
    try {
      // Watches that begin together need only one request.
      await connection.sleep(0);
      await connection.race(this.#settled);
      this.#connection?.end(REPLACED);
      this.#connection = connection;
      await this.#pass(connection);
    } catch (error) {
      if (connection.reason === REPLACED) return;
      for (const { inbox } of this.#subscribers) inbox.close(error);
    }
  }

  /** Creates the watches, and passes each line to its watch. @param {Scope} connection */
  async #pass(connection) {
    const route = /** @type {Route} */ (this.nextRoute);
    this.nextRoute = undefined;
    let settle = () => {};
    this.#settled = new Promise((resolve) => {
      settle = resolve;
    });
    const all = [...this.#subscribers];
    const uncreated = new Set(all);
    const cancelLimit = connection.limit(CREATE_MS);
    // The ID 0 would let the store choose one.
    const requests = all.map(({ request }, index) => ({ ...request(), watch_id: index + 1 }));
    const channel = await openStream(connection, route, requests);
    for (;;) {
      const line = await channel.read();
      connection.throwIfEnded();
      const { result } = messageOf(line);
      // The refusal of a watch has no ID, but the store answers in the order of the requests.
      const [oldest] = uncreated;
      const own = all[Number(result?.watch_id) - 1] ?? (result?.created ? oldest : undefined);
      for (const { inbox } of own ? [own] : all.filter((it) => !uncreated.has(it))) inbox.add(line);
      if (own && uncreated.delete(own) && uncreated.size === 0) {
        cancelLimit();
        connection.after(SETTLE_MS, settle);
      }
    }
  }
}

/**
 * Connects a watch: in a page through a shared stream, unless it has a WebSocket.
 * @param {Scope} scope @param {Route} route @param {Wanted} wanted @returns {Promise<Channel>}
 */
export async function connectWatch(scope, route, { purpose, user, request }) {
  const { endpoint, token, asSocket } = route;
  if (!isBrowser || asSocket || endpoint.fetcher) return open(scope, route, request());
  const { origin, href } = new URL(endpoint.url(""));
  const group = JSON.stringify([href, purpose, user, user === undefined ? token : undefined]);
  for (;;) {
    scope.throwIfEnded();
    const isTest = purpose === "test";
    const rivals = [...streams].filter(
      ({ place }) => place.origin === origin && (place.purpose === "test") === isTest,
    );
    const newest = rivals.filter(({ place }) => place.group === group).at(-1);
    if (newest?.nextRoute) return newest.add(scope, route, request);
    // A test lasts a second, and a replacement would hide the event that it looks for.
    if (isTest && rivals.length > 0) {
      await scope.race(rivals[0].ended);
      continue;
    }
    const isSeparate = purpose === "watch" && rivals.length < SEPARATE_MAX;
    if (newest && !isSeparate) return newest.add(scope, route, request);
    // With TLS the browser may use HTTP/2, which has no such limit.
    if (rivals.length >= LASTING_MAX && origin.startsWith("http:")) {
      const text = `other users or stores take this page's ${LASTING_MAX} streams to ${origin}`;
      const advice = "use WebSockets, HTTP/2, or one user and one store with namespaces";
      throw new EtcdError(Code.ResourceExhausted, `${text}: ${advice}`);
    }
    return new SharedStream({ origin, group, purpose }).add(scope, route, request);
  }
}
