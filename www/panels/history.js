// The view of a past moment: the changes around it, the keys as they were, and their undo.
//
// The address has the choice: `prefix` or `key`, `time` in seconds since 1970 or `revision`, and
// `show`, so other parts of the console can link to a moment.
import { inOneLine, typed } from "../values/bytes.js";
import showDeletions from "./deletions.js";
import { exportKeys } from "./export.js";
import { listFound } from "./keys.js";
import {
  address,
  box,
  button,
  faint,
  field,
  fill,
  form,
  input,
  keyName,
  latest,
  localTime,
  make,
  opens,
  row,
  stack,
} from "./parts.js";
import { showChanges } from "./past.js";
import { showUndo } from "./undo.js";
import showValue from "./value.js";

const COMPACTED =
  "That moment is compacted. If the cluster has a backup, run: coracle ctl undo --prefix PREFIX " +
  "--time=TIME --from-backup=FOLDER";
const SHOWS = { "": "Changes", keys: "Keys as they were", undo: "Bring back…" };

/** @type {() => Record<string, Bytes>} */
function chosen() {
  const byte = (_, digits) => String.fromCharCode(Number.parseInt(digits, 16));
  const parts = location.hash.matchAll(/&(\w+)=([^&]*)/g);
  return Object.fromEntries(Array.from(parts, (it) => [it[1], it[2].replace(/%(\w\w)/g, byte)]));
}

/** @type {(host: Host, input: { canWrite: boolean }) => void} */
export default function show(host, { canWrite }) {
  const [content, deletions] = [stack(), stack()];
  const run = latest({ ...host, element: content });
  const prefix = input({ className: "bytes", test: "past-prefix", placeholder: "all keys" });
  const time = input({ type: "datetime-local", step: "1", test: "past-time" });
  const revision = input({ type: "number", min: "1", test: "past-revision" });
  time.oninput = () => Object.assign(revision, { value: "" });
  revision.oninput = () => Object.assign(time, { value: "" });
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const fields = [
    field("Prefix", prefix),
    field(`Time (${zone})`, time),
    field("or revision", revision),
  ];
  const choose = form("Show", "choose-moment", fields, () => {
    const [{ key, show }, name] = [chosen(), typed(prefix.value)];
    const moment = { time: Date.parse(time.value) / 1000, revision: revision.value, show };
    const hash = address("history", { [name === key ? "key" : "prefix"]: name, ...moment });
    if (hash === location.hash) draw();
    else location.hash = hash;
  });
  const draw = () =>
    run(async (host) => {
      const place = chosen();
      const hadFocus = [content, deletions].some((it) => it.contains(document.activeElement));
      prefix.value = inOneLine(place.key ?? place.prefix ?? "");
      time.value = Number(place.time) ? localTime(Number(place.time)).replace(" ", "T") : "";
      revision.value = place.revision ?? "";
      fill(deletions);
      fill(content, faint("Loading…"));
      if (hadFocus) main.querySelector("h2").focus();
      const within = { prefix: btoa(place.key ?? place.prefix ?? "") };
      if (!place.show) showDeletions({ ...host, element: deletions }, within);
      await showMoment(host, place, canWrite);
    });
  const main = box("History", "past", choose, content);
  fill(host.element, make("div", { className: "history" }, main, deletions));
  addEventListener("hashchange", draw, { signal: host.signal });
  draw();
}

/** @type {(host: Host, place: Record<string, Bytes>, canWrite: boolean) => Promise<void>} */
async function showMoment(host, place, canWrite) {
  const prefix = btoa(place.key ?? place.prefix ?? "");
  const asked = { revision: Number(place.revision), time: Number(place.time) };
  const found = await host.call("past", { prefix, ...asked }).catch(async (error) => {
    const isPast = asked.time * 1000 < Date.now();
    if (!isPast || host.signal.aborted) throw error;
    const reason = /compacted/.test(error.message) ? COMPACTED : error.message;
    const element = stack();
    const note = faint("These are the oldest changes that the cluster keeps.");
    fill(host.element, make("p", { className: "warning" }, reason), note, element);
    await showChanges({ ...host, element }, prefix, 1);
  });
  if (!found) return;
  const { revision, time, compact_revision } = found;
  const tabs = Object.entries(SHOWS).map(([show, label]) => {
    const ariaCurrent = show === (place.show ?? "") ? "true" : null;
    return make("a", { href: address("history", { ...place, show }), ariaCurrent }, label);
  });
  const element = stack();
  const inner = { ...host, element };
  const moment = `revision ${revision}${time ? ` of ${localTime(time)}` : ""}`;
  const isChosen = Boolean(asked.revision || asked.time);
  fill(host.element, make("div", { className: "actions shows" }, ...tabs), element);
  if (asked.revision > revision && !asked.time) {
    const text = `This member has no revision ${asked.revision} yet. Its newest is ${revision}.`;
    element.before(make("p", { className: "warning" }, text));
    if (place.show) return;
  }
  if (revision < compact_revision) {
    element.before(make("p", { className: "warning" }, COMPACTED));
    if (place.show) return;
  }
  if (place.show === "keys") return showKeys(inner, prefix, revision, moment);
  if (place.show !== "undo") {
    const label = asked.time ? localTime(asked.time) : moment;
    return showChanges(inner, prefix, revision, isChosen && label);
  }
  if (!isChosen) return fill(element, faint("Choose the time or the revision to go back to."));
  const what = place.key ? "the key " : prefix ? "the prefix " : "all keys";
  element.before(make("p", {}, `Bring ${what}`, keyName(atob(prefix)), ` back to ${moment}.`));
  return showUndo(inner, { prefix, is_key: Boolean(place.key), revision }, canWrite);
}

/** @type {(host: Host, prefix: string, revision: number, moment: string) => Promise<void>} */
function showKeys(host, prefix, revision, moment) {
  const [work, list] = [stack(), stack()];
  const save = () => exportKeys({ ...host, element: work }, prefix, revision);
  fill(host.element, row(`The keys at ${moment}.`, button("Export", "export", save)), work, list);
  const item = (key) =>
    opens([keyName(atob(key))], async (element) => {
      await showValue({ ...host, element }, await host.call("key", { key, revision }));
      const href = address("history", { key: atob(key), revision, show: "undo" });
      element.append(row(make("a", { href }, "Bring back this value…")));
    });
  return listFound({ ...host, element: list }, { prefix, revision }, item);
}
