// Finds the objects of a store, and passes requests on to them.
import { NAME_HEADER } from "../../clients/js/name.js";
import { isDeletion } from "./deletion.js";
import { BY_ID, CORS, errorResponse } from "./http.js";
import { SettingsError, objectName, parsePath, settingsOf } from "./settings.js";

/** @import { Env } from "./worker.js" */

/** A forwarded request has the ID of its object in this header. Only code with the binding can
 * compute an ID, so a client cannot forge it. */
const FORWARDED_TO = "x-coracle-object";
/** gRPC's code. */
const INVALID_ARGUMENT = 3;

/** The objects within the deployment's jurisdiction, if it has one. @param {Env} env */
export function namespaceOf(env) {
  const { jurisdiction } = settingsOf(env);
  if (env.MEMBER === undefined) {
    throw SettingsError.ofValue("MEMBER", env.MEMBER, "the name of the binding for the class Member");
  }
  if (jurisdiction === undefined) return env.MEMBER;
  try {
    return env.MEMBER.jurisdiction(/** @type {DurableObjectJurisdiction} */ (jurisdiction));
  } catch (error) {
    const expected = `one that this runtime has, such as eu on the platform (${error})`;
    throw SettingsError.ofValue("CORACLE_JURISDICTION", jurisdiction, expected);
  }
}

/** @param {Env} env @param {string} store @param {number} number */
const idOf = (env, store, number) =>
  namespaceOf(env).idFromName(objectName(store, number, settingsOf(env).members));

/** @param {Env} env @param {string} store @param {number} number */
export function stubOf(env, store, number) {
  const { locations } = settingsOf(env);
  const locationHint = /** @type {DurableObjectLocationHint} */ (locations[number - 1]);
  return namespaceOf(env).get(idOf(env, store, number), { locationHint });
}

/**
 * Passes a request to the member of `store` that it names, or to a random one. Metrics differ
 * between members, and the parts of an upload must meet, so the first member serves these.
 * @param {Request} request @param {Env} env @param {string} store
 * @param {{ isById?: boolean }} [options] whether `store` is the ID of an object without a name
 */
export async function forward(request, env, store, { isById } = {}) {
  const { members } = settingsOf(env);
  const numbers = ["1", "2", "3"].slice(0, members);
  const { member, path } = parsePath(new URL(request.url));
  const isPinned = path === "/metrics" || path.startsWith("/restore/");
  const any = isPinned ? "1" : numbers[Math.floor(Math.random() * numbers.length)];
  if (!numbers.includes(member ?? any)) {
    const text = `this store has the members ${numbers.join(", ")}\n`;
    return new Response(text, { status: 404, headers: CORS });
  }
  if (store === "") return errorResponse(400, INVALID_ARGUMENT, "a store's name must not be empty");
  const number = isDeletion(request) ? 1 : Number(member ?? any);
  const headers = new Headers(request.headers);
  headers.set(FORWARDED_TO, idOf(env, store, number).toString());
  headers.set(NAME_HEADER, encodeURIComponent(objectName(store, number, members).toWellFormed()));
  if (isById) headers.set(BY_ID, "true");
  return await stubOf(env, store, number).fetch(request, { headers });
}

/**
 * Refuses a request that has reached one of three members by the name of its object. The caller
 * takes that name for a store's, and would otherwise read and write another store.
 * @param {Request} request @param {Env} env @param {{ store: string, number: number }} member
 */
export function refusalOfName(request, env, { store, number }) {
  if (request.headers.get(FORWARDED_TO) === idOf(env, store, number).toString()) return undefined;
  const text = `a store's name must not end with member-${number}-of-3: choose another name`;
  return errorResponse(400, INVALID_ARGUMENT, text);
}
