// The network between one client and a store for tests.
import { setMaxListeners } from "node:events";
import { SEND } from "../client/endpoint.js";
import { streamOf } from "./member.js";

const DISCONNECTED = "the test has disconnected this client";

/** @param {string} url @param {string} body */
const isWrite = (url, body) =>
  /\/kv\/(put|deleterange)$/.test(url) || /"request_(put|delete_range)"/.test(body);

export class Link {
  #connection = new AbortController();
  #tokens;
  losesNextAnswer = false;

  /** @param {Map<string, boolean>} tokens those that clients have sent; true if one has expired */
  constructor(tokens) {
    this.#tokens = tokens;
  }

  get isDisconnected() {
    return this.#connection.signal.aborted;
  }

  disconnect() {
    this.#connection.abort();
  }

  reconnect() {
    if (this.isDisconnected) this.#connection = new AbortController();
  }

  /** The client's target for a member. @param {import("./member.js").TestMember} member */
  to(member) {
    return { fetch: member.fetch.bind(member), [SEND]: this.#send.bind(this, member) };
  }

  /**
   * @param {import("./member.js").TestMember} member @param {string} url
   * @param {import("../client/endpoint.js").Init} init
   */
  async #send(member, url, init) {
    const { signal } = this.#connection;
    if (signal.aborted) throw new TypeError(DISCONNECTED);
    setMaxListeners(0, signal);
    const token = init.headers.authorization;
    // The store treats a token that it has not issued like one that has expired.
    if (this.#tokens.get(token)) init.headers.authorization = "expired.0";
    else if (token) this.#tokens.set(token, false);
    const isLost = this.losesNextAnswer && isWrite(url, init.body);
    const sent = { ...init, body: streamOf(new TextEncoder().encode(init.body)), duplex: "half" };
    if (isLost) this.losesNextAnswer = false;
    const response = await member.fetch(new Request(url, sent), signal);
    if (isLost) throw new TypeError("the test has dropped the answer");
    if (signal.aborted) throw new TypeError(DISCONNECTED);
    return response;
  }
}
