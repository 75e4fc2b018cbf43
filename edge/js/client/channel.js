// One connection of a watch: a WebSocket, or a streamed response.
import { Code, EtcdError, errorOfResponse } from "./errors.js";

/** @import { Scope } from "./scope.js" */
/** @import { Transport } from "./transport.js" */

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

/** @param {Transport} transport */
export const mayHaveSockets = (transport) =>
  transport.fetcher !== undefined || typeof WebSocket === "function";

/**
 * Connects, and sends the request that creates the watch.
 * @param {Transport} transport @param {Scope} scope
 * @param {{ endpoint: number, token: string | undefined, asSocket: boolean }} route
 * @param {object} request
 * @returns {Promise<Channel>}
 */
export async function open(transport, scope, { endpoint, token, asSocket }, request) {
  scope.throwIfEnded();
  const message = JSON.stringify({ create_request: request });
  if (asSocket && !transport.fetcher) {
    const url = transport.url(endpoint, PATH).replace(/^http/, "ws");
    const socket = token ? new WebSocket(url, ["Bearer", asProtocol(token)]) : new WebSocket(url);
    socket.addEventListener("open", () => scope.ended || socket.send(message));
    return ofSocket(scope, socket);
  }
  // The body is for a target that ignores the upgrade. Reports of progress would wake a store that
  // sleeps, so only streams ask for them.
  const body = JSON.stringify({ create_request: { ...request, progress_notify: true } });
  const headers = asSocket ? { upgrade: "websocket" } : undefined;
  /** @type {Response & { webSocket?: (WebSocket & { accept(): void }) | null }} */
  const response = await transport.post(scope, endpoint, PATH, body, token, headers);
  if (response.webSocket) {
    const channel = ofSocket(scope, response.webSocket);
    response.webSocket.accept();
    response.webSocket.send(message);
    return channel;
  }
  if (!response.ok || !response.body) {
    throw errorOfResponse(response.status, await scope.race(response.text()));
  }
  return ofStream(scope, response.body.getReader());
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

/** @param {Scope} scope @param {ReadableStreamDefaultReader<Uint8Array>} reader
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
