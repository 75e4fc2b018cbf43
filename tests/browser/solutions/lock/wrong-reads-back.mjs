// Fails: Two clients hold the lock
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function withLock(etcd, work) {
  const lease = await etcd.lease({ ttl: 2 });
  const own = String(lease.id);
  do {
    while (await etcd.get("/lock")) await sleep(200);
    await etcd.put("/lock", own, { lease });
    await sleep(100);
  } while ((await etcd.get("/lock"))?.value !== own);
  await work();
  await lease.revoke();
}
