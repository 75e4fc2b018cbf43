// Refuses arguments and options that a call would misread or ignore.

/** @param {unknown} value */
const classOf = (value) => Object.prototype.toString.call(value).slice(8, -1);

/** Whether a value is an object of properties, unlike an array, a map or a promise.
 * @param {unknown} value */
export const isRecord = (value) => classOf(value) === "Object";

/** Names a wrong value in an error. It omits texts, which may be secrets. @param {unknown} value */
export function described(value) {
  if (value === undefined || value === null || typeof value === "number") return String(value);
  if (classOf(value) === "Promise") return "a promise (await it first)";
  return `a value of the type ${typeof value === "object" ? classOf(value) : typeof value}`;
}

/** Test frameworks have signals of their own class. @param {any} value */
const isSignal = (value) =>
  typeof value?.aborted === "boolean" && typeof value.addEventListener === "function";

/** The gateway's own JSON has numbers as strings of digits. @param {unknown} value */
export const isWhole = (value) =>
  (typeof value === "number" || typeof value === "string") && /^\d+$/.test(String(value));

/** @typedef {{ name: string, accepts: (value: any) => boolean }} Type */

/** @type {Type} */
const BOOLEAN = { name: "a boolean", accepts: (value) => typeof value === "boolean" };
/** @type {Type} */
const STRING = { name: "a string", accepts: (value) => typeof value === "string" };
/** @type {Type} */
const NUMBER = { name: "a number", accepts: (it) => typeof it === "number" && !Number.isNaN(it) };
/** The calls check the range. @type {Type} */
const COUNT = { name: "a number", accepts: (value) => NUMBER.accepts(value) || isWhole(value) };

/** The other options are checked where they are converted. @type {Record<string, Type>} */
const TYPES = {
  attempts: COUNT,
  clock: {
    name: "{ now, setTimeout, clearTimeout }",
    accepts: (it) => [it.now, it.setTimeout, it.clearTimeout].every((f) => typeof f === "function"),
  },
  keysOnly: BOOLEAN,
  limit: COUNT,
  onChange: { name: "a function", accepts: (value) => typeof value === "function" },
  pageSize: COUNT,
  password: STRING,
  previous: BOOLEAN,
  revision: COUNT,
  // A Worker's variable may be a number.
  secret: { name: "a string", accepts: (it) => !it || STRING.accepts(it) || NUMBER.accepts(it) },
  // `hasLimit && signal` is false without a limit.
  signal: { name: "an AbortSignal", accepts: (value) => !value || isSignal(value) },
  timeoutMs: NUMBER,
  user: STRING,
  webSockets: BOOLEAN,
};

/** Each result of a call has one of these properties, and no options have one. */
const OF_RESULTS = ["entries", "deleted", "succeeded", "keyBytes", Symbol.asyncDispose];

/**
 * Whether the options are the result of another call, as in `get(key, await list(prefix))` or
 * `put(key, value, lock)`. Its further properties are no misspelt options.
 * @param {object} options @param {string[]} known
 */
function isUsableResult(options, known) {
  // A write must not take only the signal of a lock or a lease, and ignore its guard or its ID.
  const isRead = known.includes("revision");
  const isUsed = known.some((name) => name in options && (isRead || name === "lease"));
  return isUsed && OF_RESULTS.some((name) => Object.hasOwn(options, name));
}

/**
 * @template {object} T
 * @param {T} options @param {string} call its name @param {(keyof T & string)[]} known
 * @returns {T}
 */
export function checked(options, call, ...known) {
  // `condition && { revision }` means no options, but a missing guard must not pass as that.
  if (Object.is(options, false) && !known.some((it) => it === "guard")) return options;
  if (isSignal(options)) throw new TypeError(`pass the signal of ${call} as { signal }`);
  // An AbortController and a Request have a signal.
  if (!isRecord(options) && !known.some((name) => name in Object(options))) {
    throw new TypeError(`the options of ${call} must be an object, not ${described(options)}`);
  }
  for (const name of known) {
    const value = options[name];
    const type = TYPES[name];
    if (value === undefined || value === null || !type || type.accepts(value)) continue;
    const expected = `the option ${name} of ${call} must be ${type.name}`;
    throw new TypeError(`${expected}, not ${described(value)}`);
  }
  if (isUsableResult(options, known)) return options;
  // An undefined option is an absent one, unless it may be meant to restrict the call.
  const mayRestrict = "guard" in options || known.some((name) => name === "guard" || name === "to");
  for (const [name, value] of Object.entries(options)) {
    if (known.some((each) => each === name) || (value === undefined && !mayRestrict)) continue;
    throw new TypeError(`${call} has no option "${name}"; its options are: ${known.join(", ")}`);
  }
  return options;
}

/** For a call whose only option is `signal`.
 * @param {{ signal?: AbortSignal }} options @param {string} call */
export const signalOf = (options, call) => checked(options, call, "signal").signal || undefined;

/**
 * For a call that gives up a lease. Programs use these as handlers of events and promises, which
 * pass any value, and an error would leave the lease in place.
 * @param {any} given @returns {AbortSignal | undefined}
 */
export const signalIn = (given) => (isSignal(given?.signal) ? given.signal : undefined);

/** @param {unknown} given */
export function revisionIn(given) {
  if (isWhole(given)) return Number(given);
  const Refusal = typeof given === "number" ? RangeError : TypeError;
  throw new Refusal(`a revision is a whole number that is not negative, not ${described(given)}`);
}

/** @param {unknown} work @param {string} call */
export function requireFunction(work, call) {
  // A call of a generator function runs none of its code.
  if (typeof work === "function" && !/Generator/.test(classOf(work))) return;
  throw new TypeError(`${call} needs a plain or async function, not ${described(work)}`);
}

/** Whether the last arguments come from `map`, `forEach`, `process.on` or `addEventListener`.
 * @param {unknown[]} rest */
function areOfCallback([first, second]) {
  if (Array.isArray(second)) return typeof first === "number";
  if (second instanceof Set || second instanceof Map) return second.has(first);
  if (typeof first === "string") return /^SIG[A-Z\d]+$/.test(first) && typeof second === "number";
  return typeof Event === "function" && first instanceof Event;
}

/**
 * Lets a function serve as a callback, as in `urls.map(connect)`, and refuses other arguments after
 * its options.
 * @template {(...given: any[]) => any} F
 * @param {F} call @param {number} required the number of arguments before the options
 * @returns {F}
 */
export function withCountedArguments(call, required) {
  /** @this {unknown} @param {unknown[]} given */
  function counted(...given) {
    const rest = given.slice(required);
    if (areOfCallback(rest)) return call.apply(this, given.slice(0, required));
    const extra = rest.slice(1).find((each) => each !== undefined);
    if (extra === undefined) return call.apply(this, given);
    const error = new TypeError(`${call.name} has too many arguments: remove ${described(extra)}`);
    if (classOf(call) === "AsyncFunction") return Promise.reject(error);
    throw error;
  }
  return /** @type {F} */ (counted);
}
