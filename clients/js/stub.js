// Sends requests through the stub of a Durable Object, and replaces it. After a reset of the
// object, an old stub fails for good.
import { Code, EtcdError } from "./errors.js";
import { NAME_HEADER } from "./name.js";
import { builtin, isWorkerd } from "./runtime.js";

/** @import { Fetcher } from "./endpoint.js" */

/** The platform tells no object a longer name, so the object's ID identifies such a store. */
const NAME_BYTES_MAX = 1024;

/** Bindings answer to any method name, so only the class identifies them. @param {any} value */
export const classOf = (value) => Object.getPrototypeOf(value ?? {})?.constructor?.name ?? "";

/** @param {any} fetcher */
export const isStub = (fetcher) => isWorkerd && classOf(fetcher?.id) === "DurableObjectId";

/** @param {unknown} binding */
export const isNamespace = (binding) => classOf(binding).endsWith("DurableObjectNamespace");

/** Sends a request, with the object's name if `fetcher` is a stub that has one.
 * @param {any} fetcher @param {Request} request @returns {Response | Promise<Response>} */
export function fetchNamed(fetcher, request) {
  const name = isStub(fetcher) ? fetcher.id.name : undefined;
  if (name && new TextEncoder().encode(name).length <= NAME_BYTES_MAX) {
    request.headers.set(NAME_HEADER, encodeURIComponent(name.toWellFormed()));
  }
  return fetcher.fetch(request);
}

/** The Worker's binding for the object `id`. A stub does not refer to it. @param {unknown} id */
async function namespaceOf(id) {
  const { env, exports } = await builtin("cloudflare:workers").catch(() => ({}));
  return [...Object.values(env ?? {}), ...Object.values(exports ?? {})].find((binding) => {
    try {
      return isNamespace(binding) && binding.get(id);
    } catch {
      // The ID belongs to another namespace.
      return false;
    }
  });
}

/** Sends each request through a new stub. @param {any} stub @returns {Fetcher} */
export function renewing(stub) {
  /** @type {any} */
  let namespace;
  return {
    async fetch(request) {
      if (namespace) return await fetchNamed(namespace.get(stub.id), request);
      // The first request may create the object, and only the given stub has its location hint.
      const [sent] = await Promise.allSettled([fetchNamed(stub, request)]);
      namespace ??= await namespaceOf(stub.id);
      if (sent.status === "fulfilled") return sent.value;
      if (namespace) throw sent.reason;
      const advice = "pass a function that makes one: connect(() => env.MEMBER.getByName(name))";
      const text = `the stub has failed (${sent.reason}) and cannot be replaced; ${advice}`;
      throw new EtcdError(Code.Unavailable, text, { cause: sent.reason });
    },
  };
}
