// Fails in run 32: stops with an uncaught
export async function increment(etcd, id) {
  const key = "/counter";
  const marker = `/done/${id}`;
  let errors = 0;
  while (!(await etcd.get(marker))) {
    const { value, modRevision } = await etcd.get(key);
    try {
      await etcd.txn({
        compare: [{ key, modRevision }, { key: marker, version: 0 }],
        success: [{ put: key, value: String(Number(value) + 1) }, { put: marker, value: "" }],
      });
    } catch (error) {
      if (!error.outcomeUnknown || ++errors === 5) throw error;
    }
  }
}
