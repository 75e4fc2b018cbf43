// Fails: Two clients hold the lock
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function withLock(etcd, work) {
  for (let seen, since; ; await sleep(200)) {
    const modRevision = (await etcd.get("/lock"))?.modRevision ?? 0;
    if (modRevision !== seen) [seen, since] = [modRevision, Date.now()];
    if (modRevision > 0 && Date.now() - since < 3000) continue;
    const compare = [{ key: "/lock", modRevision }];
    if ((await etcd.txn({ compare, success: [{ put: "/lock", value: "" }] })).succeeded) break;
  }
  await work();
  await etcd.delete("/lock");
}
