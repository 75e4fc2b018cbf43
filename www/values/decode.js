// Recognises the format of a value, and loads the decoder that it needs.
import { plain, toText } from "./bytes.js";
import { json } from "./json.js";
import { fields, numbered } from "./protobuf.js";
import { markSecrets } from "./secrets.js";
import { attempt, child, string } from "./tree.js";

const NOT_LOADED = "Not formatted: the decoder did not load. Reload the page.";
const YAML = /^(\{ ?\w+: | {0,99}(- |[^\s#][^\n:]{0,200}:(\s|$)))/m;

/**
 * Accepts any bytes. What no decoder accepts is text or binary data, and has no tree.
 * @type {(key: Bytes, bytes: Bytes) => Promise<Decoded>}
 */
export async function decode(key, bytes) {
  if (bytes.startsWith("k8s:enc:")) {
    const [, provider, name] = /^k8s:enc:(\w{1,20}:v\d):([!-9;-~]{1,99}):/.exec(bytes) ?? [];
    const format = `Encrypted by Kubernetes${provider ? ` with ${provider}, "${name}"` : ""}`;
    return { bytes, format, isEncrypted: true };
  }
  const text = plain(bytes.replace(/^\xef\xbb\xbf/, "").replaceAll("\r\n", "\n"));
  const found = await structure(bytes, text).catch(() => ({ format: NOT_LOADED }));
  const asText = /^\s*[[{]\s*["{]/.test(bytes) ? "Text that is not valid JSON" : "Text";
  /** @type {Decoded} */
  const decoded = { bytes, format: text === undefined ? "Binary data" : asText, ...found };
  return { syntax: "yaml", ...decoded, hasSecrets: markSecrets(key, decoded) };
}

/** @type {(bytes: Bytes, text?: string) => Promise<Partial<Decoded> | undefined>} */
async function structure(bytes, text) {
  if (bytes.startsWith("k8s\0")) {
    const { kubernetes } = await import("./kubernetes.js");
    return attempt(() => kubernetes(bytes.slice(4)));
  }
  if (/^\s*(\[|\{\s*["}])/.test(text ?? bytes)) {
    const found = attempt(() => ({
      format: "JSON",
      syntax: "json",
      tree: json(text ?? toText(bytes)),
    }));
    if (found || text) return found;
  }
  if (text === undefined) {
    const format = "Probably protobuf, shown with field numbers";
    return attempt(() => ({ format, tree: numbered(fields(bytes)) }));
  }
  if (!YAML.test(text)) return undefined;
  const { yaml } = await import("./yaml.js");
  return attempt(() => yaml(text));
}

/** @type {(decoded: Decoded) => Tree | undefined} */
export const managedFields = ({ tree, source }) =>
  source ? undefined : child(child(tree, "metadata"), "managedFields");

/**
 * The tree as kubectl shows it, if it is an object that Kubernetes has stored: with the key's
 * revision as its `resourceVersion`, and with `managedFields` only on request.
 * @type {(decoded: Decoded, hasManaged: boolean, revision?: bigint) => Tree}
 */
export function likeKubectl(decoded, hasManaged, revision) {
  const [{ tree }, managed] = [decoded, managedFields(decoded)];
  const metadata = child(tree, "metadata");
  if (!child(tree, "apiVersion") || !metadata?.children) return tree;
  const children = metadata.children.filter((it) => hasManaged || it !== managed);
  const after = children.indexOf(child(metadata, "uid")) + 1;
  if (revision && after && !child(metadata, "resourceVersion")) {
    children.splice(after, 0, { ...string(String(revision)), name: "resourceVersion" });
  }
  const replace = (it) => (it === metadata ? { ...it, children } : it);
  return { ...tree, children: tree.children.map(replace) };
}
