// Finds the line of the student's code that has caused a request.
//
// The client awaits before it sends, so the stack no longer has that line by then. This module
// notes the line earlier, by wrapping methods of the client.
import { encodeKeys } from "../../../clients/js/encoding.js";
import { Endpoint } from "../../../clients/js/endpoint.js";
import { Client } from "../../../clients/js/index.js";
import { Transport } from "../../../clients/js/transport.js";
import { emit, lineOf, shown, traced } from "./host.js";

/** @type {WeakMap<object, number>} */
const ofRequests = new WeakMap();
/** By the watched key, because a watch sends new requests later. @type {Map<string, number>} */
const ofWatches = new Map();
/** The lines of the unfinished calls, for those like `lock` with several requests. @type {number[]} */
const ofCalls = [];

/** The lines that call `lock`. The picture omits most of its requests. @type {Set<number>} */
export const lockLines = new Set();

/** The line of the request that is being sent. @type {number | undefined} */
export let sendingLine;

/** @type {(object: any, name: string, around: (call: () => any, given: any[]) => any) => void} */
function wrap(object, name, around) {
  const method = object[name];
  object[name] = function (/** @type {unknown[]} */ ...given) {
    return around(() => method.apply(this, given), given);
  };
}

for (const name of Object.getOwnPropertyNames(Client.prototype)) {
  if (name === "constructor") continue;
  wrap(Client.prototype, name, (call, given) => {
    const [[keys, work], line] = [given, lineOf()];
    /** @type {(lock: { token: number }) => void} */
    const report = ({ token }) => emit({ locked: { token, line } });
    if (name === "lock" || name === "withLock") lockLines.add(line);
    if (name === "withLock" && typeof work === "function") {
      given[1] = (/** @type {{ token: number }} */ locked) => {
        report(locked);
        return work(locked);
      };
    }
    const result = call();
    if (name === "lock") result.then(report, () => {});
    if (name === "watch") {
      ofWatches.set(encodeKeys(keys).key, line);
      wrap(result, "next", (next) => traced(next(), line));
    }
    if (!(result instanceof Promise)) return result;
    // A loop that catches all errors would hide a wrong argument.
    result.catch((error) => error?.outcomeUnknown || emit({ rejected: { text: shown(error), line } }));
    ofCalls.push(line);
    return traced(result, line).finally(() => ofCalls.splice(ofCalls.indexOf(line), 1));
  });
}

wrap(Transport.prototype, "call", (call, [, request]) => {
  ofRequests.set(request, lineOf());
  return call();
});

wrap(Endpoint.prototype, "send", (send, [, { path, request }]) => {
  const own = ofRequests.get(request) ?? ofWatches.get(request.create_request?.key);
  // The client revokes a lost lease by itself, during any call.
  sendingLine = path.endsWith("/revoke") ? own : (own ?? ofCalls.at(-1));
  if (request.create_request) ofWatches.set(request.create_request.key, sendingLine);
  return send();
});
