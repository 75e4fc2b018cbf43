// The deployed store with additional paths for objects.js: /test/ACTION?name=OBJECT
import { connect } from "./client/index.js";
import worker, { Member as Deployed } from "./worker.js";

export class Member extends Deployed {
  reset() {
    this.ctx.abort("reset by a test");
  }

  failNextDeletion() {
    this.fails = true;
  }

  finishDeletion() {
    if (this.fails) this.reset();
    return super.finishDeletion();
  }

  async remains() {
    const { storage } = this.ctx;
    const tables = storage.sql.exec("SELECT name FROM sqlite_master WHERE name NOT GLOB '_*'");
    return [tables.toArray().length, await storage.getAlarm(), this.moduleBytes];
  }
}

/** Uses one client across two resets, and returns what it has seen. */
async function survive(target, stub) {
  const store = connect(target, { secret: "s", timeoutMs: 60_000 });
  const [lock, watch, seen] = [await store.lock("lock", { ttl: 600 }), store.watch("key"), []];
  await watch.ready;
  for (const value of ["1", "2"]) {
    await stub().reset().catch(() => {});
    await store.txn({ compare: [lock.guard], success: [{ put: "key", value }] });
    seen.push((await store.get("key")).value, (await watch.next()).value.value);
  }
  seen.push(lock.signal.aborted);
  await store.deleteStore();
  return seen;
}

const ACTIONS = {
  stub: (stub) => survive(stub(), stub),
  factory: (stub) => survive(stub, stub),
  remains: (stub) => stub().remains(),
  fail: (stub) => stub().failNextDeletion(),
};

export default {
  async fetch(request, env) {
    const { pathname, searchParams } = new URL(request.url);
    if (!pathname.startsWith("/test/")) return worker.fetch(request, env);
    const stub = () => env.MEMBER.getByName(searchParams.get("name"));
    return Response.json((await ACTIONS[pathname.slice(6)](stub)) ?? null);
  },
};
