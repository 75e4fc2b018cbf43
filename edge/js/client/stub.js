// Replaces the stub of a Durable Object. After a reset of the object, an old stub fails for good.
import { Code, EtcdError } from "./errors.js";
import { builtin, isWorkerd } from "./runtime.js";

/** @import { Fetcher } from "./endpoint.js" */

/** Bindings answer to any method name, so only the class identifies them. @param {any} value */
const classOf = (value) => Object.getPrototypeOf(value ?? {})?.constructor?.name ?? "";

/** @param {any} fetcher */
export const isStub = (fetcher) => isWorkerd && classOf(fetcher.id) === "DurableObjectId";

/** The Worker's binding for the object `id`. A stub does not refer to it. @param {unknown} id */
async function namespaceOf(id) {
  const { env, exports } = await builtin("cloudflare:workers").catch(() => ({}));
  return [...Object.values(env ?? {}), ...Object.values(exports ?? {})].find((binding) => {
    try {
      return classOf(binding).endsWith("DurableObjectNamespace") && binding.get(id);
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
      if (namespace) return namespace.get(stub.id).fetch(request);
      // The first request may create the object, and only the given stub has its location hint.
      const [sent] = await Promise.allSettled([stub.fetch(request)]);
      namespace ??= await namespaceOf(stub.id);
      if (sent.status === "fulfilled") return sent.value;
      if (namespace) throw sent.reason;
      const advice = "pass a function that makes one: connect(() => env.MEMBER.getByName(name))";
      const text = `the stub has failed (${sent.reason}) and cannot be replaced; ${advice}`;
      throw new EtcdError(Code.Unavailable, text, { cause: sent.reason });
    },
  };
}
