// The start of every Web Worker of the laboratory. The first message contains the compiled program,
// which handles all further messages. The name of the worker selects its task.
//
// boot.js replaces the import with the imported script, and starts the workers from the result.
import { initSync } from "./coracle.js";

/**
 * @typedef {object} Prepare how many nodes' workers the conductor's worker creates while the program
 *   is downloaded
 * @property {number} spares
 *
 * @typedef {object} Start the first message after that
 * @property {WebAssembly.Module} module the compiled program
 * @property {MessagePort} [host] for a node that the page has created: the way to the conductor
 * @property {MessagePort} [workerMaker] for the conductor: the page creates workers for it
 */

// An uncaught error ends this worker. The other end of its messages receives the text.
onerror = (error) => {
  self.host.postMessage(String(error));
  return true;
};
onunhandledrejection = (event) => {
  self.host.postMessage(String(event.reason));
  event.preventDefault();
};

self.host = self;
self.script = location.href;
onmessage = ({ data }) => {
  if ("spares" in data) {
    const { spares: length } = /** @type {Prepare} */ (data);
    const options = /** @type {WorkerOptions} */ ({ type: "module", name: "node" });
    // The program takes them from here (worker/src/connection.rs). If this fails, it tries
    // again, and reports the error.
    try {
      self.spares = Array.from({ length }, () => new Worker(self.script, options));
      // The browser sets its file system up at the first use, for which there is time now.
      if (self.name === "conductor") navigator.storage.getDirectory().catch(() => {});
    } catch {}
    return;
  }
  onmessage = null;
  const { module, host = self, workerMaker } = /** @type {Start} */ (data);
  Object.assign(self, { host, workerMaker });
  initSync({ module });
};
