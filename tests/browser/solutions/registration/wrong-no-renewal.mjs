// Fails: A healthy service has lost its key
export async function register(etcd, key, address) {
  await etcd.put(key, address, { lease: await etcd.grant(2) });
}
