// A local copy of a range of keys: it lists them, watches from that revision, and lists them again
// when the watch cannot continue.
import { encode } from "./encoding.js";
import { Code, EtcdError, hasCode, isTransient } from "./errors.js";
import { list } from "./kv.js";
import { checked } from "./options.js";
import { NoPlaceError, REREAD_MS } from "./places.js";
import { isWorkerd } from "./runtime.js";
import { backoffMs } from "./scope.js";
import { batchesAfter } from "./watch.js";

/** @import { Data, Entry, Range } from "./encoding.js" */
/** @import { Listing } from "./kv.js" */
/** @import { Scope } from "./scope.js" */
/** @import { Transport } from "./transport.js" */

/**
 * @typedef {object} Change
 * @property {"put" | "delete"} type
 * @property {string} key
 * @property {Entry | undefined} entry undefined after a deletion
 * @property {Entry | undefined} previous what the copy had before; undefined for a new key
 */

/**
 * @typedef {object} MirrorOptions
 * @property {(changes: Change[]) => unknown} [onChange] is called when the copy has the changes
 * @property {AbortSignal} [signal] closes the copy
 */

/**
 * @typedef {object} MirrorMethods `get` and `entries` throw once the copy has ended, and
 *   in a Worker after the end of the request that has made it.
 * @property {(key: Data) => Entry | undefined} get takes the whole key, with its prefix
 * @property {() => Entry[]} entries in the order of their keys
 * @property {number} revision the store had exactly these entries at this revision
 * @property {number} heardAt when the copy last heard from the store, in Unix milliseconds
 * @property {AbortSignal} signal aborts when the copy no longer follows the store
 * @property {() => void} close
 */

/** @typedef {Readonly<MirrorMethods> & AsyncDisposable} Mirror */

const FIRST_LIST_ATTEMPTS = 10;
/** The period of the timer with which a copy in a Worker notices that it has stopped. */
const BEAT_MS = 1000;
const STOPPED_MS = 5 * BEAT_MS;

/** One character for each byte, so that strings compare like keys. @param {Data} key */
const binaryOf = (key) => atob(encode(key));

/** @param {Range} keys @returns {(binary: string) => boolean} */
function containmentOf(keys) {
  const first = binaryOf("prefix" in keys ? keys.prefix : keys.from);
  if ("prefix" in keys) return (binary) => binary.startsWith(first);
  const end = keys.to === undefined ? undefined : binaryOf(keys.to);
  if (end !== undefined && end <= first) throw new RangeError("the range of a mirror is empty");
  return (binary) => binary >= first && (end === undefined || binary < end);
}

/** A store that was replaced can have another value at the same revision.
 * @param {Entry} one @param {Entry | undefined} other */
const isSame = (one, other) =>
  one.modRevision === other?.modRevision &&
  one.createRevision === other.createRevision &&
  one.version === other.version &&
  one.lease === other.lease &&
  one.valueBytes.length === other.valueBytes.length &&
  one.valueBytes.every((byte, index) => byte === other.valueBytes[index]);

class Copy {
  /** By the result of `binaryOf`. @type {Map<string, Entry>} */
  entries = new Map();
  revision = 0;
  heardAt = 0;

  /** @param {Change["type"]} type @param {Entry} changed @returns {Change} */
  apply(type, changed) {
    const binary = binaryOf(changed.keyBytes);
    const previous = this.entries.get(binary);
    if (type === "put") this.entries.set(binary, changed);
    else this.entries.delete(binary);
    return { type, key: changed.key, entry: this.entries.get(binary), previous };
  }

  /** Takes the listed entries, and returns the differences. @param {Listing} listing */
  replace({ entries, revision }) {
    const missing = new Map(this.entries);
    const changes = [];
    for (const entry of entries) {
      const binary = binaryOf(entry.keyBytes);
      if (!isSame(entry, missing.get(binary))) changes.push(this.apply("put", entry));
      missing.delete(binary);
    }
    for (const entry of missing.values()) changes.push(this.apply("delete", entry));
    this.revision = revision;
    return changes;
  }
}

/**
 * Keeps the copy current. It throws when the scope ends, or the store refuses the client.
 * @param {{ transport: Transport, scope: Scope, keys: Range, copy: Copy }} parts
 * @param {string | undefined} cluster the ID of the store that the copy was read from
 * @param {(changes: Change[]) => void} report
 */
async function follow({ transport, scope, keys, copy }, cluster, report) {
  const onHeard = () => {
    copy.heardAt = scope.clock.now();
  };
  onHeard();
  for (let failures = 0; ; failures++) {
    try {
      if (failures > 0) {
        const listing = await list(transport, keys, { signal: scope.signal });
        cluster = listing.cluster;
        onHeard();
        report(copy.replace(listing));
      }
      const start = { revision: copy.revision, cluster, onHeard };
      for await (const batch of batchesAfter(transport, scope, keys, start)) {
        failures = 0;
        copy.revision = batch[batch.length - 1].entry.modRevision;
        report(batch.map(({ type, entry }) => copy.apply(type, entry)));
      }
    } catch (error) {
      scope.throwIfEnded();
      if (error instanceof NoPlaceError) {
        await scope.sleep(REREAD_MS);
        continue;
      }
      // This code stands for a compaction, and for a store that was replaced or has gone back.
      if (!hasCode(error, Code.OutOfRange) && !isTransient(error)) throw error;
      if (failures > 0) await scope.sleep(backoffMs(failures));
    }
  }
}

/** The first list fails like any read, but a compaction between its pages repeats it.
 * @param {Transport} transport @param {Range} keys @param {AbortSignal} [signal] */
async function firstList(transport, keys, signal) {
  for (let attempts = 1; ; attempts++) {
    try {
      return await list(transport, keys, { signal });
    } catch (error) {
      if (attempts === FIRST_LIST_ATTEMPTS || !hasCode(error, Code.OutOfRange)) throw error;
    }
  }
}

/**
 * Returns a function that throws unless the copy's code still runs. A Worker's timers and sockets
 * end with their request, without any event. Elsewhere, a late timer only means that the tab or the
 * process was paused.
 * @param {Scope} scope
 */
function guardOf(scope) {
  if (!isWorkerd) return () => scope.throwIfEnded();
  let beatAt = 0;
  const beat = () => {
    beatAt = scope.clock.now();
    scope.after(BEAT_MS, beat);
  };
  beat();
  return () => {
    scope.throwIfEnded();
    if (scope.clock.now() - beatAt < STOPPED_MS) return;
    const text =
      "the mirror has stopped, because a Worker's timers and connections end with their request: " +
      "keep the result of list for some seconds instead, or keep the mirror in a Durable Object";
    throw new EtcdError(Code.FailedPrecondition, text);
  };
}

/**
 * @param {Transport} transport @param {Range} given @param {MirrorOptions} options
 * @returns {Promise<Mirror>}
 */
export async function mirror(transport, given, options) {
  const { onChange, signal } = checked(options, "mirror", "onChange", "signal");
  const keys = { ...given };
  const listing = await firstList(transport, keys, signal);
  const contains = containmentOf(keys);
  const copy = new Copy();
  copy.replace(listing);
  const scope = transport.scope.child(signal);
  // An error of the caller's function becomes an unhandled rejection, and the copy continues.
  /** @param {Change[]} changes */
  const report = async (changes) => {
    if (changes.length > 0 && !scope.ended) await onChange?.(changes);
  };
  follow({ transport, scope, keys, copy }, listing.cluster, report).catch((it) => scope.end(it));
  const close = () => scope.end(new EtcdError(Code.Canceled, "the mirror was closed"));
  const throwIfStopped = guardOf(scope);
  return {
    get(key) {
      throwIfStopped();
      const binary = binaryOf(key);
      if (contains(binary)) return copy.entries.get(binary);
      throw new RangeError(`the key ${key} is outside the mirror: pass it with its prefix`);
    },
    entries(...given) {
      if (given.length > 0) throw new TypeError("entries has no arguments: filter its result");
      throwIfStopped();
      const sorted = [...copy.entries].sort(([one], [other]) => (one < other ? -1 : 1));
      return sorted.map(([, entry]) => entry);
    },
    get revision() {
      return copy.revision;
    },
    get heardAt() {
      return copy.heardAt;
    },
    signal: scope.signal,
    close,
    [Symbol.asyncDispose]: async () => close(),
  };
}
