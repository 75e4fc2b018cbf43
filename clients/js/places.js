// Limits the streamed watches of a page. A browser opens only six HTTP/1.1 connections to a server,
// and with a stream on each of them no other request would leave, not even a renewal.
//
// Watches cannot share one stream: a page cannot add to a request that it has sent, and etcd 3.5
// discards the unread part of a request when it begins to answer.
import { creationOn, open } from "./channel.js";
import { Code, EtcdError, hasCode } from "./errors.js";
import { isBrowser } from "./runtime.js";

/** @import { Channel, Route } from "./channel.js" */
/** @import { Scope } from "./scope.js" */

/**
 * @typedef {"watch" | "rereading" | "test"} Purpose Locks and mirrors reread: without a stream they
 * read regularly, so they give way to a caller's watch. A test is a short second stream.
 */

/** @typedef {{ purpose: Purpose, timeoutMs: number }} Use */
/** @typedef {Use & { scope: Scope, isAnswered: boolean }} Place */

const CONNECTIONS = 6;
/** A stream for a purpose may begin while fewer than these are open, without the tests. */
const STREAMS = { watch: CONNECTIONS - 1, rereading: 3 };
/** The time between two reads of a lock or a mirror that has no stream. */
export const REREAD_MS = 1000;
/** The trial for HTTP/2 blocks other requests for this part of `timeoutMs`, once in the interval. */
const TRIAL_PART = 0.15;
const TRIAL_INTERVAL_MS = 60_000;

export class NoPlaceError extends EtcdError {
  constructor() {
    const text = `this page has ${STREAMS.watch} streamed watches at this server`;
    const reason = "and a further one would take the browser's last connection";
    const advice = "watch a common prefix, or use mirror, WebSockets or HTTP/2";
    super(Code.ResourceExhausted, `${text}, ${reason}: ${advice}`);
  }
}

/** The streams of all clients in this page to one origin. */
class Server {
  /** @type {Set<Place>} */
  #places = new Set();
  /** @type {Set<() => void>} */
  #waiting = new Set();
  #hasHttp2 = false;
  #isOnTrial = false;
  #triedAt = -Infinity;

  /** @param {Place} place @param {Route} route @param {object} request */
  async open(place, route, request) {
    const { scope, purpose } = place;
    while (!this.#hasRoom(purpose)) {
      scope.throwIfEnded();
      await this.#makeRoom(place, route, request);
    }
    this.#places.add(place);
    scope.onEnd(() => {
      this.#places.delete(place);
      this.#wake();
    });
    const channel = await open(scope, route, request);
    place.isAnswered = true;
    this.#wake();
    return channel;
  }

  get #lasting() {
    return [...this.#places].filter(({ purpose }) => purpose !== "test");
  }

  /** @param {Purpose} purpose */
  #hasRoom(purpose) {
    if (this.#hasHttp2) return true;
    if (purpose !== "test") return this.#lasting.length < STREAMS[purpose];
    return this.#places.size < STREAMS.watch || this.#places.size === this.#lasting.length;
  }

  /** Returns when something has changed, or throws if no place will become free.
   * @param {Place} place @param {Route} route @param {object} request */
  async #makeRoom(place, route, request) {
    const { scope, purpose } = place;
    // Streams that have no answer yet may fail, as all do while the server is down.
    if (purpose === "test" || this.#isOnTrial || this.#lasting.some((it) => !it.isAnswered)) {
      return scope.race(new Promise((resolve) => this.#waiting.add(() => resolve(undefined))));
    }
    // Browsers use HTTP/2 only with TLS.
    const isSecure = route.endpoint.url("").startsWith("https:");
    const isDue = scope.clock.now() >= this.#triedAt + TRIAL_INTERVAL_MS;
    const isWorthIt = purpose === "watch" || this.#triedAt === -Infinity;
    if (isSecure && isDue && isWorthIt) return this.#tryHttp2(place, route, request);
    const yielding = this.#lasting.find((it) => purpose === "watch" && it.purpose === "rereading");
    if (!yielding) throw new NoPlaceError();
    yielding.scope.end(new NoPlaceError());
  }

  /** A page cannot ask for the protocol, but only HTTP/2 answers seven streams at once.
   * @param {Place} place @param {Route} route @param {object} request */
  async #tryHttp2({ scope, timeoutMs }, route, request) {
    const trial = scope.child();
    trial.limit(timeoutMs * TRIAL_PART);
    this.#isOnTrial = true;
    const fromNow = { ...request, start_revision: 0 };
    const create = async () => creationOn(await open(trial, route, fromNow));
    try {
      await Promise.all(Array.from({ length: CONNECTIONS + 1 }, create));
      this.#hasHttp2 = true;
    } catch (error) {
      // Another failure, such as a proxy's page, says nothing about the protocol.
      if (scope.ended || !hasCode(error, Code.DeadlineExceeded)) throw error;
      this.#triedAt = scope.clock.now();
    } finally {
      trial.end("the trial has ended");
      this.#isOnTrial = false;
      this.#wake();
    }
  }

  #wake() {
    for (const resume of this.#waiting) resume();
    this.#waiting.clear();
  }
}

/** By origin. @type {Map<string, Server>} */
const servers = new Map();

/**
 * Connects a watch. In a page, a stream first needs a place.
 * @param {Scope} scope @param {Route} route @param {object} request @param {Use} use
 * @returns {Promise<Channel>}
 */
export function openInPlace(scope, route, request, use) {
  if (!isBrowser || route.asSocket || route.endpoint.fetcher) return open(scope, route, request);
  const { origin } = new URL(route.endpoint.url(""));
  const server = servers.get(origin) ?? new Server();
  servers.set(origin, server);
  return server.open({ ...use, scope, isAnswered: false }, route, request);
}
