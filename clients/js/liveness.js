// Finds out whether a silent watch is idle or broken.
//
// | what is broken | how it shows |
// |---|---|
// | the member is paused, unreachable or cut off | another member answers the probe |
// | a WebSocket's connection | pings get no answer |
// | a WebSocket's member behind a load balancer | its revision stays below that of a probe |
// | the same two for a stream, which cannot ping | a second stream has events that it lacks |
//
// While one of three members at the edge sends confirmations, they replace pings and probes.
import { revisionOf } from "./encoding.js";
import { Code, EtcdError } from "./errors.js";
import { PING } from "./ping.js";

/** @import { Channel } from "./channel.js" */
/** @import { Scope } from "./scope.js" */

const CHECK_MS = 2000;
/** The most streams of one client for which a second one is open at the same time. */
const COMPARISONS = 4;
/** A healthy stream reports its progress about every ten minutes. */
const STREAM_SILENCE_MS = 25 * 60_000;
/** A watch of an empty range, which the store always refuses. It serves as a ping where etcd does
 * not answer a request for progress, as for a watch that starts in the future. */
const KNOCK = '{"create_request":{"key":"AQ==","range_end":"AQ=="}}';

/** Checks all connections of a client at the same time, so that they share their probes. */
export class Monitor {
  #scope;
  /** @type {Set<Liveness>} */
  #checked = new Set();
  #cancel = () => {};
  #comparisons = 0;
  #most = COMPARISONS;
  /** Set when a stream was broken. Others may be too, so the next round tests all of them. */
  isSuspicious = false;

  /** @param {Scope} scope */
  constructor(scope) {
    this.#scope = scope;
  }

  /** @param {Liveness} liveness @returns {() => void} its removal */
  add(liveness) {
    if (this.#checked.add(liveness).size === 1) this.#schedule();
    return () => {
      if (this.#checked.delete(liveness) && this.#checked.size === 0) this.#cancel();
    };
  }

  #schedule() {
    this.#cancel = this.#scope.after(CHECK_MS, () => {
      this.#schedule();
      this.#most = this.isSuspicious ? this.#checked.size : COMPARISONS;
      this.isSuspicious = false;
      for (const liveness of [...this.#checked]) liveness.check();
    });
  }

  /** Runs a comparison unless too many are open. The others then come first in the next round.
   * @param {Liveness} liveness @param {() => Promise<void>} compare */
  async inTurn(liveness, compare) {
    if (this.#comparisons >= this.#most || !this.#checked.delete(liveness)) return;
    this.#checked.add(liveness);
    this.#comparisons += 1;
    await compare().finally(() => this.#comparisons--);
  }
}

/**
 * @typedef {object} Subject the connection of a watch
 * @property {Scope} connection ends with an error if it is broken
 * @property {Channel} channel
 * @property {import("./endpoint.js").Endpoint} endpoint
 * @property {string} key one that the user may read
 * @property {number} start the first revision that the connection was asked for
 * @property {number} patienceMs the time for the answer to a ping
 * @property {import("./second-stream.js").SecondStream} second
 * @property {import("./upgrade.js").Upgrade} [upgrade] for a stream that could be a WebSocket
 * @property {() => void} [onHeard]
 */

export class Liveness {
  #gateway;
  #subject;
  /** The checks since data last arrived. They are counted in place of the time, so that a pause of
   * this process does not look like silence. */
  #silent = 0;
  #isProbing = false;
  #hasKnocked = false;
  /** A revision that the store had before the last ping, and the latest that is known. */
  #expected = 0;
  #probed = 0;
  /** The revision of the connection's member. */
  #revision;
  /** Whether the store is a single member at the edge. A probe would only keep it from sleeping. */
  isAlone = false;
  /** Whether the store is at the edge, where reports of progress do not overtake events. */
  isAtEdge = false;
  /** Whether a confirmation has arrived since the last check. */
  #isConfirmed = false;
  /** Whether the watch waits for the store, and not for its own reader. */
  isWaiting = false;

  /** @param {import("./gateway.js").Gateway} gateway @param {Subject} subject
   * @param {number} revision */
  constructor(gateway, subject, revision) {
    this.#gateway = gateway;
    this.#subject = subject;
    this.#revision = revision;
    subject.connection.onEnd(gateway.monitor.add(this));
  }

  /** Notes that data has arrived.
   * @param {{ result?: any, pong?: number, confirmed?: boolean }} message */
  heard({ result, pong, confirmed = false }) {
    this.#silent = 0;
    if (result || pong !== undefined || confirmed) this.#subject.onHeard?.();
    this.isAlone ||= pong !== undefined;
    this.isAtEdge ||= this.isAlone || confirmed;
    this.#isConfirmed ||= confirmed;
    if (!result || !this.#subject.channel.send) return;
    this.#revision = revisionOf(result);
    // The answer to an earlier ping may have waited behind the events.
    if (result.events?.length) this.#expected = 0;
    if (this.#revision < this.#expected) this.#fail("the member of the watch lags");
  }

  /** Whether a response is the refusal of `KNOCK`. @param {any} result */
  isKnock({ created, canceled }) {
    return this.#hasKnocked && created && canceled;
  }

  check() {
    this.#subject.upgrade?.check();
    if (!this.isWaiting) return;
    const { channel, start, patienceMs } = this.#subject;
    const silentMs = CHECK_MS * this.#silent++;
    if (silentMs >= (channel.send ? patienceMs : STREAM_SILENCE_MS)) {
      return this.#fail("the connection of the watch is silent", Code.DeadlineExceeded);
    }
    if (this.#isConfirmed) {
      this.#isConfirmed = false;
      return;
    }
    // An answer to an earlier ping may rightly have an earlier revision.
    if (silentMs === 0) this.#expected = this.#probed;
    channel.send?.(PING);
    if (this.isAlone) return;
    if (channel.send && (silentMs > 0 || start > this.#revision)) {
      this.#hasKnocked = true;
      channel.send(KNOCK);
    }
    if (!this.#isProbing) void this.#probe();
  }

  async #probe() {
    const { connection, channel, endpoint, key, second } = this.#subject;
    this.#isProbing = true;
    try {
      const probe = await this.#gateway.probeWithin(connection, key, endpoint);
      if (probe.endpoint !== endpoint) return this.#fail("the member of the watch does not answer");
      this.#probed = probe.revision;
      // An idle stream has no other sign.
      if (!channel.send && probe.revision > 0) this.#subject.onHeard?.();
      if (channel.send || this.#silent === 0 || !second.isDue(probe.revision)) return;
      void this.#gateway.monitor.inTurn(this, () => this.#compare());
    } catch (error) {
      // No member serves reads. A WebSocket that still answers pings is as good as a new one.
      if (!channel.send) connection.end(error);
    } finally {
      this.#isProbing = false;
    }
  }

  async #compare() {
    const isBehind = await this.#subject.second.findsMissingEvent();
    if (!isBehind || this.#silent === 0) return;
    this.#gateway.monitor.isSuspicious = true;
    this.#fail("the stream of the watch lacks an event");
  }

  /** @param {string} text @param {number} code */
  #fail(text, code = Code.Unavailable) {
    this.#subject.connection.end(new EtcdError(code, text));
  }
}
