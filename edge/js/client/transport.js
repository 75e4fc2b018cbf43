// Sends requests to the gateway: chooses the endpoint, logs in, and repeats what is safe to repeat.
import {
  Code,
  EtcdError,
  errorIn,
  errorOfResponse,
  isTransient,
  needsLogin,
  unavailable,
} from "./errors.js";
import { backoffMs, Scope, systemClock } from "./scope.js";

/** @typedef {{ fetch(request: Request): Response | Promise<Response> }} Fetcher */
/** @typedef {string | URL | readonly (string | URL)[] | Fetcher} Target */

/**
 * @typedef {object} Options
 * @property {string} [secret] the secret of a store at the edge
 * @property {string} [user]
 * @property {string} [password]
 * @property {number} [timeoutMs] the time for one request (default: 10,000)
 * @property {import("./scope.js").Clock} [clock]
 */

/**
 * @typedef {object} CallOptions
 * @property {AbortSignal} [signal]
 * @property {boolean} [repeatable] whether carrying out the request twice does no harm
 * @property {number} [timeoutMs]
 * @property {() => void} [onSend] is called before each attempt
 */

/** @param {string | URL} address */
function baseOf(address) {
  const url = new URL(address);
  if (!/^https?:$/.test(url.protocol)) {
    throw new TypeError(`the address must begin with http:// or https://: ${address}`);
  }
  return url;
}

/** Whether a request has certainly not left. Only Node reports this. @param {any} error */
const wasNotSent = (error) => error?.cause?.cause?.code === "ECONNREFUSED";

export class Transport {
  #options;
  #bases;
  #current = 0;
  /** Whether the current endpoint has answered its last request. */
  #isProven = false;
  /** The value of `Authorization` for a user. @type {Promise<string | undefined> | undefined} */
  #login;

  /** @param {Target} target @param {Options} options */
  constructor(target, options) {
    const isFetcher = typeof target === "object" && "fetch" in target;
    /** @type {Fetcher | undefined} */
    this.fetcher = isFetcher ? target : undefined;
    this.#bases = [isFetcher ? "http://localhost" : target].flat().map(baseOf);
    if (this.#bases.length === 0) throw new TypeError("the list of addresses is empty");
    if (/[^ -~]/.test(options.secret ?? "")) {
      throw new TypeError("a secret is sent in a header, so it must be printable ASCII");
    }
    this.#options = options;
    this.hasUser = options.user !== undefined;
    this.clock = options.clock ?? systemClock;
    this.timeoutMs = options.timeoutMs ?? 10_000;
    if (!(this.timeoutMs > 0)) throw new RangeError("timeoutMs must be positive");
    /** Contains all work of the client. */
    this.scope = new Scope(this.clock);
  }

  /** The endpoint for the next request. */
  get endpoint() {
    return this.#current;
  }

  /** Moves on from an endpoint that has failed. @param {number} endpoint */
  avoid(endpoint) {
    if (endpoint !== this.#current) return;
    this.#current = (endpoint + 1) % this.#bases.length;
    this.#isProven = false;
  }

  /** @param {number} endpoint @param {string} path */
  url(endpoint, path) {
    const { origin, pathname, search } = this.#bases[endpoint];
    return origin + pathname.replace(/\/+$/, "") + path + search;
  }

  /** The secret, or the user's token. @param {Scope} scope */
  async token(scope) {
    const { user, password, secret } = this.#options;
    if (user === undefined) return secret;
    this.#login ??= this.#repeat(this.scope, { repeatable: true }, (attempt, endpoint) =>
      this.#exchange(attempt, endpoint, "/v3/auth/authenticate", { name: user, password }, secret),
    ).then(
      (answer) => answer.token,
      (error) => {
        if (/authentication is not enabled/.test(error?.message)) return secret;
        throw error;
      },
    );
    const login = this.#login;
    try {
      return await scope.race(login);
    } catch (error) {
      if (this.#login === login) this.#login = undefined;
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
   * Sends a request, which lasts until the scope ends.
   * @param {Scope} scope @param {number} endpoint @param {string} path @param {string} body
   * @param {string | undefined} token @param {Record<string, string>} [more] further headers
   * @returns {Promise<Response>}
   */
  async post(scope, endpoint, path, body, token, more) {
    scope.throwIfEnded();
    const headers = { ...more, ...(token ? { authorization: token } : {}) };
    const url = this.url(endpoint, path);
    const controller = new AbortController();
    const init = { method: "POST", headers, body, signal: controller.signal };
    // A scope that ends without a reason has read its response, and has nothing to abort.
    scope.onEnd(() => scope.reason === undefined || controller.abort());
    const sent = this.fetcher ? this.fetcher.fetch(new Request(url, init)) : fetch(url, init);
    const response = Promise.resolve(sent);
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
   * @param {string} path @param {object} request @param {CallOptions} options
   * @returns {Promise<any>}
   */
  async call(path, request, options) {
    const scope = this.scope.child(options.signal);
    try {
      if (!options.repeatable) await this.#findEndpoint(scope);
      for (let isFirst = true; ; isFirst = false) {
        scope.throwIfEnded();
        const token = await this.token(scope);
        try {
          return await this.#repeat(scope, options, (attempt, endpoint) =>
            this.#exchange(attempt, endpoint, path, request, token),
          );
        } catch (error) {
          if (!isFirst || !this.hasUser || !needsLogin(error)) throw error;
          await this.forget(scope, token);
        }
      }
    } finally {
      scope.end();
    }
  }

  /** Finds an endpoint that answers, for a request that can be sent only once.
   * @param {Scope} scope */
  async #findEndpoint(scope) {
    if (this.#isProven || this.#bases.length === 1) return;
    const { secret } = this.#options;
    await this.#repeat(scope, { repeatable: true }, (attempt, endpoint) =>
      this.#exchange(attempt, endpoint, "/v3/maintenance/status", {}, secret),
    ).catch((error) => {
      // A refusal is an answer too.
      if (isTransient(error)) throw error;
    });
  }

  /**
   * Makes attempts until the time has passed and each endpoint has had one.
   * @param {Scope} scope @param {CallOptions} options
   * @param {(attempt: Scope, endpoint: number) => Promise<any>} send
   */
  async #repeat(scope, { repeatable, timeoutMs = this.timeoutMs, onSend }, send) {
    const end = this.clock.now() + timeoutMs;
    for (let attempts = 1; ; attempts++) {
      const [attempt, endpoint] = [scope.child(), this.#current];
      attempt.limit(timeoutMs);
      let pause = 0;
      try {
        onSend?.();
        return await send(attempt, endpoint);
      } catch (cause) {
        scope.throwIfEnded();
        const error = unavailable(cause);
        if (!isTransient(error)) throw error;
        this.avoid(endpoint);
        if (!repeatable && !wasNotSent(error)) throw error;
        if (attempts >= this.#bases.length) {
          pause = backoffMs(attempts - this.#bases.length);
          if (this.clock.now() + pause >= end) throw error;
        }
      } finally {
        attempt.end();
      }
      if (pause > 0) await scope.sleep(pause);
    }
  }

  /**
   * @param {Scope} scope @param {number} endpoint @param {string} path @param {object} request
   * @param {string | undefined} token
   */
  async #exchange(scope, endpoint, path, request, token) {
    const response = await this.post(scope, endpoint, path, JSON.stringify(request), token);
    const body = await scope.race(response.text());
    if (endpoint === this.#current) this.#isProven = true;
    if (!response.ok) throw errorOfResponse(response.status, body);
    if (/^\s*[^\s{]/.test(body)) {
      throw new EtcdError(Code.Unknown, `this is not etcd's gateway: ${body.slice(0, 200)}`);
    }
    // A stream, such as that of a renewal, may have an error after its first line.
    const answer = JSON.parse(/^\s*{"(result|error)"/.test(body) ? firstLine(body) : body);
    const error = errorIn(answer);
    if (error) throw error;
    return answer;
  }
}

/** @param {string} text */
const firstLine = (text) => text.trimStart().split("\n", 1)[0];
