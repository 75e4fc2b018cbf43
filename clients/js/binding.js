// Sends requests through a Worker's binding, or through any other object with `fetch`.
import { DEFAULT_STORE } from "./name.js";
import { described } from "./options.js";
import { classOf, fetchNamed, isNamespace, isStub, renewing } from "./stub.js";

/** @import { Address, Fetcher } from "./endpoint.js" */

/** An RPC stub, or a call or property of one. Each of them is callable. @param {unknown} value */
const isRpc = (value) => /^Rpc(Stub|Promise|Property)$/.test(classOf(value));

/** @param {unknown} value */
const isPending = (value) => /^(Promise|RpcPromise|RpcProperty)$/.test(classOf(value));

/** The bindings in `ctx.exports` are callable too, to set their props. @param {unknown} value */
const isFactory = (value) =>
  typeof value === "function" && !isRpc(value) && !classOf(value).startsWith("Loopback");

/** @param {unknown} value */
export function unusable(value) {
  const expected = "a URL, a Durable Object namespace or stub, or a binding with a fetch method";
  return new TypeError(`the address must be ${expected}, not ${described(value)}`);
}

/** RPC can carry neither an abort signal nor a WebSocket. Without the upgrade, a watch gets a
 * stream, which it ends by cancelling the body. @param {Request} request */
function serializable(request) {
  const copy = new Request(request, { signal: null });
  copy.headers.delete("upgrade");
  return copy;
}

/** @param {any} given @param {Request} request @returns {Promise<Response>} */
async function send(given, request) {
  const value = isPending(given) ? await given : given;
  const target = isNamespace(value) ? value.getByName(DEFAULT_STORE) : value;
  if (typeof target?.fetch !== "function") throw unusable(target);
  return await fetchNamed(target, isRpc(target.fetch) ? serializable(request) : request);
}

/** Undefined if `address` is a URL, or unusable. @param {any} address
 * @returns {Fetcher | undefined} */
export function fetcherOf(address) {
  if (isFactory(address)) return { fetch: (request) => send(address(), request) };
  if (isNamespace(address) || isRpc(address?.fetch)) {
    return { fetch: (request) => send(address, request) };
  }
  if (typeof address?.fetch !== "function") return undefined;
  return isStub(address) ? renewing(address) : address;
}

/** The fetcher for the option `binding`, which carries the requests to a URL.
 * @param {Address} address @param {unknown} binding @returns {Fetcher} */
export function carrierOf(address, binding) {
  if (fetcherOf(address)) throw new TypeError("with the option binding, an address must be a URL");
  // An object serves its own store, whichever one the URL names.
  if (isNamespace(binding) || isStub(binding)) {
    throw new TypeError("pass a Durable Object namespace or stub as the address, without a URL");
  }
  const fetcher = fetcherOf(binding);
  if (fetcher) return fetcher;
  throw new TypeError(`the option binding must have a fetch method, unlike ${described(binding)}`);
}
