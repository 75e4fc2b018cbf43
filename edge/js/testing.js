// A store inside a Node process, for the tests of applications. Its time passes only when a test
// advances it. A fault is named after a verb of `coracle fault` only if it has the same meaning.
import { connect } from "../../clients/js/index.js";
import { checked, withCountedArguments } from "../../clients/js/options.js";
import { TestClock } from "./testing/clock.js";
import { Link } from "./testing/link.js";
import { TestMember } from "./testing/member.js";
import { ApplicationTimers } from "./testing/timers.js";

const REAL_TIMERS = "; if it waits for a timer of yours, call store.useFakeTimers() first";

/** @typedef {{ user?: string, password?: string }} Login needed while authentication is enabled */

/** A single member elects itself within this time, which passes before the test's own. */
const START_MILLIS = 2_000;
/** The store waits for an election in steps of the first time, and for at most the second. */
const [STEP_MILLIS, ELECTION_MILLIS] = [100, 60_000];
/** Passed by `cluster`. The constructor cannot wait for the election among three members. */
const THREE = {};

/** An empty store. It uses no sockets, files or real timers. Members have numbers from 1. */
export class TestStore {
  // A fake `Date` may begin at 0, and a member's time cannot be negative.
  #clock = new TestClock(Math.max(0, Date.now() - START_MILLIS));
  /** @type {TestMember[]} */
  #members = [];
  /** @type {Map<string, boolean>} */
  #tokens = new Map();
  /** @type {Link[]} */
  #links = [];

  static {
    // `crash(2, 3)` would leave member 3 running.
    const all = /** @type {const} */ (["crash", "freeze", "isolate", "cutOff", "restart", "heal"]);
    for (const name of all) {
      const fault = TestStore.prototype[name];
      /** @this {TestStore} @param {number} [member] @param {unknown} [further] */
      function ofOneMember(member, further) {
        if (further !== undefined) throw new TypeError(`${name} takes one member: call it for each`);
        fault.call(this, member);
      }
      TestStore.prototype[name] = withCountedArguments(ofOneMember, 1);
    }
  }

  /** A store with one member. @param {Record<string, never>} [options] there are none */
  constructor(options = {}) {
    if (typeof options === "number" || Object.keys(options).length > 0) {
      throw new TypeError("TestStore has no options; for three members, await TestStore.cluster()");
    }
    const [clock, members] = [this.#clock, options === THREE ? 3 : 1];
    for (let number = 1; number <= members; number++) {
      this.#members.push(new TestMember(clock, this.#members, { members, number }));
    }
    if (members > 1) return;
    for (const end = clock.now() + START_MILLIS; clock.runNext(end); );
    clock.application = new ApplicationTimers();
  }

  /** A store with three members, of which member 1 leads. @param {3} [members] no other number */
  static async cluster(members = 3) {
    if (members !== 3) throw new TypeError("a cluster has three members, and no options");
    const store = new TestStore(THREE);
    await store.advance(START_MILLIS);
    await store.#transferLeadership(await store.leader(), 1, {});
    store.#clock.application = new ApplicationTimers();
    return store;
  }

  /** Answers a request for etcd's JSON gateway at `http://localhost`.
   * @param {Request | URL | string} input @param {RequestInit} [init] */
  fetch(input, init) {
    return this.#member(this.#healthy()[0] ?? 1).fetch(new Request(input, init));
  }

  /**
   * A client that uses the store's clock, and member 1 until that fails. After `goOffline()`, its
   * connections fail until `goOnline()` or `heal()`, so its leases and locks expire.
   * `loseResponse()` applies its next write or revocation, and then breaks the connection.
   * @param {Parameters<typeof connect>[1]} [options]
   */
  connect(options) {
    const link = new Link(this.#tokens);
    this.#links.push(link);
    const targets = this.#members.map((member) => link.to(member));
    const client = connect(targets, { ...options, clock: this.#clock });
    const close = client.close.bind(client);
    return Object.assign(client, {
      // During a fault, it would wait for a clock that the test no longer advances.
      close: async () => {
        const isWhole = !link.isOffline && this.#healthy().length === this.#members.length;
        await (isWhole ? close() : Promise.race([close(), this.#clock.settle()]));
      },
      goOffline: () => link.goOffline(),
      goOnline: () => link.goOnline(),
      loseResponse: () => {
        link.losesResponse = true;
      },
    });
  }

  /** The store's time, in Unix milliseconds. */
  now() {
    return this.#clock.now();
  }

  /** Lets this store fire all timers that have started since it was created. */
  useFakeTimers() {
    this.#clock.application ??= new ApplicationTimers();
    this.#clock.application.includesAll = true;
  }

  /** Leaves the timers that the application starts from now on to real time. */
  useRealTimers() {
    this.#clock.application = undefined;
  }

  /** Lets time pass for the store, its clients, timeout signals, short timers, and those that start
   * while it advances. @param {number} millis */
  advance(millis) {
    return this.#clock.advance(millis);
  }

  /**
   * Lets time pass until a promise has settled, and returns its result.
   * @template T @param {Promise<T>} promise @param {number} millis the most time to let pass
   */
  async until(promise, millis = ELECTION_MILLIS) {
    if (typeof promise === "function" || Array.isArray(promise)) {
      throw new TypeError("until needs one promise: call the function, or use Promise.all");
    }
    if (typeof millis !== "number") throw new TypeError("until needs its limit in milliseconds");
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => {
      isSettled = true;
    });
    const end = this.now() + millis;
    await this.#clock.withoutRealTime(async () => {
      for (await this.advance(0); !isSettled; ) {
        if (this.now() >= end) {
          const hint = this.#clock.application?.hasRealTimers() ? REAL_TIMERS : "";
          throw new Error(`the promise is still pending after ${millis} ms${hint}`);
        }
        await this.advance(Math.min(STEP_MILLIS, end - this.now()));
      }
    });
    return promise;
  }

  /** Kills a member and closes its connections. It keeps its data. */
  crash(member = 1) {
    this.#member(member).crash();
  }

  /** Stops a member as SIGSTOP does. Its connections stay open. */
  freeze(member = 1) {
    this.#member(member).freeze();
  }

  /** Cuts a member off from the other members. Clients still reach it. */
  isolate(member = 1) {
    this.#requireCluster("isolate");
    this.#member(member).isIsolated = true;
  }

  /** Silently drops the client traffic of a member, or of all. @param {number} [member] */
  cutOff(member) {
    for (const each of this.#oneOrAll(member)) each.cutOff();
  }

  /** Restarts a member with its data, as a deployment or an eviction does at the edge. Without a
   * member, restarts all that are down. @param {number} [member] */
  restart(member) {
    const targets = this.#oneOrAll(member).filter((each) => member !== undefined || each.isDown);
    if (targets.length === 0) throw new Error("no member is down: name the member to restart");
    for (const each of targets) {
      each.crash();
      each.start();
    }
  }

  /** Ends the faults of a member, or those of all members and clients. @param {number} [member] */
  heal(member) {
    for (const each of this.#oneOrAll(member)) each.heal();
    if (member === undefined) for (const link of this.#links) link.heal();
  }

  /** Makes the store refuse the tokens that its clients have now. */
  expireTokens() {
    for (const token of this.#tokens.keys()) this.#tokens.set(token, true);
  }

  /** Compacts at the current revision. Connections stay open. @param {Login} [login] */
  async discardHistory(login = {}) {
    const leader = await this.leader(login);
    const { revision } = (await this.#call(leader, "maintenance/status", {}, login)).header;
    await this.#call(leader, "kv/compaction", { revision }, login).catch((error) => {
      if (error.name !== "CompactedError") throw error;
    });
  }

  /** The number of the leader. Lets time pass until a member without a fault leads.
   * @param {Login} [login] */
  async leader(login = {}) {
    for (const end = this.now() + ELECTION_MILLIS; this.now() < end; ) {
      for (const number of this.#healthy()) {
        const { header, leader } = await this.#call(number, "maintenance/status", {}, login);
        if (leader === header.member_id) return number;
      }
      await this.advance(STEP_MILLIS);
    }
    throw new Error("no member without a fault leads the store: call heal() first");
  }

  /** Makes another member the leader, and returns its number. @param {Login} [login] */
  async moveLeader(login = {}) {
    this.#requireCluster("moveLeader");
    const from = await this.leader(login);
    const to = this.#healthy().find((number) => number !== from);
    if (to === undefined) throw new Error("both other members have a fault: call heal() first");
    await this.#transferLeadership(from, to, login);
    return to;
  }

  /** @param {number} from @param {number} to @param {Login} login */
  async #transferLeadership(from, to, login) {
    const targetID = (await this.#call(to, "maintenance/status", {}, login)).header.member_id;
    await this.#call(from, "maintenance/transfer-leadership", { targetID }, login);
  }

  /** @param {number} member @param {string} path @param {object} request @param {Login} login */
  #call(member, path, request, login) {
    const options = { ...checked(login, "a login", "user", "password"), clock: this.#clock };
    const client = connect(new Link(new Map()).to(this.#member(member)), options);
    return this.until(client.call(`/v3/${path}`, request));
  }

  #healthy() {
    return this.#members.flatMap((member, index) => (member.isHealthy ? [index + 1] : []));
  }

  /** @param {number} number */
  #member(number) {
    const member = this.#members[number - 1];
    if (member) return member;
    throw new RangeError(`members have the numbers 1 to ${this.#members.length}, not ${number}`);
  }

  /** @param {number | undefined} number */
  #oneOrAll(number) {
    return number === undefined ? this.#members : [this.#member(number)];
  }

  /** @param {string} name */
  #requireCluster(name) {
    if (this.#members.length > 1) return;
    throw new TypeError(`${name} needs three members: use await TestStore.cluster()`);
  }
}
