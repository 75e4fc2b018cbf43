// Sends requests to the gateway: chooses the endpoint, logs in, and repeats what is safe to repeat.
import { mayBeEmpty } from "./answers.js";
import { Endpoint } from "./endpoint.js";
import {
  AddressError,
  Code,
  ForeignError,
  hadNoEffect,
  hasCode,
  isTransient,
  needsLogin,
  unavailable,
  withUnknownOutcome,
} from "./errors.js";
import { hedge } from "./hedge.js";
import { Monitor } from "./liveness.js";
import { checked } from "./options.js";
import { backoffMs, Scope, systemClock } from "./scope.js";
import { tlsOf } from "./tls.js";
import { queuesFor } from "./turns.js";

/** @import { Address, Fetcher, Message } from "./endpoint.js" */
/** @import { EtcdError } from "./errors.js" */
/** @import { Pem } from "./tls.js" */

/** @typedef {Address | readonly Address[]} Target */

/**
 * @typedef {object} Options
 * @property {string} [secret] the secret of a store at the edge
 * @property {string} [user]
 * @property {string} [password]
 * @property {Pem | Pem[]} [ca] the authorities to trust in place of the system's (Node)
 * @property {Pem} [cert] the client's certificate (Node)
 * @property {Pem} [key] its private key (Node)
 * @property {Fetcher} [binding] a Worker's binding that carries the requests to the URLs
 * @property {number} [timeoutMs] the time for one request (default: 10,000)
 * @property {boolean} [webSockets] with `false`, watches use streamed responses only
 * @property {import("./scope.js").Clock} [clock]
 */

/**
 * @typedef {object} CallOptions
 * @property {AbortSignal} [signal]
 * @property {boolean} [repeatable] whether carrying out the request twice does no harm
 * @property {number} [timeoutMs]
 * @property {boolean} [isCostly] whether parallel attempts would burden the store
 * @property {string} [method]
 * @property {Endpoint} [first] the endpoint to try first
 * @property {(sent: number, endpoint: Endpoint) => void} [onAnswer] describes the attempt of a
 *   repeatable request that the store has answered or refused
 */

/** @typedef {{ endpoint: Endpoint, revision: number }} Probe the revision is 0 after a refusal */

/** @type {(keyof Options)[]} */
const OPTIONS = ["secret", "user", "password", "ca", "cert", "key", "timeoutMs", "webSockets"];
/** A write goes to an endpoint without a probe if that has answered within this time. */
const PROVEN_MS = 500;
/** A new token can be refused too, if users or roles change meanwhile. */
const LOGINS = 2;
/** How long `close` waits for abandoned requests, which the process's exit would cancel. */
const DRAIN_MS = 3000;
const LOG_IN = "/v3/auth/authenticate";

/** Status, member lists and serializable reads must also work without a majority.
 * @param {string} path @param {any} request */
const needsLeader = (path, request) =>
  /^\/v3\/(kv|lease|auth|lock|election)\//.test(path) && !request.serializable;

/** A key that the sender of a request may probably read. @param {any} request */
function keyIn({ key, compare, success }) {
  return key || compare?.[0]?.key || Object.values(success?.[0] ?? {})[0]?.key || "AA==";
}

/**
 * Whether a write may have happened although the response is not the gateway's. A proxy can replace
 * its 504 by a page, and answer 404 or 405 if it cannot serve that page.
 * @param {ForeignError} error @param {Message} sent
 */
function mayHideWrite({ status, mayPass }, { path }) {
  if (status === 200) return true;
  // Another path is from `call`, and may be misspelt.
  const exists = /^\/v3\/kv\/(put|deleterange|txn|compaction)$/.test(path);
  return mayPass && exists && status !== 401 && status !== 403;
}

export class Gateway {
  #options;
  #endpoints;
  #tls;
  #provenUntil = -Infinity;
  /** Whether the store has ever answered this client. */
  hasAnswered = false;
  /** The value of `Authorization` for a user. @type {Promise<string | undefined> | undefined} */
  #login;
  /** @type {Map<Endpoint, { result: Promise<Probe>, until: number, scope: Scope, users: number }>} */
  #probes = new Map();

  /** @param {Target} target @param {Options} options */
  constructor(target, options) {
    this.#options = checked(options, "connect", ...OPTIONS, "binding", "clock");
    const tls = tlsOf(options);
    this.#tls = tls;
    const binding = options.binding ?? undefined;
    this.#endpoints = [target].flat().map((address) => new Endpoint(address, tls, binding));
    if (this.#endpoints.length === 0) throw new TypeError("the list of addresses is empty");
    if (/[^ -~]/.test(options.secret ?? "")) {
      throw new TypeError("a secret is sent in a header, so it must be printable ASCII");
    }
    /** The endpoint for the next request. */
    this.endpoint = this.#endpoints[0];
    this.hasUser = options.user !== undefined;
    this.allowsSockets = options.webSockets !== false;
    this.clock = options.clock ?? systemClock;
    this.timeoutMs = options.timeoutMs ?? 10_000;
    if (!(this.timeoutMs > 0)) throw new RangeError("timeoutMs must be positive");
    /** Contains all work of the client. */
    this.scope = new Scope(this.clock);
    this.monitor = new Monitor(this.scope);
    this.queues = queuesFor(options.clock);
  }

  /** Waits briefly for abandoned requests. If the client is closed, its connections are closed
   * once these have finished. */
  async drain() {
    const finished = Promise.all(this.#endpoints.map(({ abandoned }) => abandoned.finished()));
    if (this.scope.ended) void finished.then(() => this.#tls?.close());
    const wait = new Scope(this.clock);
    await Promise.race([finished, wait.sleep(DRAIN_MS)]);
    wait.end();
  }

  /** Whether there are several endpoints, and the current one has not answered lately. */
  get needsProbe() {
    return this.#endpoints.length > 1 && this.clock.now() >= this.#provenUntil;
  }

  /** All endpoints, beginning with one. @param {Endpoint} first */
  #from(first) {
    const index = this.#endpoints.indexOf(first);
    return [...this.#endpoints.slice(index), ...this.#endpoints.slice(0, index)];
  }

  /** Moves on from an endpoint that has failed. @param {Endpoint} endpoint */
  avoid(endpoint) {
    if (endpoint !== this.endpoint) return;
    this.endpoint = this.#from(endpoint)[1] ?? endpoint;
    this.#provenUntil = -Infinity;
  }

  /** The error for a failed attempt. @param {unknown} cause */
  errorOf(cause) {
    const error = unavailable(cause);
    if (error instanceof AddressError) error.mayPass = this.hasAnswered;
    return error;
  }

  /** @param {Endpoint} endpoint @param {Message} answered */
  #prefer(endpoint, answered) {
    this.hasAnswered = true;
    this.endpoint = endpoint;
    this.#provenUntil = answered.needsLeader ? this.clock.now() + PROVEN_MS : -Infinity;
  }

  /** The secret, or the user's token. @param {Scope} scope */
  async token(scope) {
    if (!this.hasUser) return this.#options.secret;
    this.#login ??= this.#logIn();
    const login = this.#login;
    try {
      return await scope.race(login);
    } catch (error) {
      if (this.#login === login) this.#login = undefined;
      throw error;
    }
  }

  /** @returns {Promise<string | undefined>} */
  async #logIn() {
    const { user: name, password, secret } = this.#options;
    const message = { path: LOG_IN, request: { name, password }, token: secret };
    try {
      // The member hashes the password for each attempt.
      const options = { isCostly: true };
      return (await this.#repeat(this.scope, { ...message, needsLeader: true }, options)).token;
    } catch (error) {
      if (/authentication is not enabled/.test(String(error))) return secret;
      throw error;
    }
  }

  /** Makes the next request log in, unless another has replaced the token already.
   * @param {Scope} scope @param {string | undefined} token */
  async forget(scope, token) {
    const login = this.#login;
    const current = login && (await scope.race(login.catch(() => token)));
    if (current === token && this.#login === login) this.#login = undefined;
  }

  /**
   * Sends a request, and returns the gateway's answer.
   * @param {Scope} parent @param {string} path @param {object} request @param {CallOptions} options
   * @returns {Promise<any>}
   */
  async call(parent, path, request, options) {
    const scope = parent.child(options.signal);
    const { method, repeatable } = options;
    try {
      for (let logins = 0; ; logins++) {
        scope.throwIfEnded();
        const token = await this.token(scope);
        const message = { path, request, token, method, needsLeader: needsLeader(path, request) };
        try {
          if (repeatable) return await this.#repeat(scope, message, options);
          return await this.#write(scope, message);
        } catch (error) {
          if (logins === LOGINS || !this.hasUser || !needsLogin(error)) throw error;
          await this.forget(scope, token);
        }
      }
    } finally {
      scope.end();
    }
  }

  /**
   * Finds a member that is in contact with a majority, with a linearizable read of one key. Callers
   * at the same time share the read. It outlives `scope`, so that a later request finds the member.
   * @param {Scope} scope @param {string} key @param {Endpoint} first
   */
  probe(scope, key, first = this.endpoint) {
    scope.throwIfEnded();
    return scope.race(this.#joinProbe(key, first).result);
  }

  /**
   * A probe that ends with `scope` unless it is shared. Repeating the read of a watch that has ended
   * would create a deleted store again.
   * @param {Scope} scope @param {string} key @param {Endpoint} first
   */
  probeWithin(scope, key, first) {
    scope.throwIfEnded();
    const open = this.#joinProbe(key, first);
    return scope.race(open.result).finally(() => {
      if (--open.users === 0) open.scope.end(scope.reason);
    });
  }

  /** @param {string} key @param {Endpoint} first */
  #joinProbe(key, first) {
    const now = this.clock.now();
    let open = this.#probes.get(first);
    // In a Worker, a probe never settles if the request that began it has ended.
    if (!open || open.scope.ended || now >= open.until) {
      const scope = this.scope.child();
      const result = this.#read(scope, { key }, first).finally(() => scope.end());
      open = { result, until: now + this.timeoutMs, scope, users: 0 };
      this.#probes.set(first, open);
    }
    open.users += 1;
    return open;
  }

  /** @param {Scope} scope @param {object} range @param {Endpoint} first
   * @returns {Promise<Probe>} */
  async #read(scope, range, first) {
    const probe = { endpoint: first, revision: 0 };
    /** @type {CallOptions["onAnswer"]} */
    const onAnswer = (_, endpoint) => Object.assign(probe, { endpoint });
    const options = { repeatable: true, first, onAnswer };
    try {
      const answer = await this.call(scope, "/v3/kv/range", { ...range, count_only: true }, options);
      probe.revision = Number(answer.header?.revision ?? 0);
    } catch (error) {
      // A refusal is an answer too.
      if (scope.ended || isTransient(error) || error instanceof AddressError) throw error;
    }
    return probe;
  }

  /** @param {Scope} scope @param {Message} message @param {CallOptions} options */
  async #repeat(scope, message, options) {
    const { timeoutMs = this.timeoutMs, first = this.endpoint, isCostly, onAnswer } = options;
    const [order, pace] = [this.#from(first), { timeoutMs, isCostly }];
    const winner = await hedge(scope, order, pace, async (attempt, endpoint, onData) => {
      const sent = this.clock.now();
      try {
        return { sent, endpoint, answer: await endpoint.exchange(attempt, message, onData) };
      } catch (cause) {
        const error = this.errorOf(cause);
        if (attempt.ended || !this.#isRefusal(error, message)) throw error;
        return { sent, endpoint, refusal: error };
      }
    });
    this.#prefer(winner.endpoint, message);
    onAnswer?.(winner.sent, winner.endpoint);
    if (winner.refusal) throw winner.refusal;
    return winner.answer;
  }

  /** Whether an error is the store's answer. @param {EtcdError} error @param {Message} sent */
  #isRefusal(error, { path }) {
    if (!(error instanceof AddressError)) return !isTransient(error);
    // A proxy may have replaced the store's answer to an expired token by its own page.
    return this.hasUser && path !== LOG_IN && needsLogin(error);
  }

  /** Throws if the endpoint is a service that answers every request with a success.
   * @param {Scope} attempt @param {Endpoint} endpoint @param {Message} next */
  async #identify(attempt, endpoint, { token }) {
    const request = { key: "AA==", count_only: true, serializable: true };
    await endpoint.exchange(attempt, { path: "/v3/kv/range", request, token }).catch((error) => {
      if (error instanceof ForeignError && error.status === 200) throw error;
    });
  }

  /** The endpoint for a request that can be sent only once.
   * @param {Scope} scope @param {Message} message */
  async #choose(scope, { request, needsLeader }) {
    if (!this.needsProbe) return this.endpoint;
    const key = keyIn(request);
    if (needsLeader) return (await this.probe(scope, key)).endpoint;
    return (await this.#read(scope, { key, serializable: true }, this.endpoint)).endpoint;
  }

  /** Repeats a request only after failures that certainly had no effect.
   * @param {Scope} scope @param {Message} message */
  async #write(scope, message) {
    const end = this.clock.now() + this.timeoutMs;
    for (let failures = 0; ; failures++) {
      const endpoint = await this.#choose(scope, message);
      scope.throwIfEnded();
      const [attempt, pause] = [scope.child(), failures === 0 ? 0 : backoffMs(failures)];
      attempt.limit(this.timeoutMs);
      try {
        if (mayBeEmpty(message)) await this.#identify(attempt, endpoint, message);
        const answer = await endpoint.exchange(attempt, message);
        this.#prefer(endpoint, message);
        return answer;
      } catch (cause) {
        if (scope.ended) throw withUnknownOutcome(scope.reason);
        const error = this.errorOf(cause);
        if (hasCode(error, Code.Internal)) throw withUnknownOutcome(error);
        const isForeign = error instanceof ForeignError;
        if (isForeign ? !mayHideWrite(error, message) : !isTransient(error)) throw error;
        this.avoid(endpoint);
        if (!hadNoEffect(error)) throw withUnknownOutcome(error);
        if (this.clock.now() + pause >= end) throw error;
      } finally {
        attempt.end();
      }
      if (pause > 0) await scope.sleep(pause);
    }
  }
}
