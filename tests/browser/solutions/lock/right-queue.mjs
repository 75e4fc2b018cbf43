export async function withLock(etcd, work) {
  const lease = await etcd.lease({ ttl: 2 });
  const own = await etcd.put(`/lock/${lease.id}`, "", { lease });
  for (;;) {
    const { entries, revision } = await etcd.list("/lock/");
    const earlier = entries.find((entry) => entry.createRevision < own.revision);
    if (!earlier) break;
    for await (const _ of etcd.watch(earlier.key, { revision: revision + 1 })) break;
  }
  await work();
  await lease.revoke();
}
