// The view "Clients": who reads and writes which prefixes, and who holds watches and leases.
import { inOneLine, toText, typed } from "../values/bytes.js";
import { caller, clock, number, size } from "./figures.js";
import { changed, choices, follow, missing, period, place } from "./live.js";
import { address, box, count, faint, input, keyName, make, row } from "./parts.js";

/** @typedef {import("./parts.js").Content} Content */
/** @typedef {Gathered<RecordedClients>} All */

const PERIODS = { "1 min": 60, "15 min": 900, "1 hour": 3_600, "1 day": 86_400 };
const GROUPS = {
  each: "",
  "by user": "user",
  "by certificate": "certificate",
  "by address": "address",
};
const PAUSE_MS = 2_000;
const COLUMNS = {
  writes: "Writes",
  written_bytes: "Written",
  reads: "Reads",
  read_bytes: "Read",
  others: "Other",
  failed: "Failed",
};

function request() {
  const { prefix = "", group = "", lease = "", ...names } = place();
  const name = (part) => toText(names[part] ?? "") ?? "";
  const who = { user: name("user"), certificate: name("certificate"), address: name("address") };
  return { ...period(60), prefix: btoa(prefix), who, group, lease: lease.trim().toLowerCase() };
}

/** @type {(who: Who) => HTMLElement} */
function callerLink(who) {
  const names = Object.entries(who).filter(([, name]) => name);
  const parts = names.map(([part, name]) => [part, typed(name.replaceAll("\\", "\\\\"))]);
  return make("a", { href: changed(Object.fromEntries(parts)) }, caller(who));
}

/** @type {(text: string | 0, className?: string) => Content} */
const small = (text, className = "") => Boolean(text) && make("small", { className }, `${text}`);

/** @type {(heads: (HTMLElement | string)[], rows: Content[][][]) => HTMLElement} */
function table(heads, rows) {
  if (rows.length === 0) return faint("None.");
  const columns = heads.map((head) => make("th", { scope: "col" }, head));
  const cell = (content, column) => {
    const element = column ? make("td", {}, ...content) : make("th", { scope: "row" }, ...content);
    element.dataset.label = columns[column].textContent;
    return element;
  };
  const body = make("tbody", {}, ...rows.map((cells) => make("tr", {}, ...cells.map(cell))));
  return make("table", { className: "rows" }, make("thead", {}, make("tr", {}, ...columns)), body);
}

/**
 * Adds up the members' rows with the same key, and sorts them by the chosen column.
 * @type {<K>(title: string, rows: [K, Counts][], columns: string[],
 *   name: (key: K, counts: Counts) => Content[]) => HTMLElement}
 */
function ranking(title, rows, columns, name) {
  const sums = new Map();
  for (const [key, counts] of rows) {
    const [, sum] = sums.get(JSON.stringify(key)) ?? [key, {}];
    for (const field in counts) sum[field] = (sum[field] ?? 0) + counts[field];
    sums.set(JSON.stringify(key), [key, { ...sum, port: counts.port }]);
  }
  const sort = columns.find((column) => column === place().sort) ?? "writes";
  const heads = columns.map((it) =>
    make("a", { href: changed({ sort: it }), ariaCurrent: `${it === sort}` }, COLUMNS[it]),
  );
  const cell = (counts, column) => [
    (column.endsWith("bytes") ? size : number)(counts[column]),
    column === "writes" && small(counts.deleted_keys && `${count(counts.deleted_keys)} deleted`),
    column === "reads" && small(counts.lists && count(counts.lists, "large list"), "is-bad"),
  ];
  const order = ([, a], [, b]) => b[sort] - a[sort] || b.read_bytes - a.read_bytes;
  const cells = ([key, counts]) => [name(key, counts), ...columns.map((it) => cell(counts, it))];
  return table([title, ...heads], [...sums.values()].sort(order).map(cells));
}

/** @type {(answers: RecordedClients[], group: string) => HTMLElement} */
function callers(answers, group) {
  const rest = group && group !== "address" ? `(no ${group}, and others)` : "(others)";
  const name = (who, { port }) =>
    caller(who) ? [callerLink(who), !group && small(port && `last from port ${port}`)] : [rest];
  const rows = ranking(
    "Caller",
    answers.flatMap((it) => it.callers),
    Object.keys(COLUMNS),
    name,
  );
  return box("Callers", "callers", choices("Grouping", "group", group, GROUPS), rows);
}

/** @type {(answers: RecordedClients[], parent: Bytes) => HTMLElement} */
function prefixes(answers, parent) {
  const link = (prefix, label) => make("a", { href: changed({ prefix }) }, label);
  const steps = [...parent.matchAll(/.[^/]*\/?/gs)].map(({ 0: part, index }) =>
    link(parent.slice(0, index) + part, keyName(part)),
  );
  const own = parent ? "(this prefix itself)" : "(all keys, or no prefix)";
  const name = (key) => [atob(key) === parent ? own : link(atob(key), keyName(atob(key)))];
  const columns = Object.keys(COLUMNS).filter((column) => column !== "others");
  const path = make("div", { className: "folders" }, link("", "All"), ...steps);
  const keys = make("a", { href: address("keys", { prefix: parent }) }, "Show the keys");
  const rows = ranking(
    "Prefix",
    answers.flatMap((it) => it.prefixes),
    columns,
    name,
  );
  return box("Prefixes", "prefixes", row(path, keys), rows);
}

/** @type {(held: Held & { name: string }) => Content[]} */
const holder = ({ who, port, name }) => [
  callerLink(who),
  small(`${port ? `port ${port}, ` : ""}through ${name}`),
];

/** @type {(all: All, flag: keyof RecordedClients) => Content} */
const more = ({ members }, flag) =>
  members.some(({ answer }) => answer?.[flag]) &&
  faint("This list is not complete. Choose a caller or a prefix to see others.");

/** @type {(all: All) => HTMLElement} */
function watches(all) {
  const rows = all.members
    .flatMap(({ name, answer }) => answer?.watches.map((it) => ({ ...it, name })) ?? [])
    .sort((a, b) => b.behind_seconds - a.behind_seconds || b.sent_bytes - a.sent_bytes)
    .map(({ behind_seconds: behind, ...it }) => [
      it.key ? [keyName(atob(it.key)), it.is_range && "…"] : ["(all keys)"],
      holder(it),
      [size(it.sent_bytes), small(behind && `behind for ${number(behind)} s`, "is-bad")],
    ]);
  const list = table(["Keys", "Holder", "Sent on its stream"], rows);
  return box("Watches now", "watches", list, more(all, "has_more_watches"));
}

/** @type {(all: All) => HTMLElement} */
function leases(all) {
  const held = all.members
    .flatMap(({ name, answer }) => answer?.leases.map((it) => ({ ...it, name })) ?? [])
    .sort((a, b) => a.id.localeCompare(b.id) || a.at_ms - b.at_ms);
  // A client that has moved to another member is known to both.
  const rows = [...new Map(held.map((it) => [it.id, it])).values()].map((it) => [
    [keyName(it.id), small(it.key && inOneLine(atob(it.key)))],
    holder(it),
    [clock(it.at_ms)],
  ]);
  const list = table(["Lease, and a key of it", "Holder", "Renewed"], rows);
  const find = row(search("lease", "Lease ID"));
  return box("Leases now", "holders", find, list, more(all, "has_more_leases"));
}

/** @type {(part: string, label: string) => HTMLElement} */
function search(part, label) {
  const oninput = ({ target }) => location.replace(changed({ [part]: typed(target.value) }));
  const value = inOneLine(place()[part] ?? "");
  return input({ type: "search", ariaLabel: label, placeholder: label, value, oninput });
}

/** @type {(all: All, asked: ReturnType<typeof request>) => HTMLElement} */
function draw(all, { seconds, until_ms, who, group, prefix }) {
  const answers = all.members.flatMap(({ answer }) => answer ?? []);
  if (answers.length === 0) return box("Clients", "counted", missing(all));
  const from = clock(Math.min(...answers.map((it) => it.from_ms)));
  const until = clock(Math.max(...answers.map((it) => it.until_ms)));
  const everyone = changed({ user: "", certificate: "", address: "" });
  const head = make(
    "section",
    { className: "box is-wide", ariaLabel: "What is counted", test: "counted" },
    row(
      choices("Period", "seconds", seconds, PERIODS),
      search("prefix", "Prefix"),
      Boolean(until_ms) && make("a", { href: changed({ until: "" }) }, "Now"),
      caller(who) && make("b", {}, `Only ${caller(who)}`),
      caller(who) && make("a", { href: everyone }, "All callers"),
    ),
    faint(
      `Requests from ${from} to ${until}. A member's counts begin again when it restarts.`,
      all.is_restricted && " You see only your own requests; the role root sees all.",
      answers.some((it) => it.is_estimate) &&
        make("b", {}, " Estimated: small rows were combined, so the others may be too low."),
    ),
    missing(all),
  );
  const boxes = [callers(answers, group), prefixes(answers, atob(prefix))];
  return make("div", { className: "activity" }, head, ...boxes, watches(all), leases(all));
}

/** @param {Host} host */
export default function show(host) {
  follow(host, "clients", PAUSE_MS, request, draw);
}
