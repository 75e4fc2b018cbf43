// Lists the revisions around a moment. Each opens to the differences of its keys.
import { betweenRevisions } from "./difference.js";
import {
  address,
  button,
  count,
  faint,
  fill,
  keyName,
  localTime,
  make,
  opens,
  row,
} from "./parts.js";

/** The revisions on a page, and how many of the first page are after the moment. */
const PAGE = 30;
const AFTER = 10;

/**
 * `label` marks the moment in the list.
 * @type {(host: Host, prefix: string, moment: number, label?: string) => Promise<void>}
 */
export function showChanges(host, prefix, moment, label) {
  const page = async (revision, later) => {
    const earlier = PAGE - later;
    // One more on each side tells whether there are further pages.
    const request = { prefix, revision, earlier: earlier + 1, later: later + 1 };
    const { changes, compact_revision } = await host.call("past", request);
    const after = changes.filter((it) => it.revision > revision).length;
    const hasEarlier = changes.length - after > earlier;
    const shown = changes.slice(Number(after > later), after + earlier);
    const items = shown.map((it) => make("li", {}, entry(host, it)));
    if (label && revision === moment) {
      items.splice(
        Math.min(after, later),
        0,
        make("li", { className: "chosen" }, `Chosen: ${label}`),
      );
    }
    const turn = (text, test, revision, later) =>
      button(text, test, async () => {
        await page(revision, later);
        host.element.querySelector("summary")?.focus();
      });
    fill(
      host.element,
      after > later && row(turn("Later changes", "later", shown[0]?.revision ?? revision, PAGE)),
      shown.length === 0 && faint("The history has no change of such keys that you may read."),
      make("ul", { className: "past", test: "past-changes" }, ...items),
      hasEarlier && row(turn("Earlier changes", "earlier", changes.at(-1).revision, 0)),
      !hasEarlier &&
        compact_revision > 0 &&
        faint(`Changes up to revision ${compact_revision} are compacted.`),
    );
  };
  return page(moment, AFTER);
}

/** @type {(host: Host, change: PastChange) => HTMLElement} */
function entry(host, { revision, time, puts, deletions, prefix, keys }) {
  const only = puts + deletions === 1 && keys[0];
  const amount = (verb, number) => number > 0 && (only ? verb : `${verb} ${count(number)}`);
  const what = [amount("put", puts), amount("deleted", deletions)].filter(Boolean).join(" and ");
  const when = `${time ? localTime(time) : "time unknown"} · revision ${revision} `;
  const summary = [
    make("span", { className: "faint" }, when),
    make("span", { className: deletions > 0 ? "is-deletion" : "" }, what),
    only || !prefix ? " " : " with the prefix ",
    keyName(atob(prefix)),
  ];
  const link = (label, show, keys) =>
    make("a", { href: address("history", { ...keys, revision: revision - 1, show }) }, label);
  const difference = (key) => async (element) => {
    const links = row(
      make("a", { href: address("keys", { key: atob(key) }) }, "Open the key"),
      link("Bring back its state before…", "undo", { key: atob(key) }),
    );
    fill(element, await betweenRevisions(host, key, [revision - 1, revision]), links);
  };
  const [all, more] = [{ prefix: atob(prefix) }, puts + deletions - keys.length];
  const several = (element) =>
    fill(
      element,
      row(
        link("Show the keys before", "keys", all),
        link("Bring back the state before…", "undo", all),
      ),
      make("div", {}, ...keys.map((key) => opens([keyName(atob(key))], difference(key)))),
      more > 0 && faint(`and ${count(more, "more key")}`),
    );
  return opens(summary, only ? difference(only) : several);
}
