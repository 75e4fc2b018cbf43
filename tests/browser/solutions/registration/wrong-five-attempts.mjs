// Fails in run 34: A live service is not listed
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function register(etcd, key, address) {
  for (let attempt = 0; attempt < 5; attempt++) {
    try {
      const lease = await etcd.lease({ ttl: 2 });
      await etcd.put(key, address, { lease });
      while (!lease.signal.aborted) await sleep(200);
    } catch {
      await sleep(200);
    }
  }
}
