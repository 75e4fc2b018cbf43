// The deployed store under the hosted limits, with additional paths for tests:
// GET /test/ACTION/NUMBER
//
//   break      ends the object of the member as an error does
//   evict      removes the object from memory although it has timers
//   hibernate  removes the object from memory when it sleeps
//   cut        drops all messages between the member and the others
//   mend       ends `cut`
//   hoard      keeps so many bytes in JavaScript that the isolate passes its limit
//   usage      answers with the object's starts and rows, and the memory of all modules
//   tick       moves the clock by NUMBER milliseconds; see clock.js
import { asBinding } from "./binding.js";
import { convertAlarms, tick } from "./clock.js";
import { CallDepth, memory, meterStorage, recordOf, runningRecord } from "./hosted.js";
import worker, { Member as Deployed } from "./worker.js";
import unsafe from "workerd:unsafe";

/** Members that are being evicted. New requests wait, and then start a new object. */
const evicted = new Set();
let unanswered = 0;
const hoarded = [];

// Only a step sets timers with a delay, so they belong to the object that has last used its storage.
const setClockTimer = setTimeout;
globalThis.setTimeout = (work, millis) => {
  const record = millis > 0 ? runningRecord() : undefined;
  if (record?.isStopped) return undefined;
  const timer = setClockTimer(work, millis);
  if (record) record.timers = [...record.timers.slice(-3), timer];
  return timer;
};

/** Drops the messages of a socket in both directions while `isCut` holds. */
function makeCuttable(socket, isCut) {
  const [send, listen] = [socket.send.bind(socket), socket.addEventListener.bind(socket)];
  socket.send = (data) => isCut() || send(data);
  socket.addEventListener = (type, listener) =>
    listen(type, (event) => void ((type === "message" && isCut()) || listener(event)));
}

export class Member extends Deployed {
  #depth;
  /** The sockets that this object has opened, each with the function that tells if it is cut. */
  #sockets = new Map();

  constructor(ctx, env) {
    const MEMBER = {
      idFromName: (name) => env.MEMBER.idFromName(name),
      get: (id, options) => this.#counted(env.MEMBER.get(id, options), id),
    };
    super(ctx, { ...env, MEMBER });
    this.#depth = new CallDepth(ctx);
    convertAlarms(ctx.storage);
    meterStorage(ctx, () => this.moduleBytes !== 0);
    Object.assign(recordOf(ctx.id), { timers: [], isStopped: false });
  }

  #counted(stub, id) {
    const isCut = () => recordOf(id).isCut || recordOf(this.ctx.id).isCut;
    const call = (name, values) => {
      if (isCut()) throw new Error("cut off by a test");
      this.#depth.call(id);
      return stub[name](...values);
    };
    return {
      invite: (...values) => call("invite", values),
      fetch: async (...values) => {
        const response = await call("fetch", values);
        if (response.webSocket) {
          makeCuttable(response.webSocket, isCut);
          this.#sockets.set(response.webSocket, isCut);
        }
        return response;
      },
    };
  }

  fetch(request) {
    return this.#depth.handle(() => super.fetch(request));
  }

  invite(from, name) {
    return this.#depth.handle(() => super.invite(from, name));
  }

  alarm() {
    return this.#depth.handle(() => super.alarm(), 1);
  }

  break() {
    this.ctx.abort("broken by a test");
  }

  /** Stops the timers, which keep the object in memory. */
  stopTimers() {
    const record = recordOf(this.ctx.id);
    record.isStopped = true;
    for (const timer of record.timers) clearTimeout(timer);
  }

  /** A socket between members keeps both in memory. */
  closeCutSockets() {
    for (const [socket, isCut] of this.#sockets) {
      if (isCut() && socket.readyState === WebSocket.OPEN) socket.close(1000);
    }
  }
}

async function remove(member) {
  const { starts } = recordOf(member.id);
  await unsafe.evict(member);
  await member.closeCutSockets();
  if (recordOf(member.id).starts === starts) throw new Error("the object is still the same");
}

/** A member that is awake runs a step at least twice a second. */
async function hibernate(member) {
  while (Date.now() < recordOf(member.id).steppedAt + 1_000) await scheduler.wait(100);
  await remove(member);
}

async function evict(member, all) {
  const record = recordOf(member.id);
  evicted.add(record);
  try {
    // Without timers and peers, the member could not end them.
    while (unanswered > 0) await scheduler.wait(1);
    record.isCut = true;
    await Promise.all(all.map((other) => other.closeCutSockets()));
    await member.stopTimers();
    await remove(member);
  } finally {
    record.isCut = false;
    evicted.delete(record);
  }
}

const actions = {
  // The call ends with the object.
  break: (member) => member.break().catch(() => {}),
  evict,
  hibernate,
  cut: ({ id }) => void Object.assign(recordOf(id), { isCut: true }),
  mend: ({ id }) => void Object.assign(recordOf(id), { isCut: false }),
  hoard: () => void hoarded.push(new Uint8Array(127e6)),
  usage: ({ id }) => {
    const { starts, rowsRead, rowsWritten } = recordOf(id);
    const hasModule = recordOf(id).hasModule?.();
    return JSON.stringify({ starts, rowsRead, rowsWritten, hasModule, memory: memory() });
  },
};

export default {
  async fetch(request, env) {
    const path = new URL(request.url).pathname;
    const [, action, number] = path.match(/^\/test\/(\w+)\/(\d+)$/) ?? [];
    if (action === undefined) {
      while (evicted.size > 0) await scheduler.wait(1);
      unanswered += 1;
      return worker.fetch(asBinding(request, env), env).finally(() => {
        unanswered -= 1;
      });
    }
    if (action === "tick") return new Response(tick(Number(number)) ?? "ok");
    const ofThree = [1, 2, 3].map((it) => `member-${it}-of-3`);
    const names = env.CORACLE_MEMBERS === "3" ? ofThree : ["member-1"];
    const all = names.map((name) => env.MEMBER.getByName(name));
    return new Response((await actions[action](all[number - 1], all)) ?? "ok");
  },
};
