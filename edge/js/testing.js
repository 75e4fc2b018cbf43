// A store inside a Node process, for the tests of applications. Its time passes only when a test
// advances it.
import { setMaxListeners } from "node:events";
import { readFileSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { connect } from "./client/index.js";
import { serve } from "./http.js";
import { Runner } from "./runner.js";

/** The member elects itself within this time, which passes before the test's own. */
const START_MILLIS = 2_000;

/** @type {WebAssembly.Module | undefined} */
let module;

/** A clock whose timers run in order when it is advanced. Those without a delay run at once. */
class TestClock {
  #now = Date.now() - START_MILLIS;
  /** @type {Set<{ at: number, work: () => void }>} */
  #timers = new Set();
  /** The number of timers without a delay that have run. */
  #immediate = 0;
  #pending = 0;
  /** The end of the advances so far, which run one after the other. */
  #advanced = Promise.resolve();

  now = () => this.#now;

  /** @param {() => void} work @param {number} millis */
  setTimeout = (work, millis) => {
    const timer = { at: this.#now + millis, work };
    this.#timers.add(timer);
    if (millis > 0) return timer;
    this.#pending += 1;
    setImmediate(() => {
      this.#pending -= 1;
      this.#immediate += 1;
      if (this.#timers.delete(timer)) work();
    });
    return timer;
  };

  /** @param {any} timer */
  clearTimeout = (timer) => void this.#timers.delete(timer);

  /** Waits until the store and its clients have nothing to do at this time. */
  async #settle() {
    for (let quiet = 0; quiet < 2; ) {
      const before = this.#immediate;
      await nextTurn();
      quiet = this.#pending === 0 && before === this.#immediate ? quiet + 1 : 0;
    }
  }

  /** Moves on to the next timer and runs it, or moves on to `end` and returns false.
   * @param {number} end */
  runNext(end) {
    const [next] = [...this.#timers].filter(({ at }) => at <= end).sort((a, b) => a.at - b.at);
    this.#now = Math.max(this.#now, next?.at ?? end);
    if (next === undefined) return false;
    this.#timers.delete(next);
    next.work();
    return true;
  }

  /** @param {number} millis */
  async advance(millis) {
    if (!Number.isFinite(millis) || millis < 0) {
      throw new RangeError(`cannot advance by the ${typeof millis} ${millis}`);
    }
    this.#advanced = this.#advanced.then(async () => {
      const end = this.#now + millis;
      do await this.#settle();
      while (this.runNext(end));
    });
    await this.#advanced;
  }
}

/** @returns {import("./glue.js").Rows} */
function memoryRows() {
  /** @type {Map<number, Uint8Array>} */
  const pages = new Map();
  /** @type {Map<string, object>} */
  const files = new Map();
  /** @type {Map<string, Uint8Array>} */
  const notes = new Map();
  /** @param {string} prefix */
  const noteNames = (prefix) => [...notes.keys()].filter((name) => name.startsWith(prefix));
  return {
    readPage: (id, page) => page.set(pages.get(id) ?? []),
    writePage: (id, data) => void pages.set(id, data.slice()),
    removePages(first, end) {
      if (end === first + 1) return void pages.delete(first);
      for (const id of pages.keys()) if (id >= first && id < end) pages.delete(id);
    },
    files: () => JSON.stringify([...files.values()]),
    writeFile: (name, number, length) => void files.set(name, { name, number, length }),
    removeFile: (name) => void files.delete(name),
    readNote: (name) => notes.get(name),
    writeNote: (name, data) => void notes.set(name, data.slice()),
    noteNames,
    removeNotes(prefix) {
      for (const name of noteNames(prefix)) notes.delete(name);
    },
  };
}

/** An empty store with one member. It uses no sockets, files or real timers. */
export class TestStore {
  #clock = new TestClock();
  #runner;
  /** @type {unknown} */
  #alarm;

  constructor() {
    module ??= new WebAssembly.Module(readFileSync(new URL("./coracle.wasm", import.meta.url)));
    const rows = memoryRows();
    const settings = { members: 1, number: 1, url: "http://localhost", secret: "" };
    const clock = this.#clock;
    /** @type {import("./runner.js").Platform["stepped"]} */
    const stepped = (member, isAsleep) => {
      clock.clearTimeout(this.#alarm);
      const at = isAsleep ? member.alarmAt() : undefined;
      if (at !== undefined) this.#alarm = clock.setTimeout(() => this.#runner.start(), at - clock.now());
    };
    this.#runner = new Runner(
      { module, clock, rows: () => rows, transaction: (work) => work(), stepped },
      { ...settings, is_named: false, retention: null },
    );
    this.#runner.start();
    for (const end = clock.now() + START_MILLIS; clock.runNext(end); );
  }

  /** Answers a request for etcd's JSON gateway at `http://localhost`.
   * @param {Request | URL | string} input @param {RequestInit} [init] */
  fetch(input, init) {
    return serve(this.#runner, new Request(input, init));
  }

  /**
   * A client that uses the store's clock. `disconnect()` cuts it off as a network fault would, so
   * that its leases and locks end when their time has passed.
   * @param {Parameters<typeof connect>[1]} [options]
   */
  connect(options) {
    let link = new AbortController();
    /** @param {Request} request */
    const fetch = async (request) => {
      if (link.signal.aborted) throw new TypeError("the test has disconnected this client");
      const { signal } = link;
      setMaxListeners(0, signal);
      const response = await this.fetch(request);
      if (signal.aborted) throw new TypeError("the test has disconnected this client");
      return new Response(response.body?.pipeThrough(new TransformStream(), { signal }), response);
    };
    const client = connect({ fetch }, { ...options, clock: this.#clock });
    const close = client.close.bind(client);
    return Object.assign(client, {
      // Without a connection, it would wait for a clock that the test no longer advances.
      close: async () => (link.signal.aborted ? void close() : close()),
      disconnect: () => link.abort(),
      reconnect: () => {
        if (link.signal.aborted) link = new AbortController();
      },
    });
  }

  /** The store's time, in Unix milliseconds. */
  now() {
    return this.#clock.now();
  }

  /** Lets time pass for the store and its clients. @param {number} millis */
  advance(millis) {
    return this.#clock.advance(millis);
  }
}
