// Fails in run 31: No progress
const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

async function attempt(etcd, run, job, lease) {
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
}

export async function drain(etcd, run) {
  const lease = await etcd.lease({ ttl: 2 });
  for (;;) {
    const { entries } = await etcd.list("/jobs/");
    if (entries.length === 0) return;
    for (const job of entries) await attempt(etcd, run, job, lease).catch(console.log);
    await sleep(500);
  }
}
