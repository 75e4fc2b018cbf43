// Fails in run 33: The count is too high
export async function increment(etcd, id) {
  const key = "/counter";
  const marker = `/done/${id}`;
  while (!(await etcd.get(marker))) {
    const { value, modRevision } = await etcd.get(key);
    try {
      await etcd.txn({
        compare: [{ key, modRevision }, { key: marker, version: 0 }],
        success: [{ put: key, value: String(Number(value) + 1) }, { put: marker, value: "" }],
      });
    } catch (error) {
      if (!error.outcomeUnknown) throw error;
    }
  }
  await etcd.delete(marker).catch(console.log);
}
