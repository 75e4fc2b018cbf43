// Fails in run 32: The total is wrong
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function transfer(etcd, from, to, amount) {
  const lease = await etcd.lease({ ttl: 2 });
  const taking = { compare: [{ key: "/lock", version: 0 }], success: [{ put: "/lock", value: "", lease }] };
  while (!(await etcd.txn(taking)).succeeded) await sleep(100);
  const rest = Number((await etcd.get(from)).value) - amount;
  const sum = Number((await etcd.get(to)).value) + amount;
  const success = [{ put: from, value: String(rest) }, { put: to, value: String(sum) }];
  if (rest >= 0) await etcd.txn({ success });
  await lease.revoke();
  return rest >= 0;
}
