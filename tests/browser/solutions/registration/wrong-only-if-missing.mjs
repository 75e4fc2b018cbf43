// Fails in run 31: runs again after its restart
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function register(etcd, key, address) {
  for (;;) {
    try {
      const lease = await etcd.lease({ ttl: 2 });
      await etcd.txn({ compare: [{ key, version: 0 }], success: [{ put: key, value: address, lease }] });
      while (!lease.signal.aborted) await sleep(200);
    } catch {
      await sleep(200);
    }
  }
}
