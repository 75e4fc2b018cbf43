// Converts between HTTP and the calls of a member.
import { readerOf } from "../../clients/js/body.js";
import { parsePath } from "./settings.js";

/** The headers for pages of other sites, as in the native server. */
export const CORS = {
  "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
  "access-control-allow-origin": "*",
  "access-control-allow-headers": "accept, content-type, authorization",
};
/** gRPC's code for a request that may be repeated, and may have been carried out. */
export const UNAVAILABLE = 14;
/** The header of a request that only a store with data may serve (edge/src/by_id.rs). */
export const BY_ID = "x-coracle-by-id";
/** Keeps a proxy such as `wrangler dev` from buffering a stream to compress it. */
const UNCOMPRESSED = { "content-encoding": "identity" };
/** The bytes of a response that wait for a slow client. */
const BUFFER_BYTES = 32 * 1024;
/** Such a request is read at once, which is faster, and needs no share of the member's memory. */
const SMALL_BODY_BYTES = 8 * 1024;

/**
 * @typedef {object} Asked the parts of a `Request` that a member reads
 * @property {string} url
 * @property {string} method
 * @property {{ get(name: string): string | null | undefined }} headers
 * @property {ReadableStream<Uint8Array> | null} body
 * @property {() => Promise<ArrayBuffer>} [arrayBuffer]
 * @property {AbortSignal} [signal]
 * @property {unknown} [cf] what the runtime knows about the client's connection
 */

/**
 * @typedef {object} Answer
 * @property {Uint8Array | ReadableStream<Uint8Array>} body
 * @property {number} status
 * @property {Record<string, string>} headers
 */

/** @param {Asked} request */
export const isSocket = (request) => request.headers.get("upgrade")?.toLowerCase() === "websocket";

/** @param {number} status @param {number} code @param {string} message */
export const errorResponse = (status, code, message) =>
  Response.json({ code, message }, { status, headers: CORS });

/**
 * The token in a WebSocket's protocols, which are the only header that a page can set. They cannot
 * contain signs such as `/` and `=`, so the token is percent-encoded.
 * @param {Asked["headers"]} headers @param {string} secret
 */
function socketToken(headers, secret) {
  const [bearer, token] = (headers.get("sec-websocket-protocol") ?? "").split(/\s*,\s*/);
  if (bearer !== "Bearer" || !token) return undefined;
  try {
    // A secret with a percent sign is also accepted as it is.
    return token === secret ? token : decodeURIComponent(token);
  } catch {
    return token;
  }
}

/** The head of a request (edge/src/request.rs). @param {Asked} request @param {string} secret */
export function headOf(request, secret) {
  const { headers } = request;
  const url = new URL(request.url);
  return {
    method: isSocket(request) ? "POST" : request.method,
    path: parsePath(url).path,
    query: url.search.slice(1),
    host: url.hostname,
    // A request that a Worker creates has neither, and one that it forwards keeps at least one.
    is_from_network: Boolean(request.cf || headers.get("host")),
    token:
      socketToken(headers, secret) ??
      headers.get("grpc-metadata-token") ??
      headers.get("grpc-metadata-authorization") ??
      headers.get("authorization"),
    origin: headers.get("origin"),
    length: headers.get("content-length"),
    timeout: headers.get("grpc-timeout"),
    client_version: headers.get("grpc-metadata-client-api-version"),
    needs_leader: headers.get("grpc-metadata-hasleader") === "true",
    is_by_id: headers.get(BY_ID) === "true",
  };
}

/**
 * Answers a plain request.
 * @param {import("./runner.js").Runner} runner @param {Request} request
 */
export async function serve(runner, request) {
  const { body, ...head } = await answer(runner, request);
  return new Response(/** @type {BodyInit} */ (body), head);
}

/**
 * The same without the classes of `fetch`, which test environments such as happy-dom replace.
 * @param {import("./runner.js").Runner} runner @param {Asked} request
 * @returns {Promise<Answer>}
 */
export function answer(runner, request) {
  return new Promise((resolve) => {
    /** @type {ReadableStreamDefaultController<Uint8Array> | undefined} */
    let pieces;
    let isWithinLine = false;
    const body = () =>
      new ReadableStream(
        {
          start: (controller) => {
            pieces = controller;
          },
          pull: ({ desiredSize }) => runner.setRoom(call, desiredSize ?? 0),
          cancel: () => runner.cancel(call),
        },
        { highWaterMark: BUFFER_BYTES, size: (piece) => piece.byteLength },
      );
    const headers = { "content-type": "application/json", ...CORS };
    const head = headOf(request, runner.settings.secret);
    // A large read also comes in pieces, but its client needs none of them before the last.
    const isRead = /^\/v3(beta)?\/kv\//.test(head.path);
    const streamed = isRead ? headers : { ...headers, ...UNCOMPRESSED };
    const call = runner.ask(head, {
      answer: (body, status, own) => resolve({ body, status, headers: { ...own, ...CORS } }),
      begin: () => resolve({ body: body(), status: 200, headers: streamed }),
      piece: (bytes) => {
        isWithinLine = bytes.at(-1) !== 10 && bytes.length > 1;
        pieces?.enqueue(bytes);
      },
      end: () => pieces?.close(),
      fail: (message, code = UNAVAILABLE) => {
        if (pieces === undefined) {
          const body = new TextEncoder().encode(JSON.stringify({ code, message }));
          return resolve({ body, status: 503, headers });
        }
        if (isWithinLine) return pieces.error(new Error(message));
        const line = JSON.stringify({ error: { code, message } });
        pieces.enqueue(new TextEncoder().encode(`${line}\n`));
        pieces.close();
      },
    });
    request.signal?.addEventListener("abort", () => runner.cancel(call, "the client has left"));
    void readBody(runner, call, request);
  });
}

/** @param {import("./runner.js").Runner} runner @param {number} call @param {Asked} request */
async function readBody(runner, call, request) {
  let length = Number(request.headers.get("content-length") ?? 0);
  try {
    if (request.arrayBuffer && length > 0 && length <= SMALL_BODY_BYTES) {
      await runner.feed(call, new Uint8Array(await request.arrayBuffer()), length);
    } else if (request.body) {
      const reader = readerOf(request.body);
      for (let next = await reader.read(); !next.done; next = await reader.read()) {
        await runner.feed(call, next.value, length);
        length = 0;
      }
    }
    runner.endBody(call);
  } catch {
    runner.cancel(call, "the client has left");
  }
}
