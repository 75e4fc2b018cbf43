// The exports and imports of the module (edge/src/object.rs). `cargo xtask edge` generates glue.js.

/** The member's storage. Arrays are views of the module's memory and must be copied. */
export interface Rows {
  /** Reads row `id` into the beginning of `page`, which is all zeroes. */
  readPage(id: number, page: Uint8Array): void;
  writePage(id: number, data: Uint8Array): void;
  /** Removes the rows from `first` up to `end`. */
  removePages(first: number, end: number): void;
  /** The rows of all files, in JSON. */
  files(): string;
  writeFile(name: string, number: number, length: number): void;
  removeFile(name: string): void;
  readNote(name: string): Uint8Array | undefined;
  writeNote(name: string, data: Uint8Array): void;
  noteNames(prefix: string): string[];
  removeNotes(prefix: string): void;
}

/** The imports of the module. */
export interface Host extends Rows {
  /** The complete response to a call. `headers` is a JSON object. */
  answer(call: number, status: number, headers: string, body: Uint8Array): void;
  /** Starts a response whose pieces follow. */
  begin(call: number): void;
  piece(call: number, data: Uint8Array): void;
  end(call: number): void;
  /** Ends a response before it is complete. */
  abort(call: number): void;
  /** Sends a message to member `to`. The response is returned with the number `message`. */
  toPeer(message: number, to: number, data: Uint8Array): void;
  /** The response to a message from another member. */
  peerAnswer(message: number, data: Uint8Array): void;
  /** Writes to the object's log. */
  report(text: string): void;
}

/** A member (edge/src/member.rs). Times are in Unix milliseconds. */
export class Program {
  constructor(settings: string, now: number);
  free(): void;
  ask(call: number, head: string): void;
  body(call: number, piece: Uint8Array): void;
  start(): void;
  announce(call: number, length: number): void;
  bodyRoom(call: number): number | undefined;
  endBody(call: number): void;
  cancel(call: number): void;
  setRoom(call: number, bytes: number): void;
  hearPeer(message: number, data: Uint8Array): void;
  peerAnswered(message: number, data?: Uint8Array): void;
  /** The time of the next step, unless the member sleeps. */
  step(now: number): number | undefined;
  /** Passes the outputs of the member to the host. */
  outputs(): void;
  maySleep(): boolean;
  savedStream(call: number): Uint8Array | undefined;
  alarmAt(): number | undefined;
  hasStarted(): boolean;
  revision(): number | undefined;
  memory(): number;
  claim(): number;
  need(): number;
  setAllowance(bytes?: number): void;
  isReplaced(): boolean;
  /** The reason if the member has stopped. */
  stopped(): string | undefined;
}

/** A new instance of the module, which must be started with `initSync`. */
export function load(host: Host): {
  initSync(options: { module: WebAssembly.Module }): void;
  Member: typeof Program;
};
