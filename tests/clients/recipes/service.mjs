// Runs JavaScript recipes of docs/clients.md as the manual says: in loops that back off.
//
// Each argument starts a loop. It prints `RECIPE EVENT UNIX_MICROSECONDS` for these events:
//
// | recipe | events |
// |---|---|
// | watch | the value of config/colour |
// | lock, lead | `begin` and `end`, around the work |
// | register | none |
// | events | only in JavaScript: like watch, but with the loop of docs/javascript.md |
// | observe | only in JavaScript: the leader's name |
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { lead, register, runLocked, store, watchPrefix } from "./recipes.mjs";

const [JOB_MS, BACKOFF_MS] = [200, 500];
const name = `js-${process.env.CORACLE_COPY}`;

/** `Date.now` rounds down, so an end is early and a beginning must be rounded up.
 * @param {string} recipe @param {string | undefined} event */
function report(recipe, event) {
  console.log(`${recipe} ${event} ${Date.now() * 1000 + (event === "begin" ? 999 : 0)}`);
}

async function job() {
  report("lock", "begin");
  await sleep(JOB_MS);
  report("lock", "end");
  return name;
}

/** Increments a key, which would lose a successor's update without the guard.
 * @param {AbortSignal} signal @param {import("coracle").Lock["guard"]} guard */
async function count(signal, guard) {
  report("lead", "begin");
  try {
    const last = Number((await store.get("count", { signal }))?.value ?? 0);
    await sleep(JOB_MS);
    await store.txn({ compare: [guard], success: [{ put: "count", value: `${last + 1}` }] });
  } finally {
    report("lead", "end");
  }
}

/** @type {Record<string, () => Promise<unknown>>} */
const RECIPES = {
  async watch() {
    const onChange = (values) => report("watch", values.get("config/colour"));
    const mirror = await watchPrefix("config/", onChange);
    await once(mirror.signal, "abort");
  },
  lock: () => runLocked(job),
  lead: () => lead(name, count),
  register: () => register(name),
  async events() {
    const { entries, revision } = await store.list("config/");
    for (const { value } of entries) report("events", value);
    for await (const { value } of store.watch({ prefix: "config/" }, { revision: revision + 1 })) {
      report("events", value);
    }
  },
  async observe() {
    for await (const leader of store.observe("scheduler")) report("observe", leader?.value);
  },
};

/** @param {() => Promise<unknown>} recipe */
async function forever(recipe) {
  for (; ; await sleep(BACKOFF_MS)) await recipe().catch((error) => console.error(String(error)));
}

await store.put("config/colour", "green");
await Promise.all(process.argv.slice(2).map((word) => forever(RECIPES[word])));
