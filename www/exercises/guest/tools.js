// The arguments of the student's function. They only report their use, and the checker decides.
import { emit, fail, lineOf, shown, traced } from "./host.js";
import { named } from "./platform.js";

/**
 * @typedef {{ type: "value" | "work" | "run" | "disk" | "cache", value?: unknown }} Argument
 * @typedef {{ type: "tool_result", id: number, result: { Ok?: string, Err?: string } }} ToolResult
 */

/** @type {Map<number, PromiseWithResolvers<string>>} */
const waiting = new Map();
let lastId = 0;

/** @type {(tool: string | object) => Promise<string>} */
function ask(tool) {
  const line = lineOf();
  waiting.set(++lastId, Promise.withResolvers());
  emit({ tool: { id: lastId, tool, line } });
  return traced(waiting.get(lastId).promise, line);
}

/** @type {(input: ToolResult) => void} */
export function finishTool({ id, result }) {
  const { resolve, reject } = waiting.get(id);
  waiting.delete(id);
  if ("Ok" in result) resolve(result.Ok);
  else reject(named("StaleTokenError", result.Err));
}

/** A loop that catches all errors would hide a wrong argument. @type {(message: string) => Error} */
function wrongArgument(message) {
  const error = new TypeError(message);
  fail(error);
  return error;
}

/** @type {(value: unknown, name: string) => string} */
function textIn(value, name) {
  if (typeof value === "string") return value;
  throw wrongArgument(`${name} must be a string, not ${shown(value)}`);
}

/** @type {(token: unknown) => unknown} */
function tokenIn(token) {
  if (token === undefined || Number.isFinite(token)) return token;
  throw wrongArgument(`a token must be a number, not the ${typeof token} ${shown(token)}`);
}

const disk = {
  /** @param {unknown} token */
  read: async (token) => ask({ read: { token: tokenIn(token) } }),
  /** @param {unknown} text @param {unknown} token */
  write: async (text, token) => ask({ write: { text: textIn(text, "the text"), token: tokenIn(token) } }),
};

/** @type {(change: string | object) => void} */
const report = (change) => emit({ cache: { change, line: lineOf() } });

/** @extends {Map<string, string>} */
class ReportedMap extends Map {
  /** @param {string} key @param {string} value */
  set(key, value) {
    report({ set: { key: textIn(key, "a key"), value: textIn(value, "a value") } });
    return super.set(key, value);
  }

  /** @param {string} key */
  delete(key) {
    report({ delete: { key: textIn(key, "a key") } });
    return super.delete(key);
  }

  clear() {
    report("clear");
    super.clear();
  }
}

const TOOLS = {
  work: async () => ask("work"),
  /** @param {unknown} job */
  run: async (job) => ask({ run: { job: textIn(job, "a job") } }),
  disk,
  cache: new ReportedMap(),
};

/** @type {(argument: Argument) => unknown} */
export const argumentOf = ({ type, value }) => (type === "value" ? value : TOOLS[type]);
