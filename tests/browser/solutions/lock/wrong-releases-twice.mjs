// Fails in run 33: Two clients hold the lock
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function withLock(etcd, work) {
  const lease = await etcd.lease({ ttl: 2 });
  const compare = [{ key: "/lock", version: 0 }];
  const success = [{ put: "/lock", value: "", lease }];
  while (!(await etcd.txn({ compare, success })).succeeded) await sleep(200);
  await work();
  await etcd.revoke(lease);
  await etcd.delete("/lock");
}
