// Types for the page's scripts: generated files and variables.

/** A conductor's worker, and its messages before the page took it over (web/src/client). */
type Conductor = { worker?: Worker; early: unknown[] };

interface Window {
  /** The conductor of the cluster that is shown. */
  engine: Conductor;
  useConductor: (isGuest: boolean) => Conductor;
  /** In workers: the other end of the messages, and the way to create workers (www/worker.js). */
  host: { postMessage(message: unknown): void };
  /** In workers: the address of their script. */
  script: string;
  workerMaker?: MessagePort;
  spares?: Worker[];
  /** The laboratory's API (docs/laboratory-api.md). */
  coracle: Record<string, any> & {
    /** Fulfilled when the page shows the effects of all calls, clicks and commands so far. */
    settled(): Promise<void>;
  };
  /** The files that www/first-picture.js has loaded, by their addresses. */
  fetched: Record<string, string>;
  /** Starts a worker that runs jobs for the page. */
  startJobWorker: () => Worker;
  /** Reads a lesson that is written in Markdown. */
  readLesson: (markdown: string) => Promise<unknown>;
  callScript: (name: string, argument: string) => Promise<unknown>;
  /** Tells the page around this one that a step of a lesson was done. */
  tellFrame: (lesson: string, step: string) => void;
}

/** The events of a service worker (www/offline.js). */
interface WorkerEvent extends Event {
  request: Request;
  clientId: string;
  resultingClientId: string;
  respondWith(response: Response | Promise<Response>): void;
  waitUntil(work: Promise<unknown>): void;
}

interface WindowEventMap {
  activate: WorkerEvent;
  fetch: WorkerEvent;
  install: WorkerEvent;
}

/** What a frame with a lesson hears (www/embed.js). */
interface HTMLElementEventMap {
  stepdone: CustomEvent<{ lesson: string; step: string }>;
}

/** A tab or a worker, for the service worker. */
interface Client {
  id: string;
  postMessage(message: unknown): void;
}

declare const clients: { claim(): Promise<void>; get(id: string): Promise<Client | undefined> };
declare function skipWaiting(): Promise<void>;

interface ParentNode {
  querySelector(selectors: `meta[name=${string}]`): HTMLMetaElement | null;
}

/** The script that wasm-bindgen generates. */
declare module "*/coracle.js" {
  export function initSync(options: { module: WebAssembly.Module }): void;
  export default function init(options: { module_or_path: WebAssembly.Module }): Promise<void>;
}

declare module "*/console.js" {
  export default function init(options: { module_or_path: WebAssembly.Module }): Promise<void>;
}

declare module "*/lessons.js";

/** The libraries that xtask/src/vendor.rs copies. */
declare module "*/vendor/minisearch.js" {
  export { default } from "minisearch";
}

declare module "*/vendor/stemmer.js" {
  export { stemmer } from "stemmer";
}

/** The result of `coracle.diagram()` (docs/laboratory-api.md), and that of `coracle.clients()`. */
interface Run {
  time_ms: number;
  kept_from_ms: number;
  messages_from_ms: number;
  omitted_operations: number;
  clients: { id: number; name: string }[];
  states: { time_ms: number; id: number; state: string; term: string }[];
  cuts: { time_ms: number; links: [number, number][] }[];
  heartbeats: [number, number][];
  faults: { time_ms: number; text: string }[];
  messages: RunMessage[];
  operations: RunOperation[];
  verdict: { order?: number[] } & Partial<
    Record<"missed" | "reused" | "unwritten", { earlier?: number; link?: number; later?: number }>
  >;
}

interface RunMessage {
  id: string;
  from: number;
  to: number;
  kind: string;
  answer: boolean;
  sent_ms: number;
  arrives_ms: number;
  lost: boolean;
  name: string;
  fields: [string, string][];
  text: string | null;
}

interface RunOperation {
  client: number;
  node: number;
  label: string;
  writes: boolean;
  begun_ms: number;
  ended_ms: number | null;
  result: string | null;
  revision: string;
}
