// Calls every method with generated wrong arguments.
//
// Each call begins as a right one. One place in it, or two, then get a value of another type, or a
// misspelt name. The call must throw and change nothing, or do the same as the call without the
// mistake. It never changes a key outside of `own/`, which has all keys that the calls name.
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { Client } from "coracle";
import { TestStore } from "coracle/testing";
import { randomOf } from "./random.js";

const PAIRS = process.env.CORACLE_LONG ? 2000 : 100;
const { pick } = randomOf("arguments");
const { signal } = new AbortController();
const KEYS = ["\0", "[object Object]", "a", "null", "own/a", "own/b", "own/c", "own0", "undefined"];
const WRONG = [
  ...[undefined, null, true, false, 7, -1, 0.5, Number.NaN, 7n, "text", Symbol("symbol")],
  ...[{}, { other: 1 }, [], [undefined], () => {}, Promise.resolve({}), new Map(), new Date(0), /a/],
];
const store = new TestStore();
const judge = store.connect();
const guard = { key: "a", value: "old" };
const shown = (entries) => entries.map(({ key, value, lease }) => [key, value, Boolean(lease)]);

const inTransaction = (name) => (client, given) => client.transact((tx) => tx[name](...given));
const on = (make, name) => async (client, given) => {
  const made = await make(client);
  await made[name](...given);
  return [made.signal.aborted, (await client.leader("own/e"))?.value];
};
const elected = (client) => client.elect("own/e", "first");

/** `given` has the right arguments. `call` is for methods of results, and `seen` reads a result. */
const callsWith = ({ lease, revision }) => [
  { name: "get", given: ["own/a", { revision, signal }], seen: (entry) => entry?.value },
  {
    name: "list",
    given: [{ from: "own/", to: "own/c" }, { revision, limit: 3, keysOnly: true, pageSize: 2 }],
    seen: ({ entries }) => shown(entries),
  },
  { name: "mirror", given: ["own/", { onChange() {}, signal }], seen: (it) => shown(it.entries()) },
  { name: "put", given: ["own/a", "new", { lease, signal }] },
  { name: "delete", given: ["own/a", { signal }] },
  { name: "delete", given: [{ prefix: "own/" }], seen: ({ deleted }) => deleted },
  { name: "delete", given: [{ from: "own/a", to: "own/c" }] },
  {
    name: "txn",
    given: [
      {
        compare: [{ key: "own/a", is: ">", version: 0 }],
        success: [{ put: "own/c", value: "new", lease }, { delete: { from: "own/a", to: "own/b" } }],
        failure: [{ get: "own/a" }],
      },
      { signal },
    ],
    seen: ({ succeeded, results }) => [succeeded, results.length],
  },
  { name: "transact", given: [(tx) => tx.put("own/a", "new"), { guard, attempts: 2, signal }] },
  { name: "tx.get", given: ["own/a", {}], call: inTransaction("get"), seen: (it) => it?.value },
  { name: "tx.put", given: ["own/a", "new", { lease }], call: inTransaction("put") },
  { name: "tx.delete", given: ["own/a", {}], call: inTransaction("delete") },
  {
    name: "compact",
    given: [revision, { signal }],
    seen: () => judge.get("a", { revision: revision - 1 }).then(Boolean, ({ name }) => name),
  },
  {
    name: "watch",
    given: [{ prefix: "own/" }, { previous: true, only: "delete", signal }],
    async seen(watch) {
      await watch.ready;
      await judge.txn({ success: [{ put: "own/a", value: "new" }, { delete: "own/b" }] });
      const { value } = await watch.next();
      return [value.key, value.previous?.value];
    },
  },
  { name: "lease", given: [{ ttl: 60, signal }], seen: ({ ttl }) => ttl },
  { name: "grant", given: [60, { signal }], seen: (id) => typeof id },
  { name: "revoke", given: [lease, { signal }] },
  { name: "lock", given: ["own/l", { ttl: 60, signal }], seen: ({ key }) => key.slice(0, 6) },
  { name: "withLock", given: ["own/l", (it) => it.put("own/a", "new"), { ttl: 60, signal }] },
  {
    name: "elect",
    given: ["own/e", "first", { ttl: 60 }],
    seen: async () => (await judge.leader("own/e"))?.value,
  },
  { name: "leader", given: ["own", { signal }], seen: (entry) => entry?.value },
  { name: "observe", given: ["own", { signal }], seen: async (it) => (await it.next()).value?.value },
  { name: "namespace", given: ["own/"], seen: (it) => it.delete({ prefix: "" }).then(Boolean) },
  { name: "call", given: ["/v3/kv/deleterange", { key: btoa("own/a") }, { signal }] },
  { name: "deleteStore", given: [{ signal }], fails: true },
  { name: "close", given: [] },
  { name: "proclaim", given: ["second", { signal }], call: on(elected, "proclaim"), seen: String },
  ...[
    ["resign", elected],
    ["release", (client) => client.lock("own/e")],
    ["revoke", (client) => client.lease()],
  ].map(([name, make]) => ({ name, given: [{ signal }], call: on(make, name), seen: String })),
];

const isTree = (value) => Array.isArray(value) || value?.constructor === Object;
const kindOf = (value) => Object.prototype.toString.call(value);

/** The paths of all values in `tree`. */
const placesIn = (tree) =>
  Object.entries(tree).flatMap(([name, value]) => [
    [name],
    ...(isTree(value) ? placesIn(value).map((rest) => [name, ...rest]) : []),
  ]);

/** A copy of `tree` in which `change` has edited the parent of one place. */
function changed(tree, [name, ...rest], change) {
  if (!isTree(tree)) return tree;
  const copy = Array.isArray(tree) ? [...tree] : { ...tree };
  if (rest.length === 0) change(copy, name);
  else copy[name] = changed(copy[name], rest, change);
  return copy;
}

/** Each mistake has `make`, and `meant`: the call that it may be taken for. */
function mistakesIn({ name: method, given }) {
  return [...placesIn(given), [given.length]].flatMap((path) => {
    const right = path.reduce((tree, name) => tree[name], given);
    const edit = (change) => (tree) => changed(tree, path, change);
    const omit = edit((parent, name) => Reflect.deleteProperty(parent, name));
    const isOption = Number.isNaN(Number(path.at(-1)));
    const isEssential = path.at(-1) === "guard" || (path.at(-1) === "to" && method !== "list");
    const isWrong = (value) => {
      // A key may stand for a range, and a bigint for a lease or a version.
      if (value === "text" && (right?.prefix || right?.from)) return false;
      if (value === 7n && /^\d+$/.test(String(right))) return false;
      return kindOf(value) !== kindOf(right) || [-1, 0.5, Number.NaN].includes(value);
    };
    const mistakes = WRONG.filter(isWrong).map((value) => ({
      make: edit((parent, name) => Reflect.set(parent, name, value)),
      meant: value === undefined || value === false || (isOption && !value) ? omit : (tree) => tree,
      mustThrow: isEssential,
    }));
    const misspell = edit((parent, name) => Reflect.set(parent, `${name}s`, right));
    const misspelt = { make: (tree) => omit(misspell(tree)), meant: (tree) => tree };
    return isOption ? [...mistakes, misspelt] : mistakes;
  });
}

/** Gives the store its first content again. */
async function fill() {
  const lease = await judge.grant(600);
  await judge.delete({ prefix: "" });
  const put = (key) => ({ put: key, value: "old", lease: key === "own/b" ? lease : undefined });
  const { revision } = await judge.txn({ success: KEYS.map(put) });
  return { lease, revision };
}

let filled = await fill();
const BEFORE = shown((await judge.list("")).entries);
const others = (keys) => keys.filter(([key]) => !key.startsWith("own/"));

async function outcomeOf(index, edit) {
  const { name, given, call, seen } = callsWith(filled)[index];
  const client = store.connect();
  const outcome = { throws: false };
  try {
    const result = await (call ? call(client, edit(given)) : client[name](...edit(given)));
    outcome.seen = await seen?.(result);
  } catch (error) {
    assert.ok(error instanceof Error && !error.outcomeUnknown, error);
    outcome.throws = true;
  }
  await client.close();
  const { entries, revision } = await judge.list("");
  if (revision !== filled.revision || !outcome.throws) filled = await fill();
  return { ...outcome, keys: shown(entries) };
}

const counts = { thrown: 0, asMeant: 0 };
async function check(index, mistakes) {
  const { name, given } = callsWith(filled)[index];
  const all = (part) => (tree) => mistakes.reduce((sum, mistake) => mistake[part](sum), tree);
  const text = `${name}: ${inspect(all("make")(given), { depth: 5 })}`;
  const outcome = await outcomeOf(index, all("make"));
  assert.deepEqual(others(outcome.keys), others(BEFORE), text);
  counts[outcome.throws ? "thrown" : "asMeant"] += 1;
  if (outcome.throws) return assert.deepEqual(outcome.keys, BEFORE, text);
  // A second mistake may remove the place of the first.
  if (mistakes.length > 1) return;
  assert.ok(!mistakes[0].mustThrow, text);
  assert.deepEqual(outcome, await outcomeOf(index, all("meant")), text);
}

const calls = callsWith(filled);
for (const method of Object.getOwnPropertyNames(Client.prototype)) {
  assert.ok(method === "constructor" || calls.some(({ name }) => name === method), method);
}
for (const [index, call] of calls.entries()) {
  assert.equal((await outcomeOf(index, (tree) => tree)).throws, call.fails ?? false, call.name);
  if (call.given.length > 0 && !call.given[0].signal) {
    assert.ok((await outcomeOf(index, () => [])).throws, `${call.name} without arguments`);
  }
  for (const mistake of mistakesIn(call)) await check(index, [mistake]);
}
for (let pairs = 0; pairs < PAIRS; pairs++) {
  const index = pick([...calls.keys()]);
  const mistakes = mistakesIn(calls[index]);
  await check(index, [pick(mistakes), pick(mistakes)]);
}
console.log(counts);
