// Types for www/exercises.

/** The script that wasm-bindgen generates for crates/exercises. */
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

/** What crates/exercises/src/diagram.rs writes. An event has the keys of its items in the drawing. */
interface ExerciseRun extends Run {
  events: { time_ms: number; text: string; items: string[] }[];
}

/** The script that xtask/src/exercises.rs writes. */
declare module "*/exercises.js" {
  export const folder: string;
}
