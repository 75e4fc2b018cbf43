// One member of a store for tests, and the effect of faults on it.
import { readFileSync } from "node:fs";
import { fileURLToPath, URL } from "node:url";
import { answer } from "../http.js";
import { Runner } from "../runner.js";
import { memoryRows } from "./rows.js";

const MODULE = fileURLToPath(new URL("../coracle.wasm", import.meta.url));
/** @type {WebAssembly.Module | undefined} */
let module;

/** Node reads other kinds of bodies with `queueMicrotask`, which Jest's fake timers replace.
 * @param {Uint8Array} bytes */
export const streamOf = (bytes) =>
  new ReadableStream({
    start(controller) {
      controller.enqueue(bytes);
      controller.close();
    },
  });

/** A request that has certainly not arrived, as Node reports it. @param {string} text */
const refused = (text) => Object.assign(new TypeError(text), { code: "ECONNREFUSED" });

/** @returns {Promise<never>} */
const never = () => new Promise(() => {});

export class TestMember {
  #clock;
  #all;
  #settings;
  #rows = memoryRows();
  /** @type {Runner | undefined} Undefined while the member is down. */
  #runner;
  /** @type {unknown} */
  #alarm;
  /** @type {Set<() => void> | undefined} While the member is frozen: its timers that are due. */
  #held;
  /** Shared by the clients' connections. Those that were silent once stay so. */
  #network = { isSilent: false };
  isIsolated = false;

  /**
   * @param {import("./clock.js").TestClock} clock @param {TestMember[]} all
   * @param {{ members: number, number: number }} place
   */
  constructor(clock, all, place) {
    this.#clock = clock;
    this.#all = all;
    const access = { url: "http://localhost", secret: "" };
    this.#settings = { ...place, ...access, is_named: false, retention: null };
    this.start();
  }

  get isDown() {
    return this.#runner === undefined;
  }

  get isHealthy() {
    return this.#runner !== undefined && !this.#held && !this.isIsolated && !this.#network.isSilent;
  }

  start() {
    module ??= new WebAssembly.Module(readFileSync(MODULE));
    const { now, setTimeout, clearTimeout } = this.#clock;
    /** @type {import("../runner.js").Platform} */
    const platform = {
      module,
      clock: {
        now,
        setTimeout: (work, millis) => setTimeout(() => this.#held?.add(work) ?? work(), millis),
        clearTimeout,
      },
      rows: () => this.#rows,
      transaction: (work) => work(),
      sendPeer: (to, data) => this.#send(this.#all[to - 1], data),
      stepped: (member, isAsleep) => {
        clearTimeout(this.#alarm);
        const at = isAsleep ? member.alarmAt() : undefined;
        if (at !== undefined) this.#alarm = setTimeout(() => this.#runner?.start(), at - now());
      },
    };
    this.#runner ??= new Runner(platform, this.#settings);
    this.#runner.start();
  }

  /** @param {TestMember} to @param {Uint8Array} data */
  async #send(to, data) {
    if (this.isIsolated || to.isIsolated || to.#held) return never();
    return to.#runner?.hear(data);
  }

  crash() {
    this.#runner?.stop("the test has ended this member");
    this.#runner = this.#held = undefined;
  }

  freeze() {
    this.#held ??= new Set();
  }

  cutOff() {
    this.#network.isSilent = true;
  }

  heal() {
    for (const work of this.#held ?? []) this.#clock.setTimeout(work, 0);
    this.#held = undefined;
    this.isIsolated = false;
    if (this.#network.isSilent) this.#network = { isSilent: false };
    this.start();
  }

  /** @param {Request} request */
  async fetch(request) {
    // The caller has the store itself, even if it passes on the request of an HTTP server.
    request.headers.delete("host");
    const { body, ...head } = await this.answer(request);
    return new Response(body, head);
  }

  /** @param {import("../http.js").Asked} request
   * @param {import("../../../clients/js/scope.js").Scope} [connection] its end breaks off the body */
  async answer(request, connection) {
    const network = this.#network;
    if (network.isSilent) return never();
    if (!this.#runner) throw refused("the test has killed this member");
    const { body: sent, ...head } = await answer(this.#runner, request);
    const reader = (ArrayBuffer.isView(sent) ? streamOf(sent) : sent).getReader();
    /** @type {ReadableStream<Uint8Array>} */
    const body = new ReadableStream({
      async pull(controller) {
        const arrived = reader.read().then((part) => (network.isSilent ? never() : part));
        const { done, value } = await (connection?.race(arrived) ?? arrived);
        if (done) controller.close();
        else controller.enqueue(value);
      },
      cancel: () => reader.cancel(),
    });
    return { ...head, body };
  }
}
