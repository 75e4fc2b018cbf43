// Decodes Kubernetes' objects from protobuf into the form that they have in its API.
import { inOneLine, toText } from "./bytes.js";
import { json } from "./json.js";
import { fields, guess } from "./protobuf.js";
import { DEPTH, number, spend, string, word } from "./tree.js";

/** @typedef {import("./protobuf.js").Field} Field */

/** See xtask/generate/kubernetes.py. */
const TYPES = await (await fetch(new URL("kubernetes.json", import.meta.url))).json();
/** An error takes as long as decoding this many fields. */
const PARTS_PER_ERROR = 50;

/** @type {(message: Field, id: number) => Field} */
const part = ({ bytes }, id) =>
  fields(bytes).findLast((it) => it.id === id) ?? { id, bytes: "", integer: 0n };

/** @type {(field: Field) => Tree} */
const text = ({ bytes }) => string(toText(bytes) ?? inOneLine(bytes));

/** @type {(field: Field) => Tree} */
const integer = (field) => number(BigInt(field.integer));

/** @type {(field: Field) => Tree} */
const embedded = (field) => json(text(part(field, 1)).text || "null");

/** @type {(field: Field, hasMicros: boolean) => Tree} */
function time(field, hasMicros) {
  if (field.bytes === "") return word("null");
  const seconds = new Date(Number(part(field, 1).integer) * 1000).toISOString().slice(0, -5);
  const micros = String(part(field, 2).integer / 1000n).padStart(6, "0");
  return string(hasMicros ? `${seconds}.${micros}Z` : `${seconds}Z`);
}

/**
 * The types whose JSON is not a map of their fields. Each throws if the field has another type.
 * @type {Record<string, (field: Field) => Tree>}
 */
const BUILT_IN = {
  string: text,
  bytes: (field) => string(btoa(field.bytes.toString())),
  bool: (field) => word(String(BigInt(field.integer) !== 0n)),
  int32: integer,
  int64: integer,
  Time: (field) => time(field, false),
  MicroTime: (field) => time(field, true),
  Quantity: (field) => text(part(field, 1)),
  IntOrString: (field) => (part(field, 1).integer ? text(part(field, 3)) : integer(part(field, 2))),
  RawExtension: embedded,
  FieldsV1: embedded,
  ExtraValue: (field) => ({ kind: "list", children: fields(field.bytes).map(text) }),
};

/** @type {(field: Field, type: string, depth: number) => Tree} */
function value(field, type, depth) {
  if (type in BUILT_IN) return BUILT_IN[type](field);
  return depth < DEPTH ? message(field, TYPES[type], depth + 1) : guess(field, depth);
}

/**
 * A field that the description lacks, or that does not fit it, is shown by its number.
 * @type {(whole: Field, description: Record<number, string>, depth: number) => Tree}
 */
function message(whole, description, depth) {
  const [children, groups] = [[], new Map()];
  /** @type {(field: Field) => void} */
  const add = (field) => {
    const [name, type, mode] = description[field.id].split(" ");
    if (mode === "omit" && (field.bytes === "" || field.integer === 0n)) return;
    const tree = value(mode === "map" ? part(field, 2) : field, type, depth);
    if (mode === "map") tree.name = text(part(field, 1)).text;
    if (mode === "map" || mode === "list") {
      const group = groups.get(name) ?? { kind: mode, name, children: [] };
      if (group.children.push(tree) === 1) children.push(group);
      groups.set(name, group);
    } else if (name) children.push({ ...tree, name });
    else for (const inline of tree.children) children.push(inline);
  };
  for (const field of fields(whole.bytes)) {
    try {
      if (description[field.id]) {
        add(field);
        continue;
      }
    } catch {
      spend(PARTS_PER_ERROR);
    }
    children.push({ ...guess(field, depth), name: String(field.id) });
  }
  return { kind: "map", children };
}

/**
 * Takes the bytes after `k8s\0`. Throws if they are not protobuf.
 * @type {(bytes: Bytes) => Partial<Decoded>}
 */
export function kubernetes(bytes) {
  const [type, body] = [1, 2].map((id) => part({ id, bytes }, id));
  const [apiVersion, kind] = [1, 2].map((id) => text(part(type, id)));
  const known = TYPES[`${TYPES.groups[apiVersion.text]}.${kind.text}`];
  const tree = message(body, known ?? { 1: "metadata meta.v1.ObjectMeta" }, 0);
  tree.children.unshift({ ...apiVersion, name: "apiVersion" }, { ...kind, name: "kind" });
  const name = known ? kind.text : "object of an unknown kind, shown with field numbers";
  return { format: `Kubernetes ${name}`, tree };
}
