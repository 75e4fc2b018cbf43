// Fails: An account is overdrawn
export async function transfer(etcd, from, to, amount) {
  if (Number((await etcd.get(from)).value) < amount) return false;
  for (;;) {
    const source = await etcd.get(from);
    const target = await etcd.get(to);
    const { succeeded } = await etcd.txn({
      compare: [source, target].map(({ key, modRevision }) => ({ key, modRevision })),
      success: [
        { put: from, value: String(Number(source.value) - amount) },
        { put: to, value: String(Number(target.value) + amount) },
      ],
    });
    if (succeeded) return true;
  }
}
