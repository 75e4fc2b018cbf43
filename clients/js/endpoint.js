// One address of a store, or one object with `fetch`, and a single HTTP request to it.
import { AbandonedRequests, isReadOnlyTxn } from "./abandoned.js";
import { answerIn } from "./answers.js";
import { carrierOf, fetcherOf, unusable } from "./binding.js";
import { readerOf } from "./body.js";
import { errorOfResponse } from "./errors.js";
import { isBrowser, isWorkerd } from "./runtime.js";

/** @import { Scope } from "./scope.js" */

/** @typedef {{ fetch(request: Request): Response | Promise<Response> }} Fetcher */
/** @typedef {Fetcher | { getByName(name: string): Fetcher }} Binding */
/** @typedef {string | URL | Binding | (() => Binding | PromiseLike<Binding>)} Address */
/**
 * @typedef {{ method: string, headers: Record<string, string>, body: string, signal: AbortSignal }
 * } Init
 */

/**
 * @typedef {object} Message a request
 * @property {string} path
 * @property {object} request
 * @property {string} [token]
 * @property {string} [method] (default: POST)
 * @property {boolean} [needsLeader] makes a member without a leader refuse the request
 * @property {string[]} [upgrade] asks an object with `fetch` for a WebSocket with these protocols
 */

/** The name of a fetcher's method that takes a URL and an `Init`. The store for tests has it. */
export const SEND = Symbol("send");

/**
 * In a Durable Object, where Vitest also runs its tests, a request leaves only in a later task.
 * With a compatibility date before 2026-03-03, workerd reports an abort before that as an unhandled
 * rejection.
 * @param {AbortController} controller
 */
function abort(controller) {
  if (isWorkerd) setTimeout(() => controller.abort(), 0);
  else controller.abort();
}

/** What the watches of a client know about the WebSockets of an endpoint. */
class SocketRecord {
  hasWorked = false;
  isFailing = false;
  nextTrialAt = -Infinity;

  worked() {
    this.hasWorked = true;
    this.isFailing = false;
  }
}

export class Endpoint {
  #base;
  /** Whether a binding carries the requests to a URL. */
  #isCarried;
  sockets = new SocketRecord();
  abandoned = new AbandonedRequests();

  /** @param {Address} address @param {import("./tls.js").Tls} [tls]
   * @param {Fetcher} [binding] */
  constructor(address, tls, binding) {
    this.#isCarried = binding !== undefined;
    this.fetcher = this.#isCarried ? carrierOf(address, binding) : fetcherOf(address);
    this.tls = tls;
    const url = this.fetcher && !this.#isCarried ? "http://localhost" : String(address);
    // The parser's own error, as for 127.0.0.1:2379, names neither the address nor the cause.
    if (!/^\s*https?:/i.test(url)) {
      if (typeof address !== "string" && !(address instanceof URL)) throw unusable(address);
      throw new TypeError(`the address must begin with http:// or https://: ${url}`);
    }
    this.#base = new URL(url);
    if (tls && this.#base.protocol !== "https:") {
      throw new TypeError("with ca, cert or key, each address must begin with https://");
    }
  }

  /** @param {string} path */
  url(path) {
    const { origin, pathname, search } = this.#base;
    return origin + pathname.replace(/\/+$/, "") + path + search;
  }

  /** @param {string} url @param {Init} init @returns {Promise<Response>} */
  async #fetch(url, init) {
    /** @type {any} */
    const fetcher = this.fetcher;
    if (fetcher) return await (fetcher[SEND]?.(url, init) ?? fetcher.fetch(new Request(url, init)));
    return await (this.tls ? this.tls.fetch(url, init) : fetch(url, init));
  }

  /** Sends a request, which lasts until the scope ends.
   * @param {Scope} scope @param {Message} message */
  async send(scope, { path, request, token, method = "POST", needsLeader, upgrade }) {
    scope.throwIfEnded();
    const headers = {
      ...(token && { authorization: token }),
      ...(upgrade && { upgrade: "websocket" }),
      // etcd reads a WebSocket's token only from its protocols.
      ...(this.#isCarried && upgrade?.length && { "sec-websocket-protocol": upgrade.join(", ") }),
      // etcd's CORS rules do not permit this header.
      ...(needsLeader && !isBrowser && { "grpc-metadata-hasleader": "true" }),
    };
    const controller = new AbortController();
    const init = { method, headers, body: JSON.stringify(request), signal: controller.signal };
    // A scope that ends without a reason has read its response, and has nothing to abort.
    scope.onEnd(() => scope.reason === undefined || abort(controller));
    const response = this.#fetch(this.url(path), init);
    try {
      return await scope.race(response);
    } catch (error) {
      // An object with `fetch` may ignore the signal, and answer later.
      response.then(({ body }) => body?.cancel()).catch(() => {});
      throw error;
    }
  }

  /**
   * Sends a request, and returns the gateway's answer.
   * @param {Scope} scope @param {Message} message
   * @param {() => void} [onData] is called for each part of a successful response
   */
  async exchange(scope, message, onData) {
    // A fetcher with `SEND` is a simulated Coracle, whose clock may stand still.
    if (isReadOnlyTxn(message) && !Object(this.fetcher)[SEND]) {
      return await this.abandoned.run(scope, (own) => this.#exchange(own, message, onData));
    }
    return await this.#exchange(scope, message, onData);
  }

  /** @param {Scope} scope @param {Message} message @param {() => void} [onData] */
  async #exchange(scope, message, onData) {
    const response = await this.send(scope, message);
    if (!response.ok) throw errorOfResponse(response.status, await scope.race(response.text()));
    return answerIn(message, await scope.race(textOf(response, onData)));
  }
}

/** @param {Response} response @param {() => void} [onData] */
async function textOf(response, onData) {
  if (!onData || !response.body?.getReader) return await response.text();
  const [reader, decoder] = [readerOf(response.body), new TextDecoder()];
  for (let text = ""; ; onData()) {
    const { done, value } = await reader.read();
    if (done) return text;
    text += decoder.decode(value, { stream: true });
  }
}
