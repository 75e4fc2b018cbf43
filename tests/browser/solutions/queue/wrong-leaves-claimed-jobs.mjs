// Fails: A job is left
async function attempt(etcd, run, job) {
  const lease = await etcd.lease({ ttl: 2 });
  const exists = { key: job.key, modRevision: job.modRevision };
  const claim = `/claims/${job.value}`;
  const { succeeded } = await etcd.txn({
    compare: [exists, { key: claim, version: 0 }],
    success: [{ put: claim, value: "", lease }],
  });
  if (succeeded) {
    const result = { put: `/results/${job.value}`, value: await run(job.value) };
    await etcd.txn({ compare: [exists], success: [result, { delete: job.key }] });
  }
  await lease.revoke();
}

export async function drain(etcd, run) {
  for (;;) {
    const { entries } = await etcd.list("/jobs/");
    if (entries.length === 0) return;
    for (const job of entries) await attempt(etcd, run, job).catch(console.log);
    return;
  }
}
