// The network between one client and a store for tests.
import { text } from "node:stream/consumers";
import { SEND } from "../client/endpoint.js";
import { Scope, systemClock } from "../client/scope.js";
import { streamOf } from "./member.js";

const DISCONNECTED = "the test has disconnected this client";

/** @param {string} url @param {string} body */
const isWrite = (url, body) =>
  /\/kv\/(put|deleterange)$/.test(url) || /"request_(put|delete_range)"/.test(body);

export class Link {
  /** It has no timers. */
  #connection = new Scope(systemClock);
  #tokens;
  losesNextAnswer = false;

  /** @param {Map<string, boolean>} tokens those that clients have sent; true if one has expired */
  constructor(tokens) {
    this.#tokens = tokens;
  }

  get isDisconnected() {
    return this.#connection.ended;
  }

  disconnect() {
    this.#connection.end(new TypeError(DISCONNECTED));
  }

  reconnect() {
    if (this.isDisconnected) this.#connection = new Scope(systemClock);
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
    const connection = this.#connection;
    connection.throwIfEnded();
    const token = init.headers.authorization;
    // The store treats a token that it has not issued like one that has expired.
    if (this.#tokens.get(token)) init.headers.authorization = "expired.0";
    else if (token) this.#tokens.set(token, false);
    const isLost = this.losesNextAnswer && isWrite(url, init.body);
    const headers = new Map(Object.entries(init.headers));
    const sent = { ...init, url, headers, body: streamOf(new TextEncoder().encode(init.body)) };
    if (isLost) this.losesNextAnswer = false;
    const { status, body } = await member.answer(sent, connection);
    if (isLost) throw new TypeError("the test has dropped the answer");
    connection.throwIfEnded();
    // These are the parts of a `Response` that the client reads.
    return { ok: status === 200, status, body, text: () => text(body) };
  }
}
