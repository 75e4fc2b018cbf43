// Passes from run 31 on, in which its lock keeps the fast client waiting.
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function increment(etcd) {
  const taking = { compare: [{ key: "/lock", version: 0 }], success: [{ put: "/lock", value: "" }] };
  while (!(await etcd.txn(taking)).succeeded) await sleep(50);
  await etcd.put("/counter", String(Number((await etcd.get("/counter")).value) + 1));
  await etcd.delete("/lock");
}
