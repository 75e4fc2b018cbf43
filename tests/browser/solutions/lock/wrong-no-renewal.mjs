// Fails: Two clients hold the lock
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function withLock(etcd, work) {
  for (;;) {
    const lease = await etcd.grant(2);
    const compare = [{ key: "/lock", version: 0 }];
    const success = [{ put: "/lock", value: "", lease }];
    if ((await etcd.txn({ compare, success })).succeeded) break;
    await sleep(200);
  }
  await work();
  await etcd.delete("/lock");
}
