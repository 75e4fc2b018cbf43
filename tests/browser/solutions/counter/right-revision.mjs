export async function increment(etcd) {
  const key = "/counter";
  for (;;) {
    const entry = await etcd.get(key);
    const { succeeded } = await etcd.txn({
      compare: [{ key, modRevision: entry.modRevision }],
      success: [{ put: key, value: String(Number(entry.value) + 1) }],
    });
    if (succeeded) return;
  }
}
