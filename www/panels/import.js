// Reads an exported file, and compares it with the store before anything is written.
import { betweenValues } from "./difference.js";
import { FILE_BYTES, TOO_LARGE } from "./export.js";
import { count, faint, fill, status } from "./parts.js";
import { batches, showPlan } from "./plan.js";

/** @type {(text: string) => { key: string, value: string, isLeased: boolean }[]} */
function entries(text) {
  const { header, kvs = header ? [] : undefined } = JSON.parse(text) ?? {};
  if (!Array.isArray(kvs)) throw new Error('it has no list "kvs"');
  const seen = new Set();
  return kvs.map((entry, place) => {
    const { key, value = "", lease, leased } = entry ?? {};
    const wrong = (reason) => new Error(`entry ${place + 1} ${reason}`);
    if (!key || ![key, value].every(isBase64)) throw wrong("needs a key and a value in base64");
    if (seen.has(key)) throw wrong("repeats a key");
    seen.add(key);
    return { key, value, isLeased: Boolean(Number(lease) || leased) };
  });
}

/** @type {(text: string) => boolean} */
function isBase64(text) {
  try {
    return btoa(atob(text)) === text;
  } catch {
    return false;
  }
}

/** @type {(host: Host, file: File) => Promise<void>} */
export async function importFile(host, file) {
  if (file.size > FILE_BYTES) throw new Error(TOO_LARGE);
  const all = await file
    .text()
    .then(entries)
    .catch(({ message }) => {
      throw new Error(`${file.name} is not an export: ${message}. Nothing was written.`);
    });
  const [edits, progress] = [[], status(`Comparing ${count(all.length)} with the store…`)];
  fill(host.element, progress);
  for (const batch of batches(all)) {
    const found = await host.call("compare", { pairs: batch.map((it) => [it.key, it.value]) });
    for (const [at, { mod_revision, is_equal }] of found.entries()) {
      if (!is_equal) edits.push({ ...batch[at], mod_revision });
    }
  }
  const leased = edits.filter((it) => it.isLeased && !it.mod_revision).length;
  /** @type {(edit: { value: string, mod_revision: unknown }) => string} */
  const action = (it) => (it.mod_revision ? (it.value ? "change" : "empty") : "create");
  // etcdctl omits an empty value, so such a file may also be a complete export.
  const hasOnlyKeys = edits.length > 0 && all.every((it) => !it.value);
  showPlan(host, {
    verb: "Import",
    steps: edits.map((it) => ({ ...it, action: action(it) })),
    notes: [
      faint(`${file.name} has ${count(all.length)}. Already equal: ${all.length - edits.length}.`),
      hasOnlyKeys && faint("The file has no values. Was it made with --keys-only?"),
      leased > 0 && faint(`${count(leased)} had a lease, and will be created without one.`),
    ],
    difference: async ({ key, value }) =>
      betweenValues(key, [(await host.call("key", { key }))?.value, value]),
    write: (edits) => host.call("edits", { edits }),
  });
}
