// Requests with a private authority or a client certificate, which Node's `fetch` cannot make.
import { Code, EtcdError } from "./errors.js";
import { builtin, isNode } from "./runtime.js";

/** @typedef {string | Uint8Array} Pem the content of a PEM file */
/** @typedef {{ ca?: Pem | Pem[], cert?: Pem, key?: Pem }} Certificates */

/** An unused connection is closed after this time, before a firewall forgets it. */
const IDLE_MS = 4000;

/** @param {unknown} given */
const isPem = (given) =>
  String(ArrayBuffer.isView(given) ? new TextDecoder().decode(/** @type {any} */ (given)) : given)
    .includes("-----BEGIN ");

/** @param {Certificates} options @returns {Tls | undefined} */
export function tlsOf({ ca, cert, key }) {
  const given = Object.entries({ ca, cert, key }).filter(([, value]) => value !== undefined);
  if (given.length === 0) return undefined;
  if (!isNode) {
    throw new TypeError(
      "ca, cert and key work only in Node: install the certificates in the browser, " +
        "or pass an mTLS binding as the target in a Worker",
    );
  }
  for (const [name, value] of given) {
    if ([value].flat().every(isPem)) continue;
    throw new TypeError(`${name} must be the content of a PEM file: use readFileSync(path)`);
  }
  if ((cert === undefined) !== (key === undefined)) {
    throw new TypeError("a client certificate needs both cert and key");
  }
  return new Tls({ ca, cert, key });
}

export class Tls {
  #certificates;
  /** @type {any} */
  #agent;

  /** @param {Certificates} certificates */
  constructor(certificates) {
    this.#certificates = certificates;
  }

  /** The pool of connections, an `https.Agent`. */
  async agent() {
    const [https, tls] = await Promise.all(["node:https", "node:tls"].map(builtin));
    try {
      this.#agent ??= new https.Agent({
        secureContext: tls.createSecureContext(this.#certificates),
        keepAlive: true,
        timeout: IDLE_MS,
      });
    } catch (cause) {
      const text = `key must belong to cert, and must not be encrypted: ${cause}`;
      throw new EtcdError(Code.InvalidArgument, text, { cause });
    }
    return this.#agent;
  }

  /** @param {string} url @param {import("./endpoint.js").Init} init
   * @returns {Promise<Response>} */
  async fetch(url, { body, ...init }) {
    const [https, agent] = await Promise.all([builtin("node:https"), this.agent()]);
    const response = await new Promise((resolve, reject) => {
      https.request(url, { ...init, agent }, resolve).on("error", reject).end(body);
    });
    const chunks = response[Symbol.asyncIterator]();
    const stream = new ReadableStream({
      async pull(controller) {
        const { done, value } = await chunks.next();
        if (done) controller.close();
        else controller.enqueue(value);
      },
      cancel: () => void response.destroy(),
    });
    return new Response(stream, { status: response.statusCode });
  }

  close() {
    this.#agent?.destroy();
  }
}
