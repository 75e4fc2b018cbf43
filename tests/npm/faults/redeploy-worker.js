// The breakable store with variables that change without a restart: POST /vars sets those of later
// requests and objects.
import worker, { Member as Breakable } from "./breakable.js";

let vars = {};

export class Member extends Breakable {
  constructor(ctx, env) {
    super(ctx, { ...env, ...vars });
  }
}

export default {
  async fetch(request, env) {
    if (!request.url.endsWith("/vars")) return worker.fetch(request, { ...env, ...vars });
    vars = await request.json();
    return new Response();
  },
};
