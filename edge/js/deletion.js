// Deletes a named store: `DELETE /store/NAME`.
//
// An empty member must never meet one that still has the old log. So each member first stores a
// marker and stops, and only then are the rows removed. The first member directs this and removes
// its own rows last. If it is interrupted, its alarm continues the deletion.
import { CORS, errorResponse, serve } from "./http.js";
import { parsePath } from "./settings.js";

/** @typedef {{ beginDeletion(): Promise<void>, finishDeletion(): Promise<void> }} Other */

const MARKER = "deleting";
const RETRY_MILLIS = 10_000;

/** @param {Request} request */
export const isDeletion = (request) =>
  request.method === "DELETE" && parsePath(new URL(request.url)).path === "/";

/**
 * The response for a caller that may not delete the store; undefined if it may.
 * @param {import("./runner.js").Runner} runner @param {Request} request
 */
export async function refusalOfDeletion(runner, { url, headers, cf }) {
  if (!runner.settings.is_named) {
    const text = "only a store with a name can be deleted: use /store/NAME, or delete all keys";
    return errorResponse(400, 3, text);
  }
  // `deleteStore()` of a client with a member's URL adds a slash, and means the whole store.
  const address = new URL(url);
  if (parsePath(address).member !== undefined && !address.pathname.endsWith("/")) {
    const text = "a single member cannot be deleted; DELETE /store/NAME deletes the whole store";
    return errorResponse(400, 3, text);
  }
  // Listing users needs the same rights: the secret, or with authentication the role root.
  const listing = new Request(new URL("/v3/auth/user/list", url), { method: "POST", headers, cf });
  const response = await serve(runner, listing);
  return response.ok ? void (await response.body?.cancel()) : response;
}

export class Deletion {
  /** @type {Promise<void> | undefined} */
  #running;

  /**
   * @param {DurableObjectStorage} storage
   * @param {{ stop: () => void, others: () => Other[] }} member
   */
  constructor(storage, member) {
    this.storage = storage;
    this.member = member;
    this.isBegun = storage.kv.get(MARKER) !== undefined;
  }

  /** Stops this member, also for later instances of its object. */
  begin() {
    this.member.stop();
    this.storage.kv.put(MARKER, true);
    this.isBegun = true;
  }

  /** Removes all that this object has stored. */
  async finish() {
    if (!this.isBegun) return;
    // With a compatibility date before 2026-02-24, `deleteAll` keeps the alarm.
    await this.storage.deleteAlarm();
    await this.storage.deleteAll();
    this.isBegun = false;
  }

  /** Deletes all members, and returns the response for the client. */
  async run() {
    this.begin();
    void this.storage.setAlarm(Date.now() + RETRY_MILLIS);
    this.#running ??= this.#deleteAll().finally(() => {
      this.#running = undefined;
    });
    await this.#running;
    return Response.json({}, { headers: CORS });
  }

  async #deleteAll() {
    await Promise.all(this.member.others().map((other) => other.beginDeletion()));
    await Promise.all(this.member.others().map((other) => other.finishDeletion()));
    await this.finish();
  }
}
