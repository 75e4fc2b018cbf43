// Runs a member: its steps, its timer and its calls. It knows no platform; worker.js gives it a
// Durable Object's storage, and testing.js one in memory.
import { load } from "./glue.js";

/**
 * @typedef {object} Call the functions that send the answer to a request
 * @property {(body: Uint8Array<ArrayBuffer>, status: number, headers: Record<string, string>) => void} answer
 *   sends a complete answer
 * @property {() => void} begin begins an answer that is sent in pieces
 * @property {(data: Uint8Array<ArrayBuffer>) => void} piece
 * @property {() => void} end
 * @property {(message: string, code?: number) => void} fail ends the answer with an error
 */

/**
 * @typedef {object} Clock
 * @property {() => number} now in Unix milliseconds
 * @property {(work: () => void, millis: number) => unknown} setTimeout
 * @property {(timer: any) => void} clearTimeout
 */

/**
 * @typedef {object} Platform
 * @property {WebAssembly.Module} module
 * @property {Clock} clock
 * @property {() => import("./glue.js").Rows} rows
 * @property {<T>(work: () => T) => T} transaction undoes the writes of `work` if it throws
 * @property {() => number | undefined} [makeRoom] the bytes that other stores leave for a step
 * @property {(member: import("./glue.js").Program, isAsleep: boolean) => void} [stepped]
 * @property {(to: number, data: Uint8Array) => Promise<Uint8Array | undefined>} [sendPeer]
 */

/**
 * @typedef {object} MemberSettings see edge/src/settings.rs
 * @property {number} members
 * @property {number} number
 * @property {string} url
 * @property {string} secret
 * @property {boolean} is_named
 * @property {import("./settings.js").Settings["retention"]} retention
 * @property {number} [quota]
 */

/** After a failure, requests fail for this long before the member starts again. */
const RETRY_MILLIS = 1_000;

export class Runner {
  /** @type {Map<number, Call>} The open requests, by their numbers. */
  #calls = new Map();
  /** @type {Map<number, (data?: Uint8Array) => void>} Messages of other members, by number. */
  #messages = new Map();
  #lastNumber = 0;
  /** @type {ReturnType<typeof load> | undefined} */
  #instance;
  /** @type {import("./glue.js").Program | undefined} */
  #program;
  /** @type {(() => void)[]} The outputs of a step. They are sent after it, because sending one may
   * call the module again. */
  #outputs = [];
  /** @type {(() => void)[]} What waits for the end of the next step. */
  #waiting = [];
  /** @type {unknown} */
  #timer;
  #isWoken = false;
  #failure = { until: 0, reason: "" };
  /** @type {(() => void) | undefined} Set while the member sleeps and the state of all its calls
   * is saved. It prepares them to continue with the next member. */
  suspend;
  /** The bytes of JavaScript's memory that the member's WebSockets take. */
  socketBytes = 0;
  /** @type {string | undefined} Why an empty store must reject requests; see layouts.js. */
  dataElsewhere;

  /** @param {Platform} platform @param {MemberSettings} settings */
  constructor(platform, settings) {
    this.platform = platform;
    this.settings = settings;
  }

  /** The bytes of the module's memory. */
  get memory() {
    return this.#program?.memory() ?? 0;
  }

  /** The bytes that other stores must leave to the member. */
  get claim() {
    return this.#program?.claim() ?? 0;
  }

  /** The same, or more if the member waits for memory to start. */
  get need() {
    return this.#program?.need() ?? 0;
  }

  /** Whether the member can serve requests. */
  get isServing() {
    return this.#program?.revision() !== undefined;
  }

  /** Whether the module can end without an effect on clients. */
  get isIdle() {
    const hasNoCalls = this.#calls.size === 0 || this.suspend !== undefined;
    return this.settings.members === 1 && !this.#isWoken && hasNoCalls;
  }

  /** Gives up the memory of an idle member. The next request opens it again. Any object of the
   * isolate may call this. */
  unload() {
    this.suspend?.();
    this.suspend = undefined;
    this.#calls.clear();
    this.#program = this.#instance = undefined;
  }

  /** Ends the member for good. Its calls fail, and it no longer touches its rows.
   * @param {string} reason @param {number} [code] gRPC's code for the open calls */
  stop(reason, code) {
    this.platform.clock.clearTimeout(this.#timer);
    this.#failure = { until: Infinity, reason };
    this.#program = this.#instance = this.suspend = undefined;
    this.#endAll(reason, code);
  }

  /** The member, which is opened on first use. */
  get #member() {
    if (this.#instance === undefined) {
      this.#instance = load(this.#host());
      this.#instance.initSync({ module: this.platform.module });
    }
    const now = this.platform.clock.now();
    this.#program ??= new this.#instance.Member(JSON.stringify(this.settings), now);
    return this.#program;
  }

  /** @returns {import("./glue.js").Host} */
  #host() {
    /** @param {() => void} output */
    const later = (output) => void this.#outputs.push(output);
    return {
      ...this.platform.rows(),
      answer: (call, status, headers, body) => {
        const bytes = body.slice();
        later(() => this.#take(call)?.answer(bytes, status, JSON.parse(headers)));
      },
      begin: (call) => later(() => this.#calls.get(call)?.begin()),
      piece: (call, data) => {
        const bytes = data.slice();
        later(() => this.#calls.get(call)?.piece(bytes));
      },
      end: (call) => later(() => this.#take(call)?.end()),
      abort: (call) => later(() => this.#take(call)?.fail("the response was broken off")),
      toPeer: (message, to, data) => {
        const bytes = data.slice();
        later(() => void this.#passAnswer(message, this.platform.sendPeer?.(to, bytes)));
      },
      peerAnswer: (message, data) => {
        const bytes = data.slice();
        later(() => {
          this.#messages.get(message)?.(bytes);
          this.#messages.delete(message);
        });
      },
      report: (text) => console.error(text),
    };
  }

  /** @param {number} call */
  #take(call) {
    const waiting = this.#calls.get(call);
    this.#calls.delete(call);
    return waiting;
  }

  /** Passes an input to the member, and schedules a step for all that arrive until then.
   * @param {(member: import("./glue.js").Program) => void} input */
  #tell(input) {
    const { clock } = this.platform;
    if (!this.#isWoken) clock.setTimeout(() => this.#step(), 0);
    this.#isWoken = true;
    if (clock.now() < this.#failure.until) return;
    try {
      input(this.#member);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Runs a step of the member, and sends its outputs. */
  #step() {
    const { clock, transaction, makeRoom, stepped } = this.platform;
    this.#isWoken = false;
    this.suspend = undefined;
    clock.clearTimeout(this.#timer);
    const member = this.#program;
    if (member === undefined) return this.#endAll(this.#failure.reason);
    /** @type {number | undefined} */
    let next;
    try {
      member.setAllowance(makeRoom?.());
      next = transaction(() => {
        const next = member.step(clock.now());
        const reason = member.stopped();
        if (reason !== undefined) throw new Error(reason);
        return next;
      });
      member.outputs();
    } catch (error) {
      return this.#fail(error);
    }
    for (const output of this.#outputs.splice(0)) output();
    for (const resume of this.#waiting.splice(0)) resume();
    if (member.isReplaced()) {
      this.#endAll("another snapshot was restored");
      // The next member uses the same memory.
      member.free();
      this.#program = undefined;
      return this.start();
    }
    if (next !== undefined) {
      this.#timer = clock.setTimeout(() => this.#step(), Math.max(0, next - clock.now()));
    }
    stepped?.(member, next === undefined && !this.#isWoken);
  }

  /** Drops a member whose memory may be wrong. A later request opens it again from the rows.
   * @param {unknown} error */
  #fail(error) {
    const reason = `the member stops: ${error instanceof Error ? error.message : error}`;
    console.error(reason);
    this.#failure = { until: this.platform.clock.now() + RETRY_MILLIS, reason };
    this.#program = this.#instance = undefined;
    this.#outputs.length = 0;
    this.#endAll(reason);
    // Otherwise `/health` would go on answering without a start.
    this.platform.rows().removeNotes("summary");
  }

  /** @param {string} reason @param {number} [code] */
  #endAll(reason, code) {
    for (const call of [...this.#calls.keys()]) this.#take(call)?.fail(reason, code);
    for (const resolve of this.#messages.values()) resolve();
    this.#messages.clear();
    for (const resume of this.#waiting.splice(0)) resume();
  }

  /** Starts the member without a request, or lets it do what is due. */
  start() {
    this.#tell((member) => member.start());
  }

  /** Begins a request, and returns its number. @param {object} head @param {Call} call */
  ask(head, call) {
    const number = ++this.#lastNumber;
    const text = JSON.stringify({ ...head, data_elsewhere: this.dataElsewhere });
    this.#tell((member) => member.ask(number, text));
    this.#calls.set(number, call);
    return number;
  }

  /**
   * Passes on a part of a request's body, as fast as the member wants it.
   * @param {number} call @param {Uint8Array} bytes
   * @param {number} length that of the request that begins here; 0 if there is none or it is unknown
   */
  async feed(call, bytes, length) {
    let rest = bytes;
    if (length > 0 && this.#calls.has(call)) this.#tell((member) => member.announce(call, length));
    while (rest.length > 0 && this.#calls.has(call)) {
      const room = this.#program?.bodyRoom(call) ?? 0;
      const piece = rest.subarray(0, room);
      if (room > 0) this.#tell((member) => member.body(call, piece));
      rest = rest.subarray(room);
      if (rest.length > 0) await new Promise((resume) => this.#waiting.push(() => resume(0)));
    }
  }

  /** @param {number} call */
  endBody(call) {
    if (this.#calls.has(call)) this.#tell((member) => member.endBody(call));
  }

  /** Sets how many bytes the client can accept now. @param {number} call @param {number} bytes */
  setRoom(call, bytes) {
    if (this.#calls.has(call)) this.#tell((member) => member.setRoom(call, Math.max(0, bytes)));
  }

  /** Cancels a call; with `reason`, its answer ends with that error.
   * @param {number} call @param {string} [reason] */
  cancel(call, reason) {
    const waiting = this.#take(call);
    if (waiting === undefined) return;
    this.#tell((member) => member.cancel(call));
    if (reason !== undefined) waiting.fail(reason);
  }

  /** Does not get the message's bytes, which would stay in memory while it waits.
   * @param {number} message @param {Promise<Uint8Array | undefined> | undefined} answered */
  async #passAnswer(message, answered) {
    const sender = this.#program;
    const answer = await answered;
    // A new member uses the same numbers for other messages.
    if (sender === this.#program) this.#tell((member) => member.peerAnswered(message, answer));
  }

  /** Handles a message of another member; the result is undefined if there is no answer.
   * @param {Uint8Array} data @returns {Promise<Uint8Array | undefined>} */
  hear(data) {
    const message = ++this.#lastNumber;
    this.#tell((member) => member.hearPeer(message, data));
    return new Promise((resolve) => this.#messages.set(message, resolve));
  }
}
