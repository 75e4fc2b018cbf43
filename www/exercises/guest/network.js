// The endpoints of the etcd client. Their requests go to lab/exercises/src/run/requests.rs.
import { SEND } from "../../../clients/js/endpoint.js";
import { emit } from "./host.js";
import { lockLines, sendingLine } from "./lines.js";

/**
 * @typedef {{ type: "answer", id: number, status: number, body: string, is_last: boolean } |
 *   { type: "broken", id: number, is_refused: boolean }} Part
 */

/** The responses that have not ended. @type {Map<number, { parts: Part[], wake?: Function }>} */
const open = new Map();
let lastId = 0;

/** @type {(part: Part) => void} */
export function receive(part) {
  const response = open.get(part.id);
  if (part.type === "broken" || part.is_last) open.delete(part.id);
  response?.parts.push(part);
  response?.wake?.();
}

/**
 * Returns those parts of a `Response` that the client reads.
 * @param {number} node @param {string} path
 * @param {import("../../../clients/js/endpoint.js").Init} init
 */
async function send(node, path, { body, signal }) {
  const id = ++lastId;
  const response = open.set(id, { parts: [] }).get(id);
  const cancel = async () => open.delete(id) && emit({ cancel: { id } });
  signal.addEventListener("abort", cancel);
  emit({ request: { id, node, path, body, is_of_lock: lockLines.has(sendingLine), line: sendingLine } });

  const next = async () => {
    if (response.parts.length === 0) await new Promise((wake) => Object.assign(response, { wake }));
    const part = response.parts.shift();
    if (part.type === "answer") return part;
    const code = part.is_refused ? "ECONNREFUSED" : "ECONNRESET";
    throw Object.assign(new TypeError(code), { code });
  };
  const first = await next();
  response.parts.unshift(first);
  const read = async () =>
    open.has(id) || response.parts.length > 0 ? { value: (await next()).body } : { done: true };
  return {
    ok: first.status === 200,
    status: first.status,
    text: async () => first.body,
    body: { cancel, getReader: () => ({ read, cancel }) },
  };
}

/** The client requires this method of an address, but prefers `SEND`. @returns {never} */
function fetch() {
  throw new Error("an exercise has no fetch");
}

/** @type {(node: number) => import("../../../clients/js/endpoint.js").Fetcher} */
export const endpointOf = (node) =>
  Object.assign({ fetch }, { [SEND]: send.bind(undefined, node) });
