// Fails in run 2: A change was missed
export async function follow(etcd, cache) {
  const prefix = "/config/";
  for (;;) {
    let { entries, revision } = await etcd.list(prefix);
    cache.clear();
    for (const { key, value } of entries) cache.set(key, value);
    try {
      for await (const { type, key, value, modRevision } of etcd.watch({ prefix }, { revision })) {
        if (modRevision <= revision) continue;
        revision = modRevision;
        if (type === "put") cache.set(key, value);
        else cache.delete(key);
      }
    } catch (error) {
      console.log(error.name);
    }
  }
}
