// Fails: A job runs twice without a fault
export async function drain(etcd, run) {
  for (const { key, value, modRevision } of (await etcd.list("/jobs/")).entries) {
    await etcd.txn({
      compare: [{ key, modRevision }],
      success: [{ put: `/results/${value}`, value: await run(value) }, { delete: key }],
    });
  }
}
