export async function increment(etcd) {
  const key = "/counter";
  for (let value = "0"; ; ) {
    const { succeeded, results } = await etcd.txn({
      compare: [{ key, value }],
      success: [{ put: key, value: String(Number(value) + 1) }],
      failure: [{ get: key }],
    });
    if (succeeded) return;
    value = results[0].entries[0].value;
  }
}
