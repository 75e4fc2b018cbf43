// Gives each client of a run a QuickJS runtime, which has no network, no storage and no object of
// this worker. Only texts go in and out (lab/exercises/src/sandbox.rs).
import variant from "@jitl/quickjs-wasmfile-release-sync";
import { newQuickJSWASMModuleFromVariant, newVariant } from "quickjs-emscripten-core";

/** @import { QuickJSHandle, QuickJSWASMModule } from "quickjs-emscripten-core" */

/** The memory of all clients together, in pages of 64 KiB: 16 MiB at first, and at most 64 MiB. */
const MEMORY = { initial: 256, maximum: 1024 };
/** It is small, so that QuickJS notices a deep recursion before the browser does. */
const STACK_BYTES = 48 * 1024;
/** QuickJS reports every 10,000 calls and jumps. A client is stopped after this many reports. */
const REPORTS_MAX = 1_000;
/** The outputs of one client: the letters of one, and those of all. */
const OUTPUT_LETTERS_MAX = 16_000;
const ALL_LETTERS_MAX = 1_000_000;
/** The promises' jobs between two looks at the limits, and between two inputs. */
const JOBS = 100;
const JOBS_MAX = 100_000;
/** The date at which virtual time begins. */
const EPOCH = Date.UTC(2030, 0);

/**
 * QuickJS asks this worker's `Date` for the time and the time zone. Replacing those two functions
 * covers every method of its own `Date`.
 * @type {<T>(clock: number, work: () => T) => T}
 */
function inVirtualTime(clock, work) {
  const { now } = Date;
  const { getTimezoneOffset } = Date.prototype;
  Date.now = () => EPOCH + clock;
  Date.prototype.getTimezoneOffset = () => 0;
  try {
    return work();
  } finally {
    Date.now = now;
    Date.prototype.getTimezoneOffset = getTimezoneOffset;
  }
}

class Sandbox {
  /** @type {string[]} */
  #outputs = [];
  #reports = 0;
  #letters = 0;
  /** In an async function, an interruption only rejects a promise. @type {string | undefined} */
  #limit;
  /** The line at which the code was interrupted. @type {number | undefined} */
  #line;
  #context;
  #guest;

  /** @param {QuickJSWASMModule} quickjs @param {string} guest the code of guest/main.js */
  constructor(quickjs, guest) {
    const runtime = quickjs.newRuntime({ maxStackSizeBytes: STACK_BYTES });
    runtime.setInterruptHandler(() => {
      if (++this.#reports > REPORTS_MAX) this.#limit ??= "steps";
      return this.#limit !== undefined;
    });
    const context = runtime.newContext();
    const send = context.newFunction("sendToHost", (json) => this.#collect(context.getString(json)));
    context.setProp(context.global, "sendToHost", send);
    this.#context = context;
    this.#guest = context.evalCode(guest, "coracle", { type: "module" }).unwrap();
  }

  /** @param {string} json */
  #collect(json) {
    this.#letters += json.length;
    if (json.length > OUTPUT_LETTERS_MAX || this.#letters > ALL_LETTERS_MAX) this.#limit ??= "outputs";
    if (this.#limit) this.#line ??= Number(/"line":(\d{1,6})}}$/.exec(json)?.[1]) || undefined;
    else this.#outputs.push(json);
  }

  /** Calls an export of guest/main.js. @param {string} name @param {QuickJSHandle[]} given */
  #call(name, ...given) {
    const result = this.#context.callMethod(this.#guest, name, given);
    if (result.error && name === "fail") this.#limit ??= "memory";
    else if (result.error) this.#call("fail", result.error);
    result.dispose();
  }

  /** @param {string} input */
  take(input) {
    this.#context.newString(input).consume((text) => this.#call("take", text));
  }

  /** @param {string} code */
  load(code) {
    const result = this.#context.evalCode(code, "solution.js", { type: "module" });
    if (result.error) this.#call("fail", result.error);
    else this.#call("load", result.unwrap());
  }

  /** Runs the code until it waits for an input. Returns its outputs as a list in JSON. */
  settle() {
    const { runtime } = this.#context;
    for (let jobs = 0; runtime.hasPendingJob() && !this.#limit; jobs += JOBS) {
      if (jobs >= JOBS_MAX) this.#limit = "steps";
      const { error } = runtime.executePendingJobs(JOBS);
      if (error) this.#call("fail", error);
    }
    this.#call("reportTimer");
    if (this.#limit) {
      // These jobs pass the interruption on to the handler that reports its line.
      runtime.executePendingJobs(JOBS);
      this.#outputs.push(JSON.stringify({ stopped: { limit: this.#limit, line: this.#line } }));
    }
    return `[${this.#outputs.splice(0)}]`;
  }
}

/** Each run has a new instance of QuickJS, so no runtime is freed, and no run affects the next. */
export class Sandboxes {
  /** @type {Sandbox[]} */
  #clients = [];
  #quickjs;
  #guest;

  /** @param {WebAssembly.Module} wasmModule @param {string} guest */
  static async create(wasmModule, guest) {
    const options = { wasmModule, wasmMemory: new WebAssembly.Memory(MEMORY) };
    return new Sandboxes(await newQuickJSWASMModuleFromVariant(newVariant(variant, options)), guest);
  }

  /** @param {QuickJSWASMModule} quickjs @param {string} guest */
  constructor(quickjs, guest) {
    this.#quickjs = quickjs;
    this.#guest = guest;
  }

  /** @param {number} client @param {number} clock @param {string} input */
  deliver(client, clock, input) {
    const { type, code } = JSON.parse(input);
    try {
      return inVirtualTime(clock, () => {
        if (type === "start") this.#clients[client] = new Sandbox(this.#quickjs, this.#guest);
        const sandbox = this.#clients[client];
        sandbox.take(input);
        if (type === "start") sandbox.load(code);
        return sandbox.settle();
      });
    } catch (error) {
      // Before any code of the student has run, this is a fault of the page.
      if (this.#clients.length === 0) throw error;
      // The browser's stack or the instance's memory has ended inside QuickJS.
      return JSON.stringify([{ stopped: { limit: "memory" } }]);
    }
  }
}
