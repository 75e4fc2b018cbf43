// Refuses options that a call does not know. Ignoring a misspelt one would change its meaning.

/** A text, as from an environment variable, would be misread for these.
 * @type {Record<string, string>} */
const TYPES = { timeoutMs: "number", webSockets: "boolean" };

/**
 * @template {object} T
 * @param {T} options @param {string} call its name @param {(keyof T & string)[]} known
 * @returns {T}
 */
export function checked(options, call, ...known) {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`the options of ${call} must be an object, not ${String(options)}`);
  }
  if (options instanceof AbortSignal) throw new TypeError(`pass the signal of ${call} as { signal }`);
  for (const [name, value] of Object.entries(options)) {
    if (Number.isNaN(value) || (TYPES[name] && value !== undefined && typeof value !== TYPES[name])) {
      throw new TypeError(`the option ${name} of ${call} must be a ${TYPES[name] ?? "number"}`);
    }
  }
  const unknown = Object.keys(options).find((name) => !known.some((each) => each === name));
  if (unknown === undefined) return options;
  throw new TypeError(`${call} has no option "${unknown}"; its options are: ${known.join(", ")}`);
}

/** For a call whose only option is `signal`.
 * @param {{ signal?: AbortSignal }} options @param {string} call */
export const signalOf = (options, call) => checked(options, call, "signal").signal;
