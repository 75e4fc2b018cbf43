// What the package's types accept and refuse in strict TypeScript. It is checked, and never run.
import { type Change, connect, type Keys, type Lock, type TransactOptions } from "coracle";

declare const held: Lock | undefined;
declare const lock: Lock;
declare const end: string | undefined;
declare const keys: Keys;
declare const options: TransactOptions;
declare const on: (handler: (name: string) => void) => void;
const store = connect("http://localhost");

on(lock.release);
addEventListener("pagehide", lock.release);
await store.delete(keys);
await store.delete({ from: "a" });
await store.delete({ from: "a", to: "b" });
await store.delete(end ? { from: "a", to: end } : { from: "a" });
await store.delete(end ? new Uint8Array(1) : "a");
await store.transact(() => {}, held ? { guard: held.guard } : {});
await store.list({ from: "a", to: end }, { limit: undefined });
await store.transact((tx) => Promise.all(["a"].map(tx.get)), options);
(await store.transact<number>(() => 1, { guard: lock.guard })).toFixed();
(await store.mirror("a/", { onChange: (_: Change[]) => {} })).get("a/b")?.value.trim();
(await store.mirror("a/")).heardAt.toFixed();
(await store.withLock("l", ({ put, token }) => put("a", token.toFixed()))).revision.toFixed();

// @ts-expect-error: a revocation cannot be guarded
await store.withLock("l", (locked) => locked.revoke("7"));
// @ts-expect-error: the guard may be undefined
await store.transact(() => {}, { guard: held?.guard });
// @ts-expect-error: a lock is no guard
await store.transact(() => {}, held);
// @ts-expect-error: the name is misspelt
await store.delete({ from: "a", end: "b" });
// @ts-expect-error: the end may be undefined
await store.delete({ from: "a", to: end });
// @ts-expect-error: a function is for transact
await store.txn(() => {});
// @ts-expect-error: the revision is missing
await store.compact();
// @ts-expect-error: a transaction reads one revision
await store.transact((tx) => tx.get("a", { revision: 1 }));
// @ts-expect-error: a namespace has one prefix
store.namespace("a/", "b/");
