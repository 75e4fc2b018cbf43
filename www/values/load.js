// Loads the decoders when the console shows its first value (web/console/src/values/decoder.rs).

/**
 * Takes a key and its value in base64.
 * @type {(key: string, value: string) => Promise<import("./value.js").Value>}
 */
export const decode = async (key, value) =>
  (await import("./value.js")).Value.of(atob(key), atob(value));
