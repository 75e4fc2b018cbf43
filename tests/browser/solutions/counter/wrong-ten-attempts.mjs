// Fails in run 31: An increment is lost
export async function increment(etcd) {
  const key = "/counter";
  for (let attempt = 0; attempt < 10; attempt++) {
    const entry = await etcd.get(key);
    const { succeeded } = await etcd.txn({
      compare: [{ key, modRevision: entry.modRevision }],
      success: [{ put: key, value: String(Number(entry.value) + 1) }],
    });
    if (succeeded) return;
  }
}
