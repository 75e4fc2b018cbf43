export async function follow(etcd, cache) {
  const prefix = "/config/";
  for (;;) {
    const { entries, revision } = await etcd.list(prefix);
    const listed = new Map(entries.map(({ key, value }) => [key, value]));
    for (const key of cache.keys()) if (!listed.has(key)) cache.delete(key);
    for (const [key, value] of listed) if (cache.get(key) !== value) cache.set(key, value);
    const watch = etcd.watch({ prefix }, { revision: revision + 1 });
    await watch.next().catch(console.log);
    watch.close();
  }
}
