// Fails in run 32: A dead service stays listed
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function register(etcd, key, address) {
  if (await etcd.get(key)) return etcd.put(key, address);
  for (;;) {
    try {
      const lease = await etcd.lease({ ttl: 2 });
      await etcd.put(key, address, { lease });
      while (!lease.signal.aborted) await sleep(200);
    } catch {
      await sleep(200);
    }
  }
}
