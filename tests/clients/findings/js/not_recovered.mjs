// Keeps feature flags in memory, and only logs the error that ends its watch.
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../clients/js/index.js";
import { isWrong, urls } from "./arguments.mjs";

const store = connect(urls);
let flags = new Map();

async function follow() {
  const { entries, revision } = await store.list("flags/");
  flags = new Map(entries.map(({ key, value }) => [key, value]));
  for await (const { type, key, value } of store.watch({ prefix: "flags/" }, { revision: revision + 1 })) {
    if (type === "delete") flags.delete(key);
    else flags.set(key, value);
  }
}

await store.put("flags/search", "on");
setInterval(() => console.log(`search is ${flags.get("flags/search")}`), 5000);
do {
  await follow().catch((error) => console.log(String(error)));
  await sleep(500);
} while (!isWrong);
