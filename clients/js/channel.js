// One connection of a watch: a WebSocket, or a streamed response.
import { hasHeader } from "./answers.js";
import { readerOf } from "./body.js";
import {
  Code,
  CompactedError,
  EtcdError,
  errorIn,
  errorOfResponse,
  notTheGateway,
} from "./errors.js";
import { openNodeSocket } from "./node-socket.js";
import { isNode } from "./runtime.js";

/** @import { Scope } from "./scope.js" */
/** @import { Endpoint } from "./endpoint.js" */

/** @typedef {{ endpoint: Endpoint, token: string | undefined, asSocket: boolean }} Route */

/**
 * @typedef {object} Channel It is closed when its scope ends.
 * @property {() => Promise<string>} read the next line, which is blank if only a part has arrived
 * @property {(text: string) => void} [send] only a WebSocket has it
 */

const PATH = "/v3/watch";
/** When more characters wait for the reader, a socket is closed, because it cannot be paused. */
const WAITING_MAX = 4 * 1024 * 1024;

const ended = () => new EtcdError(Code.Unavailable, "the connection of the watch has ended");

/** A protocol's name allows fewer characters than a URL. @param {string} token */
const asProtocol = (token) =>
  encodeURIComponent(token).replaceAll("(", "%28").replaceAll(")", "%29");

/** @param {Endpoint} endpoint */
export const mayHaveSockets = (endpoint) =>
  endpoint.fetcher !== undefined || isNode || typeof WebSocket === "function";

/** Parses a line of a channel, and throws the error in it. @param {string} line @returns {any} */
export function messageOf(line) {
  const message = line.trim() === "" ? {} : JSON.parse(line);
  const error = errorIn(message);
  if (error) throw error;
  return message;
}

/** The error for a response that cancels the watch. @param {any} result */
export function cancellation({ compact_revision, cancel_reason = "" }) {
  if (Number(compact_revision) > 0) return new CompactedError(Number(compact_revision));
  const name = /code = (\w+)/.exec(cancel_reason)?.[1];
  const named = Object.entries(Code).find(([each]) => each === name)?.[1];
  const code = /permission denied/.test(cancel_reason) ? Code.PermissionDenied : named;
  const text = `the store has cancelled the watch: ${cancel_reason || "it gave no reason"}`;
  return new EtcdError(code ?? Code.Aborted, text);
}

/** Reads the response that confirms the watch. @param {Channel} channel @returns {Promise<any>} */
export async function creationOn(channel) {
  for (;;) {
    const line = (await channel.read()).trim();
    if (line === "") continue;
    const result = line.startsWith("{") ? messageOf(line).result : undefined;
    if (result?.canceled) throw cancellation(result);
    if (!hasHeader(result)) throw notTheGateway(line);
    if (result.created) return result;
  }
}

/**
 * Connects, and sends the request that creates the watch.
 * @param {Scope} scope @param {Route} route @param {object} request
 * @returns {Promise<Channel>}
 */
export async function open(scope, { endpoint, token, asSocket }, request) {
  scope.throwIfEnded();
  const message = JSON.stringify({ create_request: request });
  const protocols = token ? ["Bearer", asProtocol(token)] : [];
  if (asSocket && !endpoint.fetcher) {
    if (isNode) {
      const channel = await openNodeSocket(scope, endpoint.url(PATH), protocols, endpoint.tls);
      channel.send(message);
      return channel;
    }
    const url = endpoint.url(PATH).replace(/^http/, "ws");
    const socket = token ? new WebSocket(url, protocols) : new WebSocket(url);
    socket.addEventListener("open", () => scope.ended || socket.send(message));
    return ofSocket(scope, socket);
  }
  // The body is for a target that ignores the upgrade. Reports of progress would wake a store that
  // sleeps, so only streams ask for them.
  const body = { create_request: { ...request, progress_notify: true } };
  const upgrade = asSocket ? protocols : undefined;
  const sent = { path: PATH, request: body, token, upgrade, needsLeader: true };
  /** @type {Response & { webSocket?: (WebSocket & { accept(): void }) | null }} */
  const response = await endpoint.send(scope, sent);
  if (response.webSocket) {
    const channel = ofSocket(scope, response.webSocket);
    response.webSocket.accept();
    response.webSocket.send(message);
    return channel;
  }
  if (!response.ok || !response.body) {
    throw errorOfResponse(response.status, await scope.race(response.text()));
  }
  return ofStream(scope, readerOf(response.body));
}

/** @param {Scope} scope @param {WebSocket} socket @returns {Channel} */
function ofSocket(scope, socket) {
  /** @type {string[]} */
  const lines = [];
  let waiting = 0;
  let isClosed = false;
  let wake = () => {};
  const close = () => {
    if (isClosed) return;
    isClosed = true;
    wake();
    try {
      socket.close(1000);
    } catch {
      // Some runtimes throw if the socket has failed.
    }
  };
  socket.addEventListener("message", ({ data }) => {
    if (isClosed) return;
    if (waiting > WAITING_MAX) return close();
    lines.push(data);
    waiting += data.length;
    wake();
  });
  socket.addEventListener("close", close);
  socket.addEventListener("error", close);
  scope.onEnd(close);
  return {
    async read() {
      for (;;) {
        const line = lines.shift();
        if (line !== undefined) {
          waiting -= line.length;
          return line;
        }
        if (isClosed) throw scope.reason ?? ended();
        await new Promise((resolve) => {
          wake = () => resolve(undefined);
        });
      }
    },
    send(text) {
      try {
        socket.send(text);
      } catch {
        close();
      }
    },
  };
}

/** @param {Scope} scope @param {import("./body.js").BodyReader} reader
 * @returns {Channel} */
function ofStream(scope, reader) {
  const decoder = new TextDecoder();
  /** @type {string[]} */
  let lines = [];
  let partial = "";
  scope.onEnd(() => void reader.cancel().catch(() => {}));
  return {
    async read() {
      if (lines.length === 0) {
        const { done, value } = await scope.race(reader.read());
        if (done) throw ended();
        lines = decoder.decode(value, { stream: true }).split("\n");
        lines[0] = partial + lines[0];
        partial = lines.pop() ?? "";
      }
      return lines.shift() ?? "";
    },
  };
}
