export async function increment(etcd, id) {
  for (;;) {
    const entry = await etcd.get("/ids");
    const ids = JSON.parse(entry?.value ?? "[]");
    if (ids.includes(id)) return;
    ids.push(id);
    const compare = [{ key: "/ids", version: entry?.version ?? 0 }];
    const success = [
      { put: "/ids", value: JSON.stringify(ids) },
      { put: "/counter", value: String(ids.length) },
    ];
    await etcd.txn({ compare, success }).catch(console.log);
  }
}
