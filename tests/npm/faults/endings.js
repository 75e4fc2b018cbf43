// Ends each call of the client in each way and at many moments. It runs inside workerd, whose host
// then looks for unhandled rejections (rejections.js, wrangler.js).

/** Each call settles when it has done its first work; what it started may go on. */
export const CALLS = {
  get: (store, options) => store.get("key", options),
  put: (store, options) => store.put("key", "", options),
  delete: (store, options) => store.delete("other", options),
  list: (store, options) => store.list("", options),
  "large get": (store, options) => store.get("large", options),
  txn: (store, options) => store.txn({ success: [{ put: "key", value: "" }] }, options),
  transact: (store, options) =>
    store.transact(async (tx) => tx.put("key", (await tx.get("key"))?.value ?? ""), options),
  call: (store, options) => store.call("/v3/maintenance/status", {}, options),
  grant: (store, options) => store.grant(600, options),
  lease: (store, options) => store.lease(options),
  lock: (store, options) => store.lock(crypto.randomUUID(), options),
  withLock: (store, options) =>
    store.withLock(crypto.randomUUID(), (locked) => locked.put("key", "", options), options),
  "read-only txn": (store, options) => store.txn({ success: [{ get: "key" }] }, options),
  elect: (store, options) => store.elect(crypto.randomUUID(), "", options),
  leader: (store, options) => store.leader("held", options),
  observe: (store, options) => store.observe("held", options).next(),
  watch: (store, options) => store.watch("key", options).ready,
  mirror: (store, options) => store.mirror("key", options),
  async release(store, options) {
    await (await store.lock(crypto.randomUUID(), options)).release();
  },
  async resign(store, options) {
    const leadership = await store.elect(crypto.randomUUID(), "", options);
    await leadership.proclaim("next", options);
    await leadership.resign();
  },
  async revoke(store, options) {
    await (await store.lease(options)).revoke();
  },
};

/** These wait until they are ended. */
export const WAITS = {
  "waiting lock": (store, options) => store.lock("held", options),
  "waiting election": (store, options) => store.elect("held", "", options),
  "waiting watch": (store, options) => store.watch("quiet", options).next(),
  async "waiting observer"(store, options) {
    for await (const _ of store.observe("held", options));
  },
};

const ENDINGS = {
  close: (store) => store.close(),
  abort: (_, controller) => controller.abort(),
};

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function microtasks(count) {
  for (let done = 0; done < count; done++) await undefined;
}

/** When to end a call. `undefined` is before it begins. */
const MOMENTS = [
  undefined,
  ...[0, 1, 3, 10].map((count) => () => microtasks(count)),
  ...[0, 2, 5, 15].map((ms) => () => pause(ms)),
  (settled) => settled,
  (settled) => settled.then(() => pause(20)),
];

/** Runs a call of `CALLS` or `WAITS` through all endings; returns how often it has succeeded and
 * failed. `open` makes a client of one store. */
export async function endAtEachMoment(open, name) {
  const holder = open({});
  await holder.lock("held", { ttl: 600 });
  if (name === "large get") await holder.put("large", "v".repeat(500_000));
  const outcomes = { succeeded: 0, failed: 0 };
  for (const webSockets of [true, false]) {
    for (const end of Object.values(ENDINGS)) {
      for (const moment of MOMENTS) {
        const [store, controller] = [open({ webSockets }), new AbortController()];
        if (!moment) await end(store, controller);
        const run = async () => await (CALLS[name] ?? WAITS[name])(store, { signal: controller.signal });
        const settled = run().then(() => outcomes.succeeded++, () => outcomes.failed++);
        await moment?.(name in WAITS ? pause(50) : settled);
        await end(store, controller);
        await settled;
        await store.close();
      }
    }
  }
  await holder.close();
  return outcomes;
}
