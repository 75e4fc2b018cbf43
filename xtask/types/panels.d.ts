// Types for the console's scripts (www/panels, www/values).

/** What a panel gets from the page (www/boot.js). */
interface Host {
  element: HTMLElement;
  /** Calls a route of crates/api/src/console. It fails after the panel has ended. */
  call(route: string, request: object): Promise<any>;
  signal: AbortSignal;
}

type Post = (route: string, body: string) => Promise<string>;

interface Window {
  showPanel(element: HTMLElement, name: string, input: string, post: Post): () => void;
}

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

/** A piece of a line: its kind and its text. */
type Token = [string, string];

interface Line {
  tokens: Token[];
  change?: "ins" | "del";
}

/** See crates/api/src/console/past.rs. */
interface PastChange {
  revision: number;
  last_revision: number;
  time: number | null;
  puts: number;
  deletions: number;
  prefix: string;
  keys: string[];
}

declare module "*/coracle-yaml.js";
