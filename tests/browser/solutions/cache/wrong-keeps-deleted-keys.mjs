// Fails: A deletion was missed
import { CompactedError } from "coracle";

export async function follow(etcd, cache) {
  const prefix = "/config/";
  for (;;) {
    const { entries, revision } = await etcd.list(prefix);
    for (const { key, value } of entries) cache.set(key, value);
    try {
      for await (const { type, key, value } of etcd.watch({ prefix }, { revision: revision + 1 })) {
        if (type === "put") cache.set(key, value);
        else cache.delete(key);
      }
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
    }
  }
}
