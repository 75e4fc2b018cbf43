// The lines that wait for a watch whose connection cannot be paused for it.
import { Code, EtcdError } from "./errors.js";

/** When more characters wait, the watch gets no further lines, and connects again after these. */
const WAITING_MAX = 4 * 1024 * 1024;

export const ended = () => new EtcdError(Code.Unavailable, "the connection of the watch has ended");

export class Inbox {
  /** @type {string[]} */
  #lines = [];
  #waiting = 0;
  /** @type {unknown} */
  #error;
  #wake = () => {};
  #onClose;

  /** @param {import("./scope.js").Scope} scope its end closes the inbox
   * @param {() => void} onClose */
  constructor(scope, onClose) {
    this.#onClose = onClose;
    scope.onEnd(() => this.close(scope.reason));
  }

  /** @param {string} line blank if only a part has arrived */
  add(line) {
    if (this.#error || (line === "" && this.#lines.length > 0)) return;
    if (this.#waiting > WAITING_MAX) return this.close();
    this.#lines.push(line);
    this.#waiting += line.length;
    this.#wake();
  }

  /** @param {unknown} [error] is thrown after the lines that wait */
  close(error) {
    if (this.#error) return;
    this.#error = error || ended();
    this.#wake();
    this.#onClose();
  }

  read = async () => {
    for (;;) {
      const line = this.#lines.shift();
      if (line !== undefined) {
        this.#waiting -= line.length;
        return line;
      }
      if (this.#error) throw this.#error;
      await new Promise((resolve) => {
        this.#wake = () => resolve(undefined);
      });
    }
  };
}
