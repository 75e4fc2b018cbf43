export async function transfer(etcd, from, to, amount) {
  const prefix = "/accounts/";
  const { entries, revision } = await etcd.list(prefix);
  const balances = new Map(entries.map(({ key, value }) => [key, Number(value)]));
  if (balances.get(from) < amount) return false;
  const add = (key, change) => ({ put: key, value: String(balances.get(key) + change) });
  const { succeeded } = await etcd.txn({
    compare: [{ key: { prefix }, is: "<", modRevision: revision + 1 }],
    success: [add(from, -amount), add(to, amount)],
  });
  return succeeded || transfer(etcd, from, to, amount);
}
