// The deployed store with a stand-in for the jurisdiction `eu`, which workerd lacks: a second class,
// whose objects have other IDs for the same names.
//
// /test/PLACE/NAME/PATH sends a request to an object, and /test/PLACE/NAME tells if it has run.
// With the prefix `ID_`, a place addresses the object by the string of its ID.
import worker, { Member as Deployed } from "./worker.js";

const withStandIn = (env) => ({
  ...env,
  MEMBER: {
    idFromName: (name) => env.MEMBER.idFromName(name),
    get: (id, options) => env.MEMBER.get(id, options),
    getByName: (name) => env.MEMBER.getByName(name),
    jurisdiction(name) {
      if (name === "eu") return env.EU;
      throw new TypeError("unknown jurisdiction");
    },
  },
});

export class Member extends Deployed {
  constructor(ctx, env) {
    super(ctx, withStandIn(env));
  }

  async state() {
    const tables = this.ctx.storage.sql.exec("SELECT name FROM sqlite_master WHERE name = 'pages'");
    if (tables.toArray().length === 0) return "empty";
    await this.alarm();
    return this.moduleBytes > 0 ? "running" : "stopped";
  }
}

export class MemberInEu extends Member {}

export default {
  async fetch(request, env) {
    const [, place, name, path] = /^\/test\/(\w+)\/([^/]+)(.*)/.exec(new URL(request.url).pathname) ?? [];
    if (place === undefined) return worker.fetch(request, withStandIn(env));
    const objects = env[place.replace("ID_", "")];
    const id = objects.idFromName(decodeURIComponent(name));
    const stub = objects.get(place.startsWith("ID_") ? objects.idFromString(`${id}`) : id);
    return path ? stub.fetch(`http://localhost${path}`, request) : new Response(await stub.state());
  },
};
