// Tests the silent stream of a watch: a short second watch asks for the recent revisions again.
// The first stream stays open, because only it is immune to compactions.
import { messageOf } from "./channel.js";
import { revisionOf } from "./encoding.js";
import { CompactedError } from "./errors.js";
import { openInPlace } from "./places.js";

/** @import { Scope } from "./scope.js" */

/**
 * @typedef {object} Watched
 * @property {import("./gateway.js").Gateway} gateway
 * @property {{ key: string, range_end?: string, filters?: string[] }} request
 * @property {import("./position.js").Position} position
 * @property {boolean} rereads whether the caller recovers from a `CompactedError` at little cost
 * @property {() => void} [onHeard] is called for each sign that the store still serves the watch
 */

export class SecondStream {
  /** The last revision that was tested. */
  #tested = 0;
  /** The same if the tests have left out no revision. */
  #quiet = 0;
  #isOpen = false;

  /** @param {Watched} watched @param {Scope} connection
   * @param {import("./endpoint.js").Endpoint} endpoint */
  constructor(watched, connection, endpoint) {
    this.watched = watched;
    this.connection = connection;
    this.endpoint = endpoint;
  }

  /** Whether there is something to test. @param {number} revision from a probe of the member */
  isDue(revision) {
    const { position } = this.watched;
    // The member still works, so the silence of the last test was not a failure.
    position.noteQuiet(this.#quiet);
    this.#quiet = 0;
    return !this.#isOpen && revision > Math.max(this.#tested, position.covered);
  }

  async findsMissingEvent() {
    const { gateway, position } = this.watched;
    const [scope, windowMs] = [this.connection.child(), gateway.timeoutMs / 10];
    this.#isOpen = true;
    scope.limit(4 * windowMs);
    try {
      const revision = await this.#firstEvent(scope, windowMs);
      // The event may be on its way on the first stream.
      if (revision >= position.next) await this.connection.sleep(windowMs);
      return revision >= position.next;
    } catch {
      // The next check tries again.
      return false;
    } finally {
      this.#isOpen = false;
      scope.end("the test of the stream has ended");
    }
  }

  /** The revision of an event that was not tested yet, or 0.
   * @param {Scope} scope @param {number} windowMs */
  async #firstEvent(scope, windowMs) {
    const { gateway, request, position } = this.watched;
    const { covered } = position;
    const last = Math.max(this.#tested, covered);
    const route = { endpoint: this.endpoint, token: await gateway.token(scope), asSocket: false };
    const recent = { ...request, start_revision: Math.max(last, 1) };
    const { timeoutMs } = gateway;
    const channel = await openInPlace(scope, route, recent, { purpose: "test", timeoutMs });
    /** @type {Promise<void> | undefined} */
    let over;
    for (let revision = 0; ; ) {
      const line = await (over ? Promise.race([channel.read(), over]) : channel.read());
      if (typeof line !== "string") {
        this.#tested = Math.max(last, revision);
        if (last === covered) this.#quiet = revision;
        return 0;
      }
      const { result = {} } = messageOf(line);
      const [compacted, event] = [Number(result.compact_revision), result.events?.at(-1)];
      if (compacted > 0) return await this.#afterCompaction(scope, compacted);
      if (result.canceled) return 0;
      if (Number(event?.kv.mod_revision) > last) return Number(event.kv.mod_revision);
      if (result.created) [revision, over] = [revisionOf(result), scope.sleep(windowMs)];
    }
  }

  /** Without the history, only keys that still exist can show a missed event.
   * @param {Scope} scope @param {number} compacted */
  async #afterCompaction(scope, compacted) {
    const { gateway, request, position, rereads } = this.watched;
    if (rereads) this.connection.end(new CompactedError(compacted));
    const { key, range_end, filters } = request;
    const changed = { key, range_end, min_mod_revision: position.next, limit: 1, keys_only: true };
    const { kvs } = filters?.includes("NOPUT")
      ? { kvs: [] }
      : await gateway.call(scope, "/v3/kv/range", changed, { repeatable: true });
    if (kvs?.length) return Number(kvs[0].mod_revision);
    this.#tested = compacted;
    return 0;
  }
}
