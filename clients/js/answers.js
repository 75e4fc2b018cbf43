// Tells the gateway's answers from a proxy's or another service's that also have the status 200.
import { errorIn, notTheGateway } from "./errors.js";
import { isRecord } from "./options.js";

/** @import { Message } from "./endpoint.js" */

/** `call` also takes other paths, whose answers may have any form. */
const OF_ETCD = /^\/v3(beta)?\/(auth|cluster|election|kv|lease|lock|maintenance|watch)\b/;
const WITHOUT_HEADER = /\/maintenance\/(alarm|defragment|downgrade|snapshot|transfer-leadership)\b/;
/** The answers of those routes have no other fields. */
const FIELDS_WITHOUT_HEADER = ["alarms", "blob", "remaining_bytes", "version"];

/** @param {any} answer */
export const hasHeader = (answer) =>
  ["cluster_id", "member_id", "revision"].some((name) => /^\d+$/.test(answer?.header?.[name]));

/** Whether the gateway's answer may be `{}`, which any service could send. @param {Message} sent */
export const mayBeEmpty = ({ path, method }) =>
  method === "DELETE" || (OF_ETCD.test(path) && WITHOUT_HEADER.test(path));

/** @param {Message} sent @param {any} answer */
function isOfGateway(sent, answer) {
  if (!OF_ETCD.test(sent.path) && !mayBeEmpty(sent)) return true;
  // Streams, such as that of a renewal, nest their messages.
  const message = answer.result ?? answer;
  if (hasHeader(message)) return true;
  if (sent.path === "/v3/lease/keepalive") return message.ID === String(Object(sent.request).ID);
  if (!mayBeEmpty(sent) || !isRecord(message)) return false;
  const allowed = sent.method === "DELETE" ? [] : FIELDS_WITHOUT_HEADER;
  return Object.keys(message).every((name) => allowed.includes(name));
}

/**
 * Parses the body of a successful response, and throws the error in it.
 * @param {Message} sent @param {string} body @returns {any}
 */
export function answerIn(sent, body) {
  // The edge sends spaces while a call waits, so a body of spaces was cut off.
  if (body === "" || /^\s*[^\s{]/.test(body)) throw notTheGateway(body);
  // A stream may have an error after its first line.
  const isStream = /^\s*{"(result|error)"/.test(body);
  const answer = JSON.parse(isStream ? body.trimStart().split("\n", 1)[0] : body);
  const error = errorIn(answer);
  if (error) throw error;
  if (!isOfGateway(sent, answer)) throw notTheGateway(body);
  return answer;
}
