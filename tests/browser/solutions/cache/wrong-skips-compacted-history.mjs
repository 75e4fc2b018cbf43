// Fails: A deletion was missed
export async function follow(etcd, cache) {
  const prefix = "/config/";
  let { entries, revision } = await etcd.list(prefix);
  for (const { key, value } of entries) cache.set(key, value);
  for (;;) {
    try {
      for await (const { type, key, value } of etcd.watch({ prefix }, { revision: revision + 1 })) {
        if (type === "put") cache.set(key, value);
        else cache.delete(key);
      }
    } catch (error) {
      revision = error.compactRevision;
    }
  }
}
