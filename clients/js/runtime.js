// What differs between Node, Workers and browsers.

/** @type {any} */
const scope = globalThis;

export const isWorkerd = typeof scope.WebSocketPair === "function";
export const isNode = !isWorkerd && typeof scope.process?.versions?.node === "string";
/** A page or its worker, which may send only the headers that the server's CORS rules list. */
export const isBrowser = typeof scope.location?.origin === "string";

/**
 * Loads a module of the runtime. The name is a variable, so bundlers for other runtimes skip it.
 * @param {string} name @returns {Promise<any>}
 */
export async function builtin(name) {
  const loaded = isNode ? scope.process.getBuiltinModule?.(name) : undefined;
  return loaded ?? import(/* webpackIgnore: true */ /* @vite-ignore */ name);
}
