// Finds out the name of an object, which determines its store.
//
// The platform passes the name only to an instance that was woken by name. One that was woken by
// an ID or an old alarm stays nameless, also for later requests by name. So callers send the name,
// and an object that has data stores it. An object that only forwards requests stores nothing.
import { DEFAULT_STORE, NAME_HEADER } from "../../clients/js/name.js";
import { namespaceOf } from "./routing.js";
import { objectName } from "./settings.js";

/** @import { Env } from "./worker.js" */

/** A subclass of `Member` may have keys of its own. */
const STORED_NAME = "coracle-name";
/** The objects of the default store, which do not store their names. */
const DEFAULT_NAMES = [DEFAULT_STORE, ...[1, 2, 3].map((it) => objectName(DEFAULT_STORE, it, 3))];

export class Identity {
  #ctx;
  #env;
  /** @type {string | undefined} */
  #stored;
  /** @type {string | undefined} */
  #name;

  /** @param {DurableObjectState} ctx @param {Env} env */
  constructor(ctx, env) {
    this.#ctx = ctx;
    this.#env = env;
    this.#stored = ctx.storage.kv.get(STORED_NAME);
    this.#name = ctx.id.name ?? this.#stored;
  }

  /** Undefined if the object is from `newUniqueId`, or has not learned its name yet. */
  get name() {
    this.#name ??= DEFAULT_NAMES.find((name) => this.#isOwn(name));
    return this.#name;
  }

  /** Accepts a caller's name for the object if the object's ID is derived from it.
   * @param {string | undefined} name */
  learn(name) {
    if (this.#name === undefined && name !== undefined && this.#isOwn(name)) this.#name = name;
  }

  /** @param {Request} request */
  learnFrom(request) {
    const encoded = this.#name === undefined ? request.headers.get(NAME_HEADER) : null;
    if (encoded !== null) this.learn(decoded(encoded));
  }

  /** Keeps the name for later instances. Call it only in an object that stores data anyway. */
  store() {
    const name = this.#name;
    if (name === this.#stored || name === undefined || DEFAULT_NAMES.includes(name)) return;
    this.#ctx.storage.kv.put(STORED_NAME, name);
    this.#stored = name;
  }

  /** Notes that the object's storage is being deleted. */
  forgetStored() {
    this.#stored = undefined;
  }

  /** @param {string} name */
  #isOwn(name) {
    const { id } = this.#ctx;
    const { MEMBER } = this.#env;
    // A single member works under any binding.
    if (MEMBER === undefined) return false;
    const jurisdiction = /** @type {DurableObjectJurisdiction | undefined} */ (id.jurisdiction);
    const own = jurisdiction ? MEMBER.jurisdiction(jurisdiction) : MEMBER;
    return [own, namespaceOf(this.#env)].some((it) => it.idFromName(name).equals(id));
  }
}

/** @param {string} encoded */
function decoded(encoded) {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return undefined;
  }
}
