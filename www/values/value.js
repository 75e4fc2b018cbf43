// A decoded value, with the calls that web/console/src/values/decoder.rs declares.
import { escaped, plain } from "./bytes.js";
import { compare } from "./compare.js";
import { decode, likeKubectl, managedFields } from "./decode.js";
import { highlight, print } from "./print.js";
import { lines } from "./tree.js";

export class Value {
  /** @type {(key: Bytes, bytes: Bytes) => Promise<Value>} */
  static async of(key, bytes) {
    return new Value(await decode(key, bytes));
  }

  /** @param {Decoded} decoded */
  constructor(decoded) {
    this.decoded = decoded;
    this.format = decoded.format;
    this.remarks = decoded.remarks?.join("\n") ?? "";
    this.isEmpty = decoded.bytes === "";
    this.isPlain = plain(decoded.bytes) !== undefined;
    this.isEncrypted = Boolean(decoded.isEncrypted);
    this.hasTree = Boolean(decoded.tree);
    this.hasSecrets = Boolean(decoded.hasSecrets);
    this.hasManagedFields = Boolean(managedFields(decoded));
  }

  /** @type {(reveals: boolean, hasManaged: boolean, revision: bigint) => Iterator<Line>} */
  formatted(reveals, hasManaged, revision) {
    const { decoded } = this;
    if (decoded.source) return highlight(decoded, reveals);
    return print(likeKubectl(decoded, hasManaged, revision), decoded.syntax, reveals);
  }

  /** @type {(isPlain: boolean) => string} */
  text(isPlain) {
    return (isPlain ? plain : escaped)(this.decoded.bytes);
  }

  /** @type {(now: Value, reveals: boolean, hasManaged: boolean) => Iterator<Line> | undefined} */
  changedFields(now, reveals, hasManaged) {
    const [before, after] = [this, now].map((it) => likeKubectl(it.decoded, hasManaged));
    const found = compare(before, after, reveals);
    const { syntax } = (now.isEmpty ? this : now).decoded;
    return found.length > 0 ? printAll(found, syntax, reveals) : undefined;
  }

  /** @type {(now: Value) => Iterator<Line>} */
  changedLines(now) {
    const isPlain = this.isPlain && now.isPlain;
    const [before, after] = [this, now].map((it) =>
      it.isEmpty ? undefined : lines(it.text(isPlain)),
    );
    return printAll(compare(before, after, true), "yaml", true);
  }
}

/** @type {(trees: Tree[], syntax: string, reveals: boolean) => Generator<Line>} */
function* printAll(trees, syntax, reveals) {
  for (const tree of trees) yield* print(tree, syntax, reveals);
}
