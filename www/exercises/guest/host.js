// The only way out of a client's interpreter: texts for lab/exercises/src/sandbox.rs.

/** sandboxes.js defines it. @type {(json: string) => void} */
const send = Reflect.get(globalThis, "sendToHost");
Reflect.deleteProperty(globalThis, "sendToHost");
const { stringify } = JSON;

/** Rust refuses half of a surrogate pair. @type {(key: string, value: unknown) => unknown} */
const wellFormed = (_, value) => (typeof value === "string" ? value.toWellFormed() : value);

/** @type {(output: object) => void} */
export const emit = (output) => send(stringify(output, wellFormed));

/**
 * The innermost line of the student's code in a stack, by default in the present one.
 * @type {(error?: any) => number | undefined}
 */
export const lineOf = (error = new Error()) =>
  Number(/solution\.js:(\d{1,6})/.exec(error?.stack)?.[1]) || undefined;

/** The errors of awaited calls have no line in their stack. @type {WeakMap<object, number>} */
const origins = new WeakMap();

/** Notes the line for the error of a call. @type {<T>(result: Promise<T>, line: number) => Promise<T>} */
export const traced = (result, line) =>
  result.catch((error) => {
    if (error instanceof Error) origins.set(error, line);
    throw error;
  });

const LETTERS_MAX = 1000;

/** @type {(key: string, value: unknown) => unknown} */
function printable(_, value) {
  if (value instanceof Map || value instanceof Set) return [...value];
  return typeof value === "bigint" || value instanceof Error ? String(value) : value;
}

/** A value as `console.log` shows it. @type {(value: unknown) => string} */
export function shown(value) {
  if (value instanceof Promise) return "a promise (await it first)";
  try {
    const isData = typeof value === "object" && !(value instanceof Error);
    return (isData ? stringify(value, printable) : String(value)).slice(0, LETTERS_MAX);
  } catch {
    return "an object that cannot be printed";
  }
}

/** Reports an error that the student's code has not caught. @type {(error: any) => void} */
export function fail(error) {
  const text = error instanceof Error ? shown(error) : `value: ${shown(error)}`;
  const line = origins.get(error) ?? lineOf(error ?? {});
  // QuickJS throws `null` if it has no memory for an error.
  const isFull = error === null || /^InternalError: (out of memory|stack overflow)/.test(text);
  emit(isFull ? { stopped: { limit: "memory", line } } : { threw: { text, line } });
}
