// The deployed store with a meter for what the platform bills: GET /meter?name=OBJECT
import worker, { Member as Deployed } from "coracle/worker";
import { asBinding } from "../hosted/binding.js";

/** A member that is awake runs a step at least twice a second. */
const STEP_GAP_MS = 700;
const meters = new Map();

function meterOf(id) {
  const name = id.toString();
  if (!meters.has(name)) {
    meters.set(name, { starts: 0, requests: 0, rows: 0, alarmRows: 0, rowsRead: 0, awakeMs: 0 });
  }
  return meters.get(name);
}

function count(object, method, meter, field) {
  const call = object[method].bind(object);
  object[method] = (...given) => {
    meter[field] += 1;
    return call(...given);
  };
}

export class Member extends Deployed {
  #meter = meterOf(this.ctx.id);

  constructor(ctx, env) {
    super(ctx, env);
    const [meter, { storage }] = [this.#meter, ctx];
    meter.starts += 1;
    const exec = storage.sql.exec.bind(storage.sql);
    storage.sql.exec = (...query) => {
      const cursor = exec(...query);
      const rows = cursor.toArray();
      meter.rows += cursor.rowsWritten;
      meter.rowsRead += cursor.rowsRead;
      return { toArray: () => rows };
    };
    // The platform bills each of these as a written row.
    count(storage, "setAlarm", meter, "alarmRows");
    count(storage, "deleteAlarm", meter, "alarmRows");
    count(storage.kv, "put", meter, "rows");
    const transact = storage.transactionSync.bind(storage);
    let steppedAt = -Infinity;
    storage.transactionSync = (work) => {
      if (Date.now() < steppedAt + STEP_GAP_MS) meter.awakeMs += Date.now() - steppedAt;
      steppedAt = Date.now();
      return transact(work);
    };
  }

  fetch(request) {
    this.#meter.requests += 1;
    return super.fetch(request);
  }

  alarm() {
    this.#meter.requests += 1;
    return super.alarm();
  }
}

export default {
  fetch(request, env) {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname !== "/meter") return worker.fetch(asBinding(request, env), env);
    return Response.json(meterOf(env.MEMBER.idFromName(searchParams.get("name"))));
  },
};
