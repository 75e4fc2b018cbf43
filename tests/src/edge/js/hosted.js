// Enforces the limits of the hosted platform, which the local runtime does not have. All objects
// share one isolate, which is the worst case there.
//
// An object that passes a limit ends, and writes a line that fails the test (tests/src/edge.rs).

/** An isolate has 128 MB. A script cannot read the size of JavaScript's heap, so a fixed part is
 * set aside for it, and tests/src/edge/heap.rs watches the sum from outside. */
const MODULE_BYTES = 128e6 - 16e6;
/** The longest chain of calls. The Worker that receives a client's request is the first. */
const DEPTH = 16;

/** What is known about each object, by its ID. */
const records = new Map();
/** The record of the object that has last used its storage. An object does that right before it
 * creates its module, and in each step. */
let running;

export const runningRecord = () => running;

export function recordOf(id) {
  const name = id.toString();
  if (!records.has(name)) records.set(name, { starts: 0, rowsRead: 0, rowsWritten: 0, depth: 2 });
  return records.get(name);
}

WebAssembly.Instance = class extends WebAssembly.Instance {
  constructor(module, imports) {
    super(module, imports);
    running.memory = this.exports.memory;
  }
};

// A finalizer would let a discarded module use the storage outside of any request.
FinalizationRegistry.prototype.register = () => {
  throw new Error("a module must have no finalizers");
};

/** The memory of all modules, in bytes. One that its object has dropped counts as collected. */
export const memory = () =>
  [...records.values()]
    .filter(({ memory, hasModule }) => memory && hasModule())
    .reduce((sum, { memory }) => sum + memory.buffer.byteLength, 0);

function exceed(ctx, text) {
  console.error(`hosted limit exceeded: ${text}`);
  ctx.abort(text);
}

/** Counts the rows of an object, and checks the memory after each of its steps. */
export function meterStorage(ctx, hasModule) {
  const [record, { storage }] = [recordOf(ctx.id), ctx];
  Object.assign(record, { starts: record.starts + 1, memory: undefined, hasModule });
  const exec = storage.sql.exec.bind(storage.sql);
  storage.sql.exec = (...query) => {
    running = record;
    const cursor = exec(...query);
    const rows = cursor.toArray();
    record.rowsRead += cursor.rowsRead;
    record.rowsWritten += cursor.rowsWritten;
    return { toArray: () => rows };
  };
  const transact = storage.transactionSync.bind(storage);
  storage.transactionSync = (work) => {
    running = record;
    record.steppedAt = Date.now();
    const result = transact(work);
    if (memory() > MODULE_BYTES) exceed(ctx, `the modules have ${memory()} bytes`);
    return result;
  };
}

/** The platform counts a call that an object makes from the object's newest open request. */
export class CallDepth {
  #open = [];

  constructor(ctx) {
    this.ctx = ctx;
  }

  /** Handles a request. One that becomes a socket counts as open for the life of the object. */
  async handle(work, depth) {
    const record = recordOf(this.ctx.id);
    const request = { depth: depth ?? record.depth };
    if (depth === undefined) record.depth = 2;
    this.#open.push(request);
    let response;
    try {
      response = await work();
      return response;
    } finally {
      if (!response?.webSocket) this.#open.splice(this.#open.indexOf(request), 1);
    }
  }

  /** Notes a call of the object `id`. */
  call(id) {
    const depth = (this.#open.at(-1)?.depth ?? 1) + 1;
    if (depth > DEPTH) exceed(this.ctx, `a call has the depth ${depth}`);
    recordOf(id).depth = depth;
  }
}
