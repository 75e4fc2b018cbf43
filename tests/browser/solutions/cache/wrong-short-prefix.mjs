// Fails in run 2: The cache has an extra key
import { CompactedError } from "coracle";

export async function follow(etcd, cache) {
  const prefix = "/config";
  for (;;) {
    const { entries, revision } = await etcd.list(prefix);
    cache.clear();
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
