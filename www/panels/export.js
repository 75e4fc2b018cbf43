// Saves the keys of a prefix at one revision, in the form of `etcdctl get --prefix -w json`.
import { count, download, faint, fill, status } from "./parts.js";

/** The size of the largest file. The browser holds it in memory. */
export const FILE_BYTES = 256 << 20;
export const TOO_LARGE = "The limit of a file is 256 MiB. Use longer prefixes, or a snapshot.";

/** @type {(host: Host, prefix: string, revision?: number) => Promise<void>} */
export async function exportKeys({ element, call }, prefix, revision = 0) {
  const [parts, progress] = [[], status("Reading the keys…")];
  fill(element, progress);
  let [page, keys, bytes] = [{ revision, kvs: [], next: undefined }, 0, 0];
  do {
    page = await call("export", { prefix, revision: page.revision, from: page.next });
    const line = ({ key, value, lease }) =>
      `${keys++ ? "," : ""}\n${JSON.stringify({ key, value, leased: lease ? true : undefined })}`;
    parts.push(new Blob([page.kvs.map(line).join("")]));
    bytes += parts.at(-1).size;
    if (bytes > FILE_BYTES) throw new Error(TOO_LARGE);
    progress.textContent = `Read ${count(keys)}…`;
  } while (page.next);
  const words = atob(prefix).slice(0, 80).match(/\w+/g) ?? ["keys"];
  const head = `{"header":{"revision":${page.revision}},"count":${keys},"kvs":[`;
  download(`${words.join("-")}-${page.revision}.json`, [head, ...parts, "\n]}\n"]);
  progress.textContent = `Exported ${count(keys)} as of revision ${page.revision}.`;
  element.append(faint("The file contains all their values, including secrets."));
}
