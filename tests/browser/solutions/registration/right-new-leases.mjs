const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function register(etcd, key, address) {
  const announce = async () => etcd.put(key, address, { lease: await etcd.grant(3) });
  for (;;) {
    await announce().catch((error) => console.log(error.message));
    await sleep(1500);
  }
}
