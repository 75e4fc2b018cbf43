// The network between one client and a store for tests.
import { text } from "node:stream/consumers";
import { SEND } from "../../../clients/js/endpoint.js";
import { Scope, systemClock } from "../../../clients/js/scope.js";
import { streamOf } from "./member.js";

const OFFLINE = "the test has taken this client offline";

/** @param {string} url @param {string} body */
const isWrite = (url, body) =>
  /\/(kv\/(put|deleterange)|lease\/revoke)$/.test(url) ||
  /"request_(put|delete_range)"/.test(body);

export class Link {
  /** It has no timers. */
  #connection = new Scope(systemClock);
  #tokens;
  losesResponse = false;

  /** @param {Map<string, boolean>} tokens those that clients have sent; true if one has expired */
  constructor(tokens) {
    this.#tokens = tokens;
  }

  get isOffline() {
    return this.#connection.ended;
  }

  goOffline() {
    this.#connection.end(new TypeError(OFFLINE));
  }

  goOnline() {
    if (this.isOffline) this.#connection = new Scope(systemClock);
  }

  heal() {
    this.goOnline();
    this.losesResponse = false;
  }

  /** The client's target for a member. @param {import("./member.js").TestMember} member */
  to(member) {
    return { fetch: member.fetch.bind(member), [SEND]: this.#send.bind(this, member) };
  }

  /**
   * @param {import("./member.js").TestMember} member @param {string} url
   * @param {import("../../../clients/js/endpoint.js").Init} init
   */
  async #send(member, url, init) {
    const connection = this.#connection;
    connection.throwIfEnded();
    const token = init.headers.authorization;
    // The store treats a token that it has not issued like one that has expired.
    if (this.#tokens.get(token)) init.headers.authorization = "expired.0";
    else if (token) this.#tokens.set(token, false);
    const isLost = this.losesResponse && isWrite(url, init.body);
    const headers = new Map(Object.entries(init.headers));
    const sent = { ...init, url, headers, body: streamOf(new TextEncoder().encode(init.body)) };
    if (isLost) this.losesResponse = false;
    const { status, body } = await member.answer(sent, connection);
    if (isLost) throw new TypeError("the test has dropped the response");
    connection.throwIfEnded();
    // These are the parts of a `Response` that the client reads.
    return { ok: status === 200, status, body, text: () => text(body) };
  }
}
