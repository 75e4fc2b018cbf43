// Runs the suite in workerd, for the target in the request.
import { DurableObject } from "cloudflare:workers";
import { connect } from "coracle";
import { run } from "./suite.js";

/** Passes requests on to a store, so that each kind of store can be reached through a real stub. */
export class Relay extends DurableObject {
  aim(url) {
    this.url = url;
  }

  fetch(request) {
    return fetch(new Request(this.url + new URL(request.url).pathname, request));
  }
}

// Programs make their client outside of a request, where the platform permits little.
connect("http://localhost");

export default {
  async fetch(request, env) {
    const target = await request.json();
    const stub = async (url) => {
      const relay = env.RELAY.get(env.RELAY.newUniqueId());
      await relay.aim(url);
      return relay;
    };
    return Response.json(await run(connect, { ...target, stub }));
  },
};
