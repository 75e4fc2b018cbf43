// Runs in each client's interpreter before the student's code: connects the npm package's client to
// the virtual network, and takes the inputs of lab/exercises/src/sandbox.rs.
//
// The client uses globals while it loads, so these two imports come first.
import { seedRandom } from "./platform.js";
import { fireEarliest, untilEarliest } from "./timers.js";

import * as library from "../../../clients/js/index.js";
import { Session } from "../../../clients/js/lease.js";
import { emit, fail } from "./host.js";
import { endpointOf, receive } from "./network.js";
import { argumentOf, finishTool } from "./tools.js";

/**
 * @typedef {{ type: "start", seed: number, first_node: number, withheld: string[] }} Start
 * @typedef {{ type: "call", name: string, given: import("./tools.js").Argument[] }} Call
 * @typedef {Start | Call | { type: "timer" } | import("./network.js").Part |
 *   import("./tools.js").ToolResult} Input
 */

// A real process can be paused right after it checks a lease's signal, but a schedule pauses a
// client only at its calls. So here only timers abort the signal, which exposes the same mistakes.
Object.defineProperty(Session.prototype, "signal", {
  get() {
    return this.scope.signal;
  },
});

const NODES = 3;
/** @type {library.Client} */
let etcd;
/** The exports of the student's code. @type {Promise<Record<string, unknown>>} */
let solution;

/** @type {(input: Start) => void} */
function start({ seed, first_node, withheld }) {
  seedRandom(seed);
  for (const name of withheld) {
    Reflect.set(library.Client.prototype, name, () => {
      const error = new Error(`etcd.${name} is not available in this exercise: write that part yourself`);
      // A loop that catches all errors would hide this one.
      fail(error);
      throw error;
    });
  }
  const nodes = Array.from({ length: NODES }, (_, at) => ((first_node - 1 + at) % NODES) + 1);
  etcd = library.connect(nodes.map(endpointOf), { webSockets: false });
}

/** @type {(input: Call) => Promise<void>} */
async function call({ name, given }) {
  const exported = (await solution)[name];
  if (typeof exported !== "function") {
    throw new Error(`the code must have "export async function ${name}"`);
  }
  const value = await exported(etcd, ...given.map(argumentOf));
  emit({ returned: { value: typeof value === "boolean" ? value : undefined } });
}

// sandboxes.js calls the exports.
export { fail };

/** @type {(json: string) => void} */
export function take(json) {
  /** @type {Input} */
  const input = JSON.parse(json);
  if (input.type === "start") start(input);
  else if (input.type === "call") call(input).catch(fail);
  else if (input.type === "timer") fireEarliest();
  else if (input.type === "tool_result") finishTool(input);
  else receive(input);
}

/** @type {(exports: Record<string, unknown> | Promise<Record<string, unknown>>) => void} */
export function load(exports) {
  solution = Promise.resolve(exports);
  solution.catch(fail);
}

export const reportTimer = () => emit({ waits: { millis: untilEarliest() } });

// The student's code imports this module as "coracle".
export { Code, CompactedError, EtcdError, LostError } from "../../../clients/js/index.js";
