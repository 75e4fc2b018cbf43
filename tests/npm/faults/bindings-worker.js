// The deployed store with a path for bindings.js: /test/KIND uses a client with that kind of binding.
import { RpcTarget, WorkerEntrypoint } from "cloudflare:workers";
import { connect } from "coracle";
import worker from "coracle/worker";

export { Member } from "coracle/worker";

class Gateway extends RpcTarget {
  #env;

  constructor(env) {
    super();
    this.#env = env;
  }

  fetch(request) {
    return worker.fetch(request, this.#env);
  }
}

export class Entrypoint extends WorkerEntrypoint {
  fetch(request) {
    return worker.fetch(request, this.env);
  }

  target() {
    return new Gateway(this.env);
  }

  get property() {
    return new Gateway(this.env);
  }

  object() {
    return { fetch: (request) => this.fetch(request) };
  }
}

const secret = "s";
const TARGETS = {
  namespace: (env) => env.MEMBER,
  stub: (env) => env.MEMBER.getByName("member-1"),
  service: (env) => env.SERVICE,
  entrypoint: (env) => env.ENTRYPOINT,
  exportedNamespace: (_, exports) => exports.Member,
  exportedStub: (_, exports) => exports.Member.getByName("member-1"),
  exportedDefault: (_, exports) => exports.default,
  exportedEntrypoint: (_, exports) => exports.Entrypoint,
  withProps: (_, exports) => exports.Entrypoint({ props: {} }),
  namespaceFactory: (env) => () => env.MEMBER,
  rpcFactory: (env) => () => env.ENTRYPOINT.target(),
  list: (env, exports) => [env.SERVICE, exports.Entrypoint],
  rpcPromise: (env) => env.ENTRYPOINT.target(),
  rpcProperty: (env) => env.ENTRYPOINT.property,
  missing: (env) => env.MISSING,
  withoutFetch: (env) => env.KV,
};
const CLIENTS = {
  rpcStub: async (env) => connect(await env.ENTRYPOINT.target(), { secret }),
  rpcObject: async (env) => connect(await env.ENTRYPOINT.object(), { secret }),
  namedStore: (env) => connect("https://any/store/named", { secret, binding: env.SERVICE }),
  network: (env) => connect(env.ETCD, { user: "root", password: "secret", binding: env.NETWORK }),
  objectWithUrl: (env) => connect("https://any/store/named", { binding: env.MEMBER }),
};

async function use(kind, env, exports) {
  const store = await (CLIENTS[kind]?.(env) ??
    connect(TARGETS[kind](env, exports), { secret, timeoutMs: 180_000 }));
  try {
    const watch = store.watch(kind);
    await watch.ready;
    await store.put(kind, "written");
    return (await watch.next()).value.value;
  } finally {
    await store.close();
  }
}

export default {
  async fetch(request, env, { exports }) {
    const [, kind] = /^\/test\/(\w+)$/.exec(new URL(request.url).pathname) ?? [];
    if (kind === undefined) return worker.fetch(request, env);
    return new Response(await use(kind, env, exports).catch(String));
  },
};
