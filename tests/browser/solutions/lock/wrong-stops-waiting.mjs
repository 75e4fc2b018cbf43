// Fails in run 31: Two clients hold the lock
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function withLock(etcd, work) {
  const lease = await etcd.lease({ ttl: 2 });
  const compare = [{ key: "/lock", version: 0 }];
  const success = [{ put: "/lock", value: "", lease }];
  const end = Date.now() + 10_000;
  while (!(await etcd.txn({ compare, success })).succeeded && Date.now() < end) await sleep(200);
  await work();
  await etcd.revoke(lease);
}
