// Finds a store's data under other settings, so that an empty store is not served in its place.
//
// The number of members and the jurisdiction form a layout, which selects the objects of a store.
// An object without data asks those of the other layouts, and they reply from their storage without
// writing to it. The member then rejects requests until it has data itself (edge/src/usage.rs).
import { hasRows, readNote } from "./rows.js";
import { objectName } from "./settings.js";

/** @import { Env } from "./worker.js" */

/** @typedef {"blank" | "unused" | "used" | "unknown"} Usage unknown for the data of 0.7.0 */

/**
 * @typedef {object} Layout
 * @property {number} members
 * @property {string | undefined} jurisdiction
 * @property {Env["MEMBER"]} objects
 * @property {DurableObjectId[]} ids those of the store's members
 */

/** A question has the ID of its object in this header. Computing it needs the binding. */
export const USAGE_QUESTION = "x-coracle-usage";
/** @type {DurableObjectJurisdiction[]} */
const JURISDICTIONS = ["eu", "us", "fedramp", "fedramp-high"];

/** The layouts that this runtime has. @param {Env} env @param {string} store @returns {Layout[]} */
function layoutsOf({ MEMBER, CORACLE_JURISDICTION }, store) {
  const own = /** @type {DurableObjectJurisdiction | undefined} */ (CORACLE_JURISDICTION);
  return [...new Set([undefined, own, ...JURISDICTIONS])].flatMap((jurisdiction) => {
    try {
      const objects = jurisdiction ? MEMBER.jurisdiction(jurisdiction) : MEMBER;
      return [[1], [1, 2, 3]].map((numbers) => {
        const members = numbers.length;
        const ids = numbers.map((number) => objects.idFromName(objectName(store, number, members)));
        return { members, jurisdiction, objects, ids };
      });
    } catch {
      // workerd has no jurisdictions, and a single member needs no binding named MEMBER.
      return [];
    }
  });
}

/** @param {Layout} layout @param {DurableObjectId} id @returns {Promise<Usage>} */
async function ask({ objects, jurisdiction }, id) {
  try {
    const headers = { [USAGE_QUESTION]: id.toString() };
    const response = await objects.get(id).fetch("http://member/", { headers });
    if (!response.ok) throw new Error(`an object of this store responds with ${response.status}`);
    return /** @type {Usage} */ (await response.text());
  } catch (error) {
    // An account without access to FedRAMP has no data there.
    const { retryable, overloaded } = /** @type {Record<string, unknown>} */ (error);
    if (jurisdiction?.startsWith("fedramp") && !retryable && !overloaded) return "blank";
    throw error;
  }
}

/** @param {Layout} layout */
async function hasData(layout) {
  const [first, ...others] = layout.ids;
  const usages = [await ask(layout, first)];
  // Any member that runs starts the first one.
  if (usages[0] === "blank") return false;
  usages.push(...(await Promise.all(others.map((id) => ask(layout, id)))));
  return usages.includes("used") || !usages.includes("unused");
}

/** @param {Layout} layout */
function rejectionFor({ members, jurisdiction }) {
  const place = jurisdiction ? `CORACLE_JURISDICTION=${jurisdiction}` : "no CORACLE_JURISDICTION";
  return (
    `this store's data was written with CORACLE_MEMBERS=${members} and ${place}: deploy those ` +
    "settings again, or migrate the data with `coracle ctl snapshot upload`"
  );
}

export class Layouts {
  #ctx;
  #env;
  #isUsed = false;
  /** @type {{ store: string, rejection: Promise<string | undefined> } | undefined} */
  #search;

  /** @param {DurableObjectState} ctx @param {Env} env */
  constructor(ctx, env) {
    this.#ctx = ctx;
    this.#env = env;
  }

  /** @returns {Usage} */
  #usage() {
    const { sql } = this.#ctx.storage;
    const note = readNote(sql, "usage");
    if (note !== undefined) return note[0] === 0 ? "unused" : "used";
    return hasRows(sql) ? "unknown" : "blank";
  }

  /** Whether this object's member has had data, so that other layouts do not matter. */
  get isUsed() {
    this.#isUsed ||= this.#usage() === "used";
    return this.#isUsed;
  }

  /** Replies to another layout's object. @param {Request} request @param {boolean} isDeleted */
  reply(request, isDeleted) {
    if (request.headers.get(USAGE_QUESTION) !== this.#ctx.id.toString()) {
      return new Response("unknown object\n", { status: 403 });
    }
    return new Response(isDeleted ? "blank" : this.#usage());
  }

  /**
   * The error message for requests if another layout has the store's data. Only a deployment starts
   * that layout's members, and it also replaces this object, so the result is kept.
   * @param {string} store
   */
  rejection(store) {
    if (this.#search?.store === store) return this.#search.rejection;
    const rejection = this.#find(store);
    this.#search = { store, rejection };
    rejection.catch(() => this.forget());
    return rejection;
  }

  /** Forgets all results, because they failed or the store is being deleted. */
  forget() {
    this.#isUsed = false;
    this.#search = undefined;
  }

  /** @param {string} store */
  async #find(store) {
    const own = this.#ctx.id.toString();
    const all = layoutsOf(this.#env, store);
    const others = all.filter(({ ids }) => ids.every((id) => id.toString() !== own));
    // A named object of another class has no relation to the objects of MEMBER.
    if (others.length === all.length && store !== own) return undefined;
    const found = await Promise.all(others.map(hasData));
    const full = others.find((_, index) => found[index]);
    return full && rejectionFor(full);
  }
}
