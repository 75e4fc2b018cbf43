// The deployed store, and an application's ways to it: /KIND/PATH sends a request for PATH.
import worker from "./worker.js";

export { Member } from "./worker.js";

const stubOf = (env) => env.MEMBER.getByName("member-1");
const KINDS = {
  forwarded: (url, request, env) => stubOf(env).fetch(url, request),
  "without-headers": (url, request, env) => stubOf(env).fetch(new Request(url, request), { headers: {} }),
  copied: (url, { method, headers, body }, env) => stubOf(env).fetch(url, { method, headers, body }),
  stub: (url, { method, body }, env) => stubOf(env).fetch(url, { method, body }),
  service: (url, { method, body }, _, ctx) => ctx.exports.default.fetch(url, { method, body }),
};

export default {
  fetch(request, env, ctx) {
    const [, kind, path] = /^\/([^/]*)(.*)/.exec(new URL(request.url).pathname);
    return KINDS[kind]?.(`http://localhost${path}`, request, env, ctx) ?? worker.fetch(request, env);
  },
};
