// Tells the watchers at one of three members that it is in contact with a majority.
//
// Each client would otherwise find that out with pings and reads, which the platform bills. Here
// one linearizable read serves all watchers, and outgoing messages are free. A member that is cut
// off sends nothing, and its clients then ping and read again.
import { serve } from "./http.js";

/** Half of the time after which a client begins to ping. */
const INTERVAL_MILLIS = 1_000;
const READ = "http://localhost/readyz/linearizable_read";

export class Confirmations {
  #isRunning = false;

  /**
   * @param {import("./runner.js").Runner} runner
   * @param {{ exist: () => boolean, confirm: () => void }} watchers
   */
  constructor(runner, watchers) {
    this.runner = runner;
    this.watchers = watchers;
  }

  /** Confirms regularly, for as long as there are watchers. */
  async run() {
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      while (this.watchers.exist()) {
        if ((await serve(this.runner, new Request(READ))).ok) this.watchers.confirm();
        await new Promise((resolve) => setTimeout(resolve, INTERVAL_MILLIS));
      }
    } finally {
      this.#isRunning = false;
    }
  }
}
