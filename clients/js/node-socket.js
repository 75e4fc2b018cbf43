// A WebSocket client (RFC 6455) for text messages. Node's own accepts no certificates, and keeps
// the process running until the server confirms its closing.
import { builtin } from "./runtime.js";

/** @import { Scope } from "./scope.js" */

const [CONTINUATION, TEXT, CLOSE, PING, PONG] = [0, 1, 8, 9, 10];
/** In the first byte of a frame: the message ends here. In the second: the payload is masked. */
const FLAG = 0x80;
const NORMAL_CLOSURE = Uint8Array.of(1000 >> 8, 1000 & 0xff);
const ACCEPT_SUFFIX = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/** Below the size of V8's longest string. */
const MESSAGE_BYTES_MAX = 256 * 1024 * 1024;

/** @param {number} opcode @param {Uint8Array} payload @param {Uint8Array} mask */
function frame(opcode, payload, mask) {
  const { length } = payload;
  let size = [FLAG | length];
  if (length > 125) size = [FLAG | 126, length >> 8, length];
  if (length > 0xffff) size = [FLAG | 127, 0, 0, 0, 0, ...[24, 16, 8, 0].map((by) => length >> by)];
  const head = [FLAG | opcode, ...size, ...mask];
  const bytes = new Uint8Array(head.length + length);
  bytes.set(head);
  bytes.set(payload.map((byte, index) => byte ^ mask[index % 4]), head.length);
  return bytes;
}

/**
 * The messages on a connection, and an empty string for each part of one.
 * @param {AsyncIterator<Uint8Array>} chunks @param {(payload: Uint8Array) => void} pong
 * @returns {AsyncGenerator<string, never>}
 */
async function* messages(chunks, pong) {
  /** @type {Uint8Array} */
  let rest = new Uint8Array();
  /** @param {number} most */
  const some = async (most) => {
    if (rest.length === 0) rest = (await chunks.next()).value;
    if (rest === undefined) throw new Error("the WebSocket has ended");
    const taken = rest.subarray(0, most);
    rest = rest.subarray(most);
    return taken;
  };
  /** @param {number} count */
  const exactly = async (count) => {
    const bytes = [];
    while (bytes.length < count) bytes.push(...(await some(count - bytes.length)));
    return bytes;
  };
  const decoder = new TextDecoder();
  for (let text = ""; ; ) {
    const [first, size] = await exactly(2);
    const opcode = first & ~FLAG;
    if (opcode === CLOSE) throw new Error("the store has closed the WebSocket");
    if ((opcode === PING || opcode === PONG) && size < 126) {
      const payload = Uint8Array.from(await exactly(size));
      if (opcode === PING) pong(payload);
      continue;
    }
    if (size & FLAG || (opcode !== TEXT && opcode !== CONTINUATION)) {
      throw new Error("the WebSocket has sent an invalid frame");
    }
    const digits = size < 126 ? [size] : await exactly(size === 126 ? 2 : 8);
    let length = digits.reduce((sum, byte) => sum * 256 + byte);
    if (text.length + length > MESSAGE_BYTES_MAX) throw new Error("a message exceeds 256 MiB");
    while (length > 0) {
      const part = await some(length);
      text += decoder.decode(part, { stream: true });
      length -= part.length;
      if (length > 0) yield "";
    }
    yield first & FLAG ? text : "";
    if (first & FLAG) text = "";
  }
}

/**
 * Opens a WebSocket, which is closed when the scope ends.
 * @param {Scope} scope @param {string} url with http or https @param {string[]} protocols
 * @param {import("./tls.js").Tls} [tls]
 * @returns {Promise<Required<import("./channel.js").Channel>>}
 */
export async function openNodeSocket(scope, url, protocols, tls) {
  const names = [url.startsWith("https:") ? "node:https" : "node:http", "node:crypto"];
  const [agent = false, http, crypto] = await Promise.all([tls?.agent(), ...names.map(builtin)]);
  const key = crypto.randomBytes(16).toString("base64");
  const headers = {
    connection: "Upgrade",
    upgrade: "websocket",
    "grpc-metadata-hasleader": "true",
    "sec-websocket-version": "13",
    "sec-websocket-key": key,
    ...(protocols.length > 0 && { "sec-websocket-protocol": protocols.join(", ") }),
  };
  const accept = crypto.createHash("sha1").update(key + ACCEPT_SUFFIX).digest("base64");
  const upgraded = new Promise((resolve, reject) => {
    const refuse = () => reject(new Error("the server does not accept a WebSocket"));
    const request = http.get(url, { headers, agent }, refuse).on("error", reject);
    const forget = scope.onEnd(() => request.destroy());
    request.on("upgrade", (/** @type {any[]} */ ...[response, socket, head]) => {
      socket.on("error", reject).setNoDelay().unshift(head);
      forget();
      scope.onEnd(() => {
        // etcd logs a warning for a connection that ends without this frame.
        socket.write(frame(CLOSE, NORMAL_CLOSURE, crypto.randomBytes(4)));
        socket.destroy();
      });
      if (response.headers["sec-websocket-accept"] === accept) resolve(socket);
      else refuse();
    });
  });
  const socket = await scope.race(upgraded);
  /** @param {number} opcode @param {Uint8Array} payload */
  const write = (opcode, payload) =>
    void socket.write(frame(opcode, payload, crypto.randomBytes(4)));
  const incoming = messages(socket[Symbol.asyncIterator](), (payload) => write(PONG, payload));
  return {
    read: async () => (await scope.race(incoming.next())).value,
    send: (text) => write(TEXT, new TextEncoder().encode(text)),
  };
}
