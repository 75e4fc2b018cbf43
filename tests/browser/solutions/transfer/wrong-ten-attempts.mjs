// Fails in run 31: returns false, but the account had enough money
export async function transfer(etcd, from, to, amount) {
  for (let attempt = 0; attempt < 10; attempt++) {
    const source = await etcd.get(from);
    const target = await etcd.get(to);
    if (Number(source.value) < amount) return false;
    const { succeeded } = await etcd.txn({
      compare: [source, target].map(({ key, modRevision }) => ({ key, modRevision })),
      success: [
        { put: from, value: String(Number(source.value) - amount) },
        { put: to, value: String(Number(target.value) + amount) },
      ],
    });
    if (succeeded) return true;
  }
  return false;
}
