// Fails: A dead service stays listed
export async function register(etcd, key, address) {
  await etcd.put(key, address);
}
