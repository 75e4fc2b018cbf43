// Fails in run 32: Two clients hold the lock
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function withLock(etcd, work) {
  const lease = await etcd.lease({ ttl: 2 });
  const own = await etcd.put(`/lock/${lease.id}`, "", { lease });
  const { entries } = await etcd.list("/lock/");
  const earlier = entries.filter((entry) => entry.createRevision < own.revision);
  const [before] = earlier.sort((one, other) => other.createRevision - one.createRevision);
  while (before && (await etcd.get(before.key))) await sleep(200);
  await work();
  await lease.revoke();
}
