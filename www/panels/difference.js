// Shows how a key differs between two revisions.
import { escaped, plain } from "../values/bytes.js";
import { compare } from "../values/compare.js";
import { decode, likeKubectl } from "../values/decode.js";
import { print } from "../values/print.js";
import { lines } from "../values/tree.js";
import { listing, switched } from "./listing.js";
import { address, faint, fill, make, row, stack } from "./parts.js";

/**
 * Each side is a revision, and the revision at which its value can be read.
 * @type {(host: Host, input: { key: string, sides: number[][] }) => Promise<void>}
 */
export default async function show(host, { key, sides }) {
  const content = await betweenRevisions(
    host,
    key,
    sides.map((side) => side[1]),
  );
  host.signal.throwIfAborted();
  const title = make("h3", {}, `From revision ${sides[0][0]} to revision ${sides[1][0]}`);
  const href = address("history", { key: atob(key), revision: sides[0][1], show: "undo" });
  const undo = row(make("a", { href }, `Bring back revision ${sides[0][0]}…`));
  fill(host.element, make("div", { className: "stack", test: "difference" }, title, content), undo);
}

/** @type {(host: Host, key: string, revisions: number[]) => Promise<HTMLElement>} */
export async function betweenRevisions({ call }, key, revisions) {
  const found = await Promise.all(revisions.map((revision) => call("key", { key, revision })));
  return betweenValues(
    key,
    found.map((kv) => kv?.value),
  );
}

/**
 * Takes base64. A key that does not exist has no value.
 * @type {(key: string, values: (string | undefined)[]) => Promise<HTMLElement>}
 */
export async function betweenValues(key, values) {
  if (values[0] === values[1]) return faint("Both revisions have the same value.");
  if (!values.some(Boolean)) return faint("The value is empty.");
  const sides = await Promise.all(values.map((it) => it && decode(atob(key), atob(it))));
  const present = sides.filter(Boolean);
  const [content, switches] = switched(present, ({ reveals, isRaw, hasManaged }) => {
    /** @type {(tree: (side: Decoded) => Tree) => Tree[]} */
    const changes = (tree) => {
      const [old, now] = sides.map((side) => (side ? tree(side) : undefined));
      return compare(old, now, reveals);
    };
    const hides = !reveals && present.some((it) => it.hasSecrets);
    if (!isRaw && present.every((it) => it.tree)) {
      let found = changes((it) => likeKubectl(it, hasManaged));
      if (found.length === 0) found = changes((it) => it.tree);
      const [before, after] = sides.map((it) => it?.remarks?.join("\n") ?? "");
      const other = before === after ? "Layout, order or quotes" : "Comments, tags or anchors";
      const note = faint(`${other} differ. "As stored" shows how.`);
      if (found.length === 0) return note;
      return stack(drawn(found, present.at(-1).syntax, reveals), before !== after && note);
    }
    if (!isRaw && present.some((it) => it.isEncrypted)) return faint("The value is encrypted.");
    if (hides) return faint("The difference is hidden: it may contain secrets.");
    const asText = present.every((it) => plain(it.bytes) !== undefined) ? plain : escaped;
    return drawn(
      changes((it) => lines(asText(it.bytes))),
      "yaml",
      reveals,
    );
  });
  return stack(content, switches);
}

/** @type {(trees: Tree[], syntax: string, reveals: boolean) => HTMLElement} */
function drawn(trees, syntax, reveals) {
  function* all() {
    for (const tree of trees) yield* print(tree, syntax, reveals);
  }
  const properties = { className: "key-value difference", role: "group", ariaLabel: "Difference" };
  return listing(make("div", { ...properties, tabIndex: 0 }), all());
}
