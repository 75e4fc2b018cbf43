// Fails in run 35: runs again after its restart
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function register(etcd, key, address) {
  for (;;) {
    try {
      await etcd.delete(key);
      const lease = await etcd.lease({ ttl: 2 });
      await etcd.put(key, address, { lease });
      while (!lease.signal.aborted) await sleep(200);
    } catch {
      await sleep(200);
    }
  }
}
