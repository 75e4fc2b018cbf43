// Fails: A live service is not listed
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function register(etcd, key, address) {
  const lease = await etcd.lease({ ttl: 2 });
  for (;;) {
    await etcd.put(key, address, { lease }).catch(console.log);
    await sleep(1000);
  }
}
