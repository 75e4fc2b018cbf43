// The tools above the list of keys: search in names, export and import.
import { typed } from "../values/bytes.js";
import {
  address,
  button,
  count,
  fill,
  input,
  keyName,
  latest,
  make,
  row,
  stack,
  status,
} from "./parts.js";

/** @type {(host: Host, input: { prefix: string, canWrite: boolean }) => void} */
export default function show(host, { prefix, canWrite }) {
  const [results, work] = [stack(), stack()];
  const [search, transfer] = [results, work].map((element) => latest({ ...host, element }));
  const link = (key) => {
    const href = address("keys", { prefix: atob(prefix), key: atob(key) });
    return make("a", { href }, keyName(atob(key)));
  };
  const oninput = () => {
    const text = btoa(typed(words.value));
    results.classList.toggle("is-searching", text !== "");
    search((host) => (text ? listFound(host, { prefix, text }, link) : fill(results)));
  };
  const ariaLabel = prefix ? "Search in names with this prefix" : "Search in names of keys";
  const words = input({
    type: "search",
    test: "search",
    ariaLabel,
    placeholder: "Search names",
    oninput,
  });
  const file = input({ type: "file", hidden: true, test: "import-file" });
  file.onchange = () => {
    const [chosen] = file.files;
    file.value = "";
    transfer(async (host) => (await import("./import.js")).importFile(host, chosen));
  };
  const save = () =>
    transfer(async (host) => (await import("./export.js")).exportKeys(host, prefix));
  const load = canWrite ? [button("Import", "import", () => file.click()), file] : [];
  fill(host.element, row(words, button("Export prefix", "export", save), ...load), work, results);
}

/**
 * Lists a page of a search. `starts` has the beginnings of the pages after the first, up to it.
 * @type {(host: Host, search: object, item: (key: string) => Node, starts?: string[])
 *   => Promise<void>}
 */
export async function listFound(host, search, item, starts = []) {
  const kvs = [];
  let next = starts.at(-1);
  do {
    const page = await host.call("search", { ...search, from: next });
    kvs.push(...page.kvs);
    next = page.next;
  } while (next && kvs.length < 100);
  const turn = (label, test, starts) =>
    button(label, test, async () => {
      await listFound(host, search, item, starts);
      host.element.querySelector("ul").focus();
    });
  const items = kvs.map(({ key }) => make("li", {}, item(key)));
  const where = next || starts.length > 0 ? `on page ${starts.length + 1}` : "found";
  fill(
    host.element,
    status(`${count(kvs.length)} ${where}.`),
    make("ul", { className: "found", test: "found", tabIndex: -1 }, ...items),
    row(
      starts.length > 0 && turn("Previous page", "previous-found", starts.slice(0, -1)),
      next && turn("Next page", "next-found", [...starts, next]),
    ),
  );
}
