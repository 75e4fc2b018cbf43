// One client's use of a gateway. Its namespaces share the gateway, and each has its own transport.
import { Prefix } from "./prefix.js";

/** @import { CallOptions, Gateway } from "./gateway.js" */
/** @import { Scope } from "./scope.js" */

export class Transport {
  #parent;
  /** Contains all work of the client. @type {Scope} */
  scope;

  /** @param {Gateway} gateway @param {Prefix} [prefix] @param {Transport} [parent] */
  constructor(gateway, prefix, parent) {
    this.#parent = parent;
    this.gateway = gateway;
    this.prefix = prefix;
    this.clock = gateway.clock;
    this.timeoutMs = gateway.timeoutMs;
    this.scope = parent?.scope.branch() ?? gateway.scope;
  }

  /** @param {import("./encoding.js").Data} prefix @returns {Transport} */
  below(prefix) {
    return new Transport(this.gateway, new Prefix(prefix, this.prefix), this);
  }

  /** @param {Transport} other @returns {boolean} */
  isWithin(other) {
    return this === other || (this.#parent?.isWithin(other) ?? false);
  }

  /**
   * Sends a request, and returns the gateway's answer.
   * @param {string} path @param {object} request @param {CallOptions} options
   * @returns {Promise<any>}
   */
  async call(path, request, options) {
    const sent = this.prefix?.request(path, request) ?? request;
    const answer = await this.gateway.call(this.scope, path, sent, options);
    return this.prefix?.strip(answer) ?? answer;
  }
}
