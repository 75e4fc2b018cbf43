// Types for the console's decoders (www/values).

/** Bytes as a string with one character for each, as `atob` returns them. */
type Bytes = string;

/** A decoded value or a part of it. Numbers are text, so that none is rounded. */
interface Tree {
  kind: "map" | "list" | "documents" | "lines" | "line" | "string" | "number" | "word" | "gap";
  /** Its name in a map. */
  name?: string;
  text?: string;
  children?: Tree[];
  /** In YAML: where it is written, where its name is, and whether it has no quotes. */
  span?: number[];
  nameSpan?: number[];
  isPlain?: boolean;
  isSecret?: boolean;
  comment?: string;
  /** In a difference: whether it was added or removed, and what stands in its place. */
  change?: "ins" | "del";
  other?: Tree;
}

interface Decoded {
  bytes: Bytes;
  /** The name of the format, for the user. */
  format: string;
  /** Text and unknown bytes have none. */
  tree?: Tree;
  syntax?: "json" | "yaml";
  /** YAML that would lose something if it were formatted, and its comments, tags and anchors. */
  source?: string;
  remarks?: string[];
  hasSecrets?: boolean;
  isEncrypted?: boolean;
}

/** A piece of a line: its kind and its text (web/console/src/values/lines.rs). */
type Token = [string, string];

interface Line {
  tokens: Token[];
  change?: "ins" | "del";
}

declare module "*/coracle-yaml.js";
