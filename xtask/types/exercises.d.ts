// Types for www/exercises.

/** The script that wasm-bindgen generates for lab/exercises. */
declare module "*/checker.js" {
  export default function init(options: { module_or_path: WebAssembly.Module }): Promise<void>;
  export function runs(): number;
  export function try_schedule(
    exercise: string,
    code: string,
    number: number,
    sandboxes: { deliver(client: number, clock: number, input: string): string },
  ): string;
}

/** What lab/exercises/src/diagram.rs writes. */
interface ExerciseRun {
  clients: string[];
  /** The key or the prefix that heads the store's lane, or "". */
  subject: string;
  /** The keys whose `values` each revision has. */
  shown: string[];
  resource: string | null;
  selected: number;
  events: RunEvent[];
}

/** See lab/exercises/src/event.rs. The optional fields belong to single kinds. */
interface RunEvent {
  kind: "call" | "return" | "request" | "arrival" | "answer" | "error" | "log" | "cache" | "revision"
    | "resource" | "crash" | "absence" | "recovery" | "fault" | "note" | "failure";
  time_ms: number;
  client: number | null;
  text: string;
  label: string;
  line: number | null;
  blame: "fails" | "suspect" | null;
  to?: "store" | "resource";
  from?: "store" | "resource";
  course?: "direct" | "delayed" | "lost" | "open";
  request?: number;
  is_late?: boolean;
  is_lost?: boolean;
  revision?: number;
  changes?: { key: string; value: string | null; has_lease: boolean }[];
  values?: (string | null)[];
  is_requested?: boolean;
  lines?: string[];
}

/** The script that xtask/src/exercises.rs writes. */
declare module "*/exercises.js" {
  export const folder: string;
}
