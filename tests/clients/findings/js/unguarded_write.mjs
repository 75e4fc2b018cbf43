// Adds to a balance under the Lock RPC. The corrected version guards the data, not the lock.
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../clients/js/index.js";
import { isWrong, urls } from "./arguments.mjs";

const KEY = "accounts/ada";
const store = connect(urls);

async function deposit(amount) {
  const before = await store.get(KEY);
  await sleep(500); // Stands for the payment.
  const value = String(Number(before?.value ?? 0) + amount);
  if (isWrong) {
    await store.put(KEY, value);
    return;
  }
  const compare = [{ key: KEY, modRevision: before?.modRevision ?? 0 }];
  const { succeeded } = await store.txn({ compare, success: [{ put: KEY, value }] });
  if (!succeeded) throw new Error("the balance has changed");
}

async function depositUnderLock() {
  const lease = await store.lease({ ttl: 5 });
  try {
    await store.call("/v3/lock/lock", { name: btoa("locks/ada"), lease: lease.id }, { signal: lease.signal });
    await deposit(10);
  } finally {
    await lease.revoke();
  }
}

for (;;) {
  await depositUnderLock().catch((error) => console.log(String(error)));
  await sleep(500);
}
