// Fails: No progress
export async function increment(etcd) {
  const key = "/counter";
  const entry = await etcd.get(key);
  for (;;) {
    const { succeeded } = await etcd.txn({
      compare: [{ key, modRevision: entry.modRevision }],
      success: [{ put: key, value: String(Number(entry.value) + 1) }],
    });
    if (succeeded) return;
  }
}
