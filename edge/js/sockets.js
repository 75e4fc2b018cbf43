// The WebSockets of clients, with one text message for each request and for each line of the answer.
//
// The platform keeps them open while it ends an idle object. Before the member sleeps, each socket
// therefore gets the state of its stream as an attachment, from which the next object continues.
import { CONFIRMED, PING, PROGRESS_REQUEST } from "../../clients/js/ping.js";
import { Confirmations } from "./confirmations.js";
import { UNAVAILABLE, headOf, serve } from "./http.js";
import { socketBytes } from "./isolate.js";

/** The longest message to a client, by the number of members. A socket cannot send one in parts.
 * @type {Record<number, number>} */
const MESSAGE_BYTES = { 1: 7 * 1024 * 1024, 3: 5 * 1024 * 1024 };
/** While its pieces are joined, a message takes this many times its size. */
const COPIES = 2;
/** The memory for the messages and requests of all sockets in the isolate. */
const ISOLATE_BYTES = COPIES * MESSAGE_BYTES[1];
const BUSY = "too many messages wait on the store's WebSockets: try again";
/** The requests of all sockets that wait for the member, with one member. */
const WAITING_BYTES = 12 * 1024 * 1024;
/** The runtime does not tell how fast a client reads, so a socket always has this much room. */
const ROOM_BYTES = 256 * 1024;
/** Shorter requests, such as renewals, are not refused for the sockets of others. */
const SMALL_BYTES = 8 * 1024;
const LINE_BREAK = 10;
/** gRPC's code. */
const UNAUTHENTICATED = 16;

/** @typedef {ReturnType<typeof headOf>} Head */

/** @param {Head} head @param {string} secret */
const hasSecret = ({ token }, secret) => secret !== "" && token?.replace(/^Bearer /, "") === secret;

/**
 * @typedef {object} Session
 * @property {number} call
 * @property {Head} head
 * @property {Promise<void>} fed the end of the requests that wait
 * @property {Line} line
 * @property {number} [reported] once the client has pinged: the revision of its last progress
 */

/**
 * @typedef {object} Line the beginning of the next message
 * @property {string} text
 * @property {number} bytes
 */

export class Sockets {
  /** @type {Map<WebSocket, Session>} */
  #sessions = new Map();
  /** The bytes of waiting requests. */
  #waiting = 0;
  #areSaved = true;
  /** @type {number | undefined} The member's revision, which also answers pings. */
  #revision;
  #confirmations;

  /** @param {DurableObjectState} ctx @param {import("./runner.js").Runner} runner */
  constructor(ctx, runner) {
    this.ctx = ctx;
    this.runner = runner;
    /** The sockets of an earlier object, which continue when the member starts. */
    this.dormant = new Set(ctx.getWebSockets());
    this.#confirmations = new Confirmations(runner, {
      exist: () => [...this.#sessions.values()].some(({ reported }) => reported !== undefined),
      confirm: () => this.#confirm(),
    });
  }

  /** @param {Request} request */
  accept(request) {
    const head = { ...headOf(request, this.runner.settings.secret), is_socket: true };
    // A page without credentials gets its error in place of the handshake.
    const isLogin = head.path.endsWith("/auth/authenticate");
    if (head.origin && !head.token && !isLogin) return serve(this.runner, request);
    const [client, server] = Object.values(new WebSocketPair());
    this.ctx.acceptWebSocket(server);
    this.#begin(server, head);
    const headers = new Headers();
    if (request.headers.has("sec-websocket-protocol")) {
      headers.set("sec-websocket-protocol", "Bearer");
    }
    return new Response(null, { status: 101, webSocket: client, headers });
  }

  /** Lets the runtime answer the pings of clients, so that they do not wake a single member.
   * @param {import("./glue.js").Program} member */
  answerPings(member) {
    if (this.#sessions.size === 0) return;
    const revision = member.revision();
    if (revision === undefined || revision === this.#revision) return;
    this.#revision = revision;
    if (this.runner.settings.members > 1) return;
    const pong = JSON.stringify({ pong: revision });
    this.ctx.setWebSocketAutoResponse(new WebSocketRequestResponsePair(PING, pong));
  }

  /** Also reports progress, which keeps an idle watch ahead of compactions. */
  #confirm() {
    for (const [socket, session] of this.#sessions) {
      if (session.reported === undefined) continue;
      send(socket, CONFIRMED);
      if (session.reported === this.#revision) continue;
      session.reported = this.#revision ?? 0;
      this.receive(socket, PROGRESS_REQUEST);
    }
  }

  /** Continues the streams of an earlier object. */
  resume() {
    for (const socket of this.dormant) {
      const { head, saved, usesSecret } = socket.deserializeAttachment() ?? {};
      if (head === undefined) close(socket, 1012, "the store has restarted");
      else if (usesSecret && !hasSecret(head, this.runner.settings.secret)) {
        this.#refuse(socket, "the store's secret has changed", UNAUTHENTICATED);
      } else this.#begin(socket, head, [...saved]);
    }
    this.dormant.clear();
  }

  /** Attaches the state of each stream to its socket. Returns false if one is too large for that.
   * @param {import("./glue.js").Program} member */
  save(member) {
    this.#areSaved = true;
    try {
      for (const [socket, { call, head }] of this.#sessions) {
        const saved = member.savedStream(call);
        if (saved === undefined) return false;
        const usesSecret = hasSecret(head, this.runner.settings.secret);
        socket.serializeAttachment({ head, saved, usesSecret });
      }
      this.runner.suspend = () => {
        for (const socket of this.#sessions.keys()) this.dormant.add(socket);
        this.#sessions.clear();
      };
      return true;
    } catch {
      return false;
    }
  }

  /** Removes the attachments, which the streams of a running member leave behind. */
  discardSaved() {
    if (!this.#areSaved) return;
    this.#areSaved = false;
    for (const socket of this.#sessions.keys()) socket.serializeAttachment(null);
  }

  /** @param {WebSocket} socket @param {Head} head @param {number[]} [saved] */
  #begin(socket, head, saved) {
    const { runner } = this;
    const [line, decoder] = [{ text: "", bytes: 0 }, new TextDecoder()];
    const flush = () => {
      if (line.bytes > 0) send(socket, this.#takeLine(line));
    };
    const end = () => {
      flush();
      this.#sessions.delete(socket);
      close(socket, 1000);
    };
    /** @param {Uint8Array} bytes */
    const add = (bytes) => {
      const content = bytes.at(-1) === LINE_BREAK ? bytes.subarray(0, -1) : bytes;
      line.text += decoder.decode(content, { stream: true });
      line.bytes += bytes.length;
      runner.socketBytes += COPIES * bytes.length;
    };
    const call = runner.ask(
      { ...head, saved },
      {
        answer: (bytes) => {
          add(bytes);
          end();
        },
        begin: () => {},
        piece: (bytes) => {
          add(bytes);
          if (bytes.at(-1) === LINE_BREAK) flush();
          else if (line.bytes > MESSAGE_BYTES[runner.settings.members]) {
            const text = "the response is too large for a WebSocket: use a limit or a plain request";
            return this.#refuse(socket, text);
          } else if (socketBytes() > ISOLATE_BYTES) return this.#refuse(socket, BUSY, UNAVAILABLE);
          runner.setRoom(call, ROOM_BYTES);
        },
        end,
        fail: (message, code = UNAVAILABLE) => this.#refuse(socket, message, code),
      },
    );
    runner.setRoom(call, ROOM_BYTES);
    this.#sessions.set(socket, { call, head, line, fed: Promise.resolve() });
  }

  /** @param {Line} line */
  #takeLine(line) {
    const { text, bytes } = line;
    this.runner.socketBytes -= COPIES * bytes;
    Object.assign(line, { text: "", bytes: 0 });
    return text;
  }

  /** Ends a call with an error; by default, gRPC's ResourceExhausted.
   * @param {WebSocket} socket @param {string} message */
  #refuse(socket, message, code = 8) {
    send(socket, JSON.stringify({ error: { code, message } }));
    this.closed(socket);
  }

  /** @param {WebSocket} socket @param {string | ArrayBuffer} data */
  receive(socket, data) {
    this.resume();
    const session = this.#sessions.get(socket);
    if (session === undefined) return;
    if (data === PING && this.runner.settings.members > 1) {
      session.reported ??= 0;
      void this.#confirmations.run();
    }
    const bytes = typeof data === "string" ? new TextEncoder().encode(data) : new Uint8Array(data);
    if (this.#waiting + bytes.length > WAITING_BYTES / this.runner.settings.members) {
      return this.#refuse(socket, "too many requests wait on the store's WebSockets: try again");
    }
    if (bytes.length > SMALL_BYTES && socketBytes() + bytes.length > ISOLATE_BYTES) {
      return this.#refuse(socket, BUSY, UNAVAILABLE);
    }
    this.#waiting += bytes.length;
    this.runner.socketBytes += bytes.length;
    session.fed = session.fed.then(async () => {
      await this.runner.feed(session.call, bytes, bytes.length);
      await this.runner.feed(session.call, new Uint8Array([LINE_BREAK]), 0);
      this.#waiting -= bytes.length;
      this.runner.socketBytes -= bytes.length;
    });
  }

  /** Ends the call of a socket. @param {WebSocket} socket */
  closed(socket) {
    const session = this.#sessions.get(socket);
    this.#sessions.delete(socket);
    this.dormant.delete(socket);
    close(socket, 1000);
    if (session === undefined) return;
    this.#takeLine(session.line);
    this.runner.cancel(session.call);
  }
}

/** @param {WebSocket} socket @param {string} text */
function send(socket, text) {
  if (socket.readyState === WebSocket.OPEN) socket.send(text);
}

/** @param {WebSocket} socket @param {number} code @param {string} [reason] */
export function close(socket, code, reason) {
  try {
    socket.close(code, reason);
  } catch {
    // It is closed already.
  }
}
