// The revision at which a watch continues on a new connection.
//
// Reports of progress keep an idle watch ahead of compactions. In etcd 3.5 they can overtake
// events, so a report counts only when a later one has arrived without an event in between.

/** The time between two reports after which the first one moves the position. */
const OVERTAKING_MS = 60_000;
/** The same if the watch would otherwise fail for a compaction. etcd sends the events of a watch
 * that catches up every 100 ms. */
const LIKELY_MS = 1000;

/** @typedef {{ revision: number, at: number } | undefined} Report */

export class Position {
  /** The revision that the caller asked for, or 0. */
  #first;
  /** The revision up to which there was no event, by the shorter of the two times. */
  #quiet = 0;
  /** The same from earlier connections. A connection that a compaction has ended was lagging, so
   * its own reports do not count. */
  #skippable = 0;
  /** @type {Report} */
  #older;
  /** @type {Report} */
  #newer;
  /** The highest revision that the store has reported. */
  highest = 0;

  /** @param {number} first */
  constructor(first) {
    this.#first = first;
    /** The first revision whose events are still to come; 0 until it is known. */
    this.next = first;
  }

  /** etcd 3.5 omits the deletions of a compacted revision without an error. A watch that resumes
   * one revision early gets the error instead. */
  get start() {
    return this.next > this.#first ? this.next - 1 : this.next;
  }

  /** The last revision that is known to have no further event. */
  get covered() {
    return Math.max(this.next - 1, this.#quiet);
  }

  /** Notes that all events up to a revision have arrived. @param {number} revision */
  advance(revision) {
    this.next = Math.max(this.next, revision + 1);
    this.highest = Math.max(this.highest, revision);
  }

  /** @param {number} revision @param {number} at the time of the report */
  report(revision, at) {
    if (!this.#older || at - this.#older.at >= OVERTAKING_MS) {
      if (this.#older) this.advance(this.#older.revision);
      this.#older = { revision, at };
    }
    if (!this.#newer || at - this.#newer.at >= LIKELY_MS) {
      if (this.#newer) this.noteQuiet(this.#newer.revision);
      this.#newer = { revision, at };
    }
  }

  /** @param {number} revision */
  noteQuiet(revision) {
    this.#quiet = Math.max(this.#quiet, revision);
  }

  /** For a new connection, whose reports cannot confirm those of the old one. */
  reconnect() {
    this.#skippable = this.#quiet;
    this.#older = this.#newer = undefined;
  }

  /** For a new event, which earlier reports may have overtaken. */
  interrupt() {
    this.#older = this.#newer = undefined;
    this.#quiet = this.#skippable = 0;
  }

  /** Moves past the revisions without an event, and returns whether there were any. */
  skipQuiet() {
    if (this.#quiet < this.next) return false;
    this.advance(this.#quiet);
    return true;
  }

  /** Moves past a compaction, or returns false if it may have removed an event.
   * @param {number} compacted */
  skip(compacted) {
    if (compacted > this.#skippable || compacted <= this.start) return false;
    this.advance(compacted);
    return true;
  }
}
