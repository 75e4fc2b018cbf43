// One WebSocket for each pair of members.
//
// The platform limits the depth of calls to 16, and counts a call of an object from its newest open
// request. Calls back and forth would add up. So messages go over sockets, and a socket is opened
// only by an alarm, which has no caller.
import { close } from "./sockets.js";

/** The header with which a member opens a socket. */
export const TICKET = "x-coracle-ticket";
/** A message begins with its kind, and with a number that the answer repeats. */
const [REQUEST, ANSWER, NO_ANSWER] = [0, 1, 2];
const HEAD_BYTES = 5;
/** The pause after a failed attempt to open a socket. It doubles up to the second value. */
const RETRY_MILLIS = [500, 30_000];
/** A socket counts as broken if requests wait and nothing has arrived for this long. It is longer
 * than a member takes to convert a snapshot. */
const SILENCE_MILLIS = 70_000;
/** Two sockets that are opened within this time were opened at once. */
const CROSSING_MILLIS = 2_000;
/** More unanswered requests to one member fail at once, and so do more bytes without a socket. */
const MOST_REQUESTS = 4_096;
const MOST_QUEUED_BYTES = 4 * 1024 * 1024;

export const unknownTicket = () => new Response("unknown ticket\n", { status: 403 });

/** The connection to one member. */
class Link {
  /** @type {WebSocket | undefined} */
  socket;
  /** The member that has opened the socket, and when. */
  opener = 0;
  openedAt = 0;
  /** The time of the last message that arrived, or of the first request after it. */
  heardAt = 0;
  /** @type {Map<number, (answer?: Uint8Array) => void>} */
  requests = new Map();
  /** @type {Uint8Array[]} Requests that wait for the socket. */
  queue = [];
  isOpening = false;
  retryAt = 0;
  retryMillis = RETRY_MILLIS[0];

  /** Closes the socket, and fails the requests. */
  reset() {
    if (this.socket) close(this.socket, 1000);
    this.socket = undefined;
    this.queue = [];
    for (const resolve of this.requests.values()) resolve();
    this.requests.clear();
  }
}

/** @param {number} kind @param {number} number @param {Uint8Array} data */
function frame(kind, number, data) {
  const bytes = new Uint8Array(HEAD_BYTES + data.length);
  bytes[0] = kind;
  new DataView(bytes.buffer).setUint32(1, number);
  bytes.set(data, HEAD_BYTES);
  return bytes;
}

export class Peers {
  #links = new Map([1, 2, 3].map((number) => [number, new Link()]));
  /** @type {Map<number, string>} The ticket with which each member may open a socket. */
  #tickets = new Map();
  #lastRequest = 0;

  /**
   * @param {number} own the number of this member
   * @param {object} host
   * @param {(number: number) => DurableObjectStub<import("./worker.js").Member>} host.stub
   * @param {(number: number) => string} host.name the name of a member's object
   * @param {(data: Uint8Array) => Promise<Uint8Array | undefined>} host.hear
   * @param {() => void} host.requestAlarm makes the platform call `open` soon
   */
  constructor(own, host) {
    this.own = own;
    this.host = host;
  }

  /** Returns the answer of member `to`, or undefined if there is none.
   * @param {number} to @param {Uint8Array} data @returns {Promise<Uint8Array | undefined>} */
  async send(to, data) {
    const [link, now] = [this.#links.get(to), Date.now()];
    if (link === undefined) return undefined;
    if (link.requests.size === 0) link.heardAt = now;
    if (now > link.heardAt + SILENCE_MILLIS) link.reset();
    const queued = link.queue.reduce((sum, bytes) => sum + bytes.length, 0);
    const isRefused = link.socket ? false : now < link.retryAt || queued > MOST_QUEUED_BYTES;
    if (isRefused || link.requests.size >= MOST_REQUESTS) return undefined;
    this.#lastRequest = (this.#lastRequest + 1) >>> 0;
    const number = this.#lastRequest;
    return new Promise((resolve) => {
      link.requests.set(number, resolve);
      if (link.socket) return this.#write(link, link.socket, frame(REQUEST, number, data));
      link.queue.push(frame(REQUEST, number, data));
      if (!link.isOpening) this.host.requestAlarm();
    });
  }

  /** @param {Link} link @param {WebSocket} socket @param {Uint8Array} bytes */
  #write(link, socket, bytes) {
    try {
      socket.send(bytes);
    } catch {
      if (link.socket === socket) link.reset();
    }
  }

  /** Opens the sockets for which requests wait. Only an alarm may call this. */
  async open() {
    const wanted = [...this.#links].filter(([, link]) => link.queue.length > 0 && !link.isOpening);
    await Promise.all(wanted.map(([to, link]) => this.#open(to, link)));
  }

  /** @param {number} to @param {Link} link */
  async #open(to, link) {
    link.isOpening = true;
    try {
      const stub = this.host.stub(to);
      const ticket = await stub.invite(this.own, this.host.name(to));
      const headers = { upgrade: "websocket", [TICKET]: ticket };
      const { webSocket, status } = await stub.fetch("http://member/", { headers });
      if (!webSocket) throw new Error(`it answers ${status}`);
      this.#adopt(link, webSocket, this.own);
    } catch (error) {
      console.error(`member ${this.own} cannot connect to member ${to}: ${error}`);
      if (link.socket) return;
      link.reset();
      link.retryAt = Date.now() + link.retryMillis;
      link.retryMillis = Math.min(2 * link.retryMillis, RETRY_MILLIS[1]);
    } finally {
      link.isOpening = false;
    }
  }

  /** Closes all sockets for good. */
  close() {
    for (const link of this.#links.values()) link.reset();
    this.#links.clear();
  }

  /** A ticket for one socket. Clients can send any header, but cannot make this call.
   * @param {number} from */
  invite(from) {
    const ticket = crypto.randomUUID();
    this.#tickets.set(from, ticket);
    return ticket;
  }

  /** Accepts the socket of a member with a ticket. @param {string} ticket */
  accept(ticket) {
    const [from = 0] = [...this.#tickets].find(([, known]) => known === ticket) ?? [];
    const link = this.#links.get(from);
    if (link === undefined) return unknownTicket();
    this.#tickets.delete(from);
    const [client, server] = Object.values(new WebSocketPair());
    this.#adopt(link, server, from);
    return new Response(null, { status: 101, webSocket: client });
  }

  /** @param {Link} link @param {WebSocket} socket @param {number} opener */
  #adopt(link, socket, opener) {
    socket.binaryType = "arraybuffer";
    socket.accept();
    if (this.#links.size === 0) return close(socket, 1000);
    const now = Date.now();
    // If both members open one at once, both keep that of the lower number.
    if (link.socket && link.opener < opener && now < link.openedAt + CROSSING_MILLIS) {
      return close(socket, 1000);
    }
    if (link.socket) link.reset();
    Object.assign(link, { socket, opener, openedAt: now, heardAt: now });
    [link.retryAt, link.retryMillis] = [0, RETRY_MILLIS[0]];
    const ended = () => link.socket === socket && link.reset();
    socket.addEventListener("close", ended);
    socket.addEventListener("error", ended);
    socket.addEventListener("message", ({ data }) => this.#receive(link, socket, data));
    for (const bytes of link.queue.splice(0)) this.#write(link, socket, bytes);
  }

  /** @param {Link} link @param {WebSocket} socket @param {ArrayBuffer} message */
  #receive(link, socket, message) {
    link.heardAt = Date.now();
    const view = new DataView(message);
    const [kind, number] = [view.getUint8(0), view.getUint32(1)];
    const data = new Uint8Array(message, HEAD_BYTES);
    if (kind !== REQUEST) {
      link.requests.get(number)?.(kind === ANSWER ? data : undefined);
      return void link.requests.delete(number);
    }
    void this.#answer(link, socket, number, this.host.hear(data));
  }

  /** Does not get the request, which would stay in memory while it waits.
   * @param {Link} link @param {WebSocket} socket @param {number} number
   * @param {Promise<Uint8Array | undefined>} answered */
  async #answer(link, socket, number, answered) {
    const answer = await answered;
    this.#write(link, socket, frame(answer ? ANSWER : NO_ANSWER, number, answer ?? new Uint8Array()));
  }
}
