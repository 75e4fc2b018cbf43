// Lists keys that were deleted together, with links to their state before.
import { address, box, count, fill, keyName, localTime, make, row } from "./parts.js";

const RETRY_MS = 3_000;

/** @type {(host: Host, input: { prefix: string }) => Promise<void>} */
export default async function showDeletions({ element, call, signal }, { prefix }) {
  let shown;
  while (!signal.aborted) {
    // The page's banner says when the server does not answer.
    const found = !document.hidden && (await call("deletions", { prefix }).catch(() => false));
    if (found && JSON.stringify(found.changes) !== shown) {
      shown = JSON.stringify(found.changes);
      const list = make("ul", { className: "deletions" }, ...found.changes.map(item));
      fill(element, found.changes.length > 0 && box("Deleted keys", "deletions", list));
    }
    await new Promise((resolve) => setTimeout(resolve, found.refresh_after_ms ?? RETRY_MS));
  }
}

/** @type {(change: PastChange) => HTMLElement} */
function item({ revision, last_revision, time, deletions, prefix }) {
  const link = (label, show) => {
    const href = address("history", { prefix: atob(prefix), revision: revision - 1, show });
    return make("a", { href }, label);
  };
  const revisions =
    revision === last_revision ? `revision ${revision}` : `revisions ${revision}–${last_revision}`;
  const which = prefix ? [" with the prefix ", keyName(atob(prefix))] : [];
  const when = make("small", {}, time ? `${localTime(time)}, ${revisions}` : revisions);
  const what = make("span", {}, count(deletions), ...which, " were deleted", when);
  // Without a shared prefix, the earlier keys are the whole store, and an undo would take back
  // every later change in it. The list of changes names the deleted keys.
  const links = ["", "/"].includes(atob(prefix))
    ? [link("Show them", "")]
    : [link("Show them", "keys"), link("Bring back…", "undo")];
  return make("li", {}, row(what, row(...links)));
}
