const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

async function runAll(etcd, run, lease) {
  const success = [{ put: "/worker", value: "", lease }, { get: { prefix: "/jobs/" } }];
  const turn = await etcd.txn({ compare: [{ key: "/worker", version: 0 }], success });
  if (!turn.succeeded) return sleep(500);
  for (const { key, value } of turn.results[1].entries) {
    await etcd.txn({
      compare: [{ key: "/worker", createRevision: turn.revision }],
      success: [{ put: `/results/${value}`, value: await run(value) }, { delete: key }],
    });
  }
}

export async function drain(etcd, run) {
  while ((await etcd.list("/jobs/")).entries.length > 0) {
    const lease = await etcd.lease({ ttl: 2 });
    await runAll(etcd, run, lease).catch(console.log);
    await lease.revoke();
  }
}
