// The deployed store with a path for addresses.js: POST /test runs one call through a new stub.
import { connect } from "coracle";
import worker, { Member as Deployed } from "coracle/worker";
import { asBinding } from "../hosted/binding.js";
import unsafe from "workerd:unsafe";

export class Member extends Deployed {
  /** Whether the object has stored anything. */
  hasData() {
    return this.ctx.storage.sql.exec("SELECT name FROM sqlite_master").toArray().length > 0;
  }

  /** Like a release that did not store the name. */
  forgetName() {
    this.ctx.storage.kv.delete("coracle-name");
  }

  /** Like an alarm without a name, for which the platform starts a new instance. */
  async runAlarm() {
    await this.alarm();
    return this.moduleBytes > 0;
  }
}

const TARGETS = {
  getByName: (objects, { name }) => objects.getByName(name),
  idFromName: (objects, { name }) => objects.get(objects.idFromName(name)),
  function: (objects, { name }) => () => objects.getByName(name),
  idFromString: (objects, { name, id }) =>
    objects.get(objects.idFromString(id ?? objects.idFromName(name).toString())),
};

const OF_CLIENT = {
  get: async (store) => (await store.get("key"))?.value ?? "no such key",
  put: (store, { value }) => store.put("key", value).then(() => "done"),
  watch: (store) => store.watch("key").ready.then(() => "done"),
  urls: async (store) => (await store.call("/v3/cluster/member/list")).members[0].clientURLs,
  deleteStore: (store) => store.deleteStore().then(() => "done"),
};

const OF_OBJECT = {
  evict: (stub) => unsafe.evict(stub),
  hasData: (stub) => stub.hasData(),
  forgetName: (stub) => stub.forgetName(),
  runAlarm: (stub) => stub.runAlarm(),
  async claim(stub, { value }) {
    const init = { method: "POST", headers: { "x-coracle-name": value }, body: '{"key":"a2V5"}' };
    return (await (await stub.fetch("http://localhost/v3/kv/range", init)).json()).code;
  },
};

export default {
  async fetch(request, env) {
    const { pathname } = new URL(request.url);
    if (pathname === "/unique") return new Response(env.MEMBER.newUniqueId().toString());
    if (pathname !== "/test") return worker.fetch(asBinding(request, env), env);
    const call = await request.json();
    const target = TARGETS[call.by](env.MEMBER, call);
    if (call.action in OF_OBJECT) return Response.json((await OF_OBJECT[call.action](target, call)) ?? null);
    const result = OF_CLIENT[call.action](connect(target, { timeoutMs: 180_000 }), call);
    return Response.json(await result.catch(({ code, message, outcomeUnknown }) => ({ code, message, outcomeUnknown })));
  },
};
