// Fails: No progress
export async function withLock(etcd, work) {
  const lease = await etcd.lease({ ttl: 2 });
  const compare = [{ key: "/lock", version: 0 }];
  const success = [{ put: "/lock", value: "", lease }];
  while (!(await etcd.txn({ compare, success })).succeeded) {
    for await (const _ of etcd.watch("/lock")) break;
  }
  await work();
  await lease.revoke();
}
