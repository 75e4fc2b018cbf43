// Moves a watch from a stream back to a WebSocket. A WebSocket that has failed once may work later,
// and a stream costs regular reads, which keep a store at the edge awake.
//
// The stream stays open until the socket has proved that it can continue the watch, because only an
// open connection is immune to compactions.
import { creationOn, open } from "./channel.js";
import { revisionOf } from "./encoding.js";
import { CompactedError } from "./errors.js";

/** @import { Channel, Route } from "./channel.js" */
/** @import { Endpoint } from "./endpoint.js" */
/** @import { Scope } from "./scope.js" */
/** @import { Watched } from "./second-stream.js" */

/**
 * @typedef {object} Opened a connection on which the store has created the watch
 * @property {Scope} connection
 * @property {Route} route
 * @property {Channel} channel
 * @property {any} result the store's first response
 * @property {number} start the first revision that the connection was asked for
 */

/** The time between two trials. While sockets fail, it applies to all watches at an endpoint. */
const INTERVAL_MS = 15_000;
const TRIAL_MS = 10_000;
/** In this time, the store sends the history to the socket. etcd does so every 100 ms. */
const CATCH_UP_MS = 1000;

export class Upgrade {
  #watched;
  #scope;
  #stream;
  #endpoint;
  #nextTrialAt = -Infinity;
  /** The socket that continues the watch. The stream has then ended. @type {Opened | undefined} */
  successor;

  /**
   * @param {Watched} watched @param {Scope} scope the watch's
   * @param {Scope} stream its connection @param {Endpoint} endpoint
   */
  constructor(watched, scope, stream, endpoint) {
    this.#watched = watched;
    this.#scope = scope;
    this.#stream = stream;
    this.#endpoint = endpoint;
  }

  /** Begins a trial if one is due. */
  check() {
    const { sockets } = this.#endpoint;
    const now = this.#scope.clock.now();
    if (now < this.#nextTrialAt || (sockets.isFailing && now < sockets.nextTrialAt)) return;
    this.#nextTrialAt = now + INTERVAL_MS;
    sockets.nextTrialAt = this.#nextTrialAt;
    void this.#try();
  }

  async #try() {
    const { position, rereads } = this.#watched;
    const trial = this.#scope.child();
    const cancelLimit = trial.limit(TRIAL_MS);
    const detach = this.#stream.onEnd(() => trial.end(this.#stream.reason));
    try {
      const opened = await this.#open(trial);
      await this.#requireHistory(opened);
      trial.throwIfEnded();
      cancelLimit();
      detach();
      this.successor = opened;
      this.#stream.end("a WebSocket continues the watch");
    } catch (error) {
      detach();
      trial.end(error);
      if (!(error instanceof CompactedError)) return;
      if (rereads) this.#stream.end(error);
      else if (position.skipQuiet()) this.#nextTrialAt = -Infinity;
    }
  }

  /** @param {Scope} connection @returns {Promise<Opened>} */
  async #open(connection) {
    const { gateway, request, position } = this.#watched;
    const { sockets } = this.#endpoint;
    const { start } = position;
    const token = await gateway.token(connection);
    const route = { endpoint: this.#endpoint, token, asSocket: true };
    try {
      const channel = await open(connection, route, { ...request, start_revision: start });
      const result = await creationOn(channel);
      if (!channel.send) {
        // An object with `fetch` that has always ignored the upgrade has no sockets.
        if (!sockets.hasWorked) this.#nextTrialAt = Infinity;
        throw new Error("the answer is a stream");
      }
      sockets.worked();
      return { connection, route, channel, result, start };
    } catch (error) {
      sockets.isFailing = true;
      throw error;
    }
  }

  /** Throws `CompactedError` if the store cancels the socket's watch, which it does only after it
   * has confirmed the creation. @param {Opened} opened */
  async #requireHistory({ connection, result, start }) {
    if (start > revisionOf(result)) return;
    await connection.sleep(CATCH_UP_MS);
    const { gateway, request } = this.#watched;
    const range = { key: request.key, revision: start, count_only: true };
    await gateway.call(connection, "/v3/kv/range", range, { repeatable: true });
  }
}
