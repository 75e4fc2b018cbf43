// Finds the parts of a value that stay hidden until the user asks for them.
//
// server/src/console/preview.rs keeps the same parts out of lists.
import { plain } from "./bytes.js";
import { child } from "./tree.js";

const WORDS = "pass(word|wd|phrase)|secret|token|(private|api|access|secret)[-_]?key|key[-_]?data";
const NAME = new RegExp(`(${WORDS})$`, "i");
/** Such a name with a value, a private key, a password in a URL, and a manifest of a Secret. */
const IN_TEXT = new RegExp(
  [
    `(${WORDS})[\\\\"' ]{0,8}[:=] {0,8}(?!true|false|null)[^\\s{]`,
    "PRIVATE KEY-----",
    "://[^\\s:/@]{0,99}:[^\\s/@]{1,199}@",
    `kind[\\\\"' :]{1,9}Secret\\b`,
  ].join("|"),
  "i",
);
/** The fields of a Secret that are shown, except for its annotations. */
const PUBLIC = ["apiVersion", "kind", "metadata", "type", "immutable"];

/** @type {(text: string) => boolean} */
export const mentionsSecret = (text) => IN_TEXT.test(text);

/** @type {(tree: Tree) => boolean} */
const isManifest = (tree) => child(tree, "kind")?.text === "Secret";

/**
 * Sets `isSecret` in the tree. Returns whether the value has secrets.
 * @type {(key: Bytes, decoded: Decoded) => boolean}
 */
export function markSecrets(key, { bytes, tree, remarks = [] }) {
  const isByKey = /(^|\/)secrets(\/|$)/i.test(key) || NAME.test(key);
  if (!tree) return isByKey || mentionsSecret(bytes) || /^k8s\0.{0,16}Secret/s.test(bytes);
  let isFound = remarks.some(mentionsSecret);
  /** @type {(tree: Tree, isAll: boolean) => void} */
  const mark = (tree, isAll) => {
    if (!tree.children) {
      const isNamed = NAME.test(tree.name ?? "") && tree.kind !== "word";
      tree.isSecret ||= tree.text !== "" && (isAll || isNamed || mentionsSecret(tree.text));
      isFound ||= tree.isSecret;
      return;
    }
    // A reference to a Secret has its kind too, and its name beside it.
    const isSecret = isManifest(tree) && !child(tree, "name");
    const isVariable = NAME.test(child(tree, "name")?.text ?? "");
    for (const it of tree.children) {
      const isContent = isSecret ? !PUBLIC.includes(it.name) : isVariable && it.name === "value";
      mark(it, isAll || isContent);
    }
    if (!isSecret) return;
    const annotations = child(child(tree, "metadata"), "annotations");
    if (annotations && !isAll) mark(annotations, true);
    for (const it of child(tree, "data")?.children ?? []) it.comment = fromBase64(it.text ?? "");
  };
  mark(tree, isByKey && !(isManifest(tree) && child(tree, "metadata")));
  return isFound;
}

/** @type {(base64: string) => string | undefined} */
function fromBase64(base64) {
  const isValid = base64.length % 4 === 0 && /^[A-Za-z\d+/]+={0,2}$/.test(base64);
  const text = isValid ? plain(atob(base64)) : undefined;
  return text && `decoded: ${JSON.stringify(text)}`;
}
