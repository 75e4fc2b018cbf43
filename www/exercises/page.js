// Loads all files of the exercises, and exports what web/src/exercise/bindings.rs calls.
export { draw } from "./diagram.js";
export { edit } from "./editor.js";

const LOAD_MS = 300_000;
/** A run usually takes a fraction of a second. Slow built-in functions escape the count of steps,
 * so a worker is ended after this many seconds in one run. */
const SILENT_SECONDS_MAX = 30;

/** @type {(file: string) => string} */
const addressOf = (file) => new URL(file, import.meta.url).href;

/** @type {(file: string) => Promise<Response>} */
async function download(file) {
  const response = await fetch(addressOf(file), { signal: AbortSignal.timeout(LOAD_MS) });
  if (!response.ok) throw new Error(`there is no ${file}`);
  return response;
}

/** @type {(file: string) => Promise<WebAssembly.Module>} */
const compile = async (file) => WebAssembly.compile(await (await download(file)).arrayBuffer());

/** @type {() => Promise<import("./search.js").Programs>} */
async function loadPrograms() {
  const [checker, interpreter, guest] = await Promise.all([
    compile("checker.wasm"),
    compile("interpreter.wasm"),
    download("guest.js").then((response) => response.text()),
  ]);
  return { checker, interpreter, guest };
}

// The programs load while the student reads. After a failure, each search tries again.
let programs = loadPrograms();
programs.catch(() => {});

await new Promise((onload, onerror) => {
  const link = { rel: "stylesheet", href: addressOf("style.css"), onload, onerror };
  document.head.append(Object.assign(document.createElement("link"), link));
});

/**
 * Starts a search, which the caller must cancel also after its verdict. The verdict is `undefined`
 * if the worker has stopped answering.
 * @param {string} exercise @param {string} code @param {(passed: number) => void} onProgress
 */
export function search(exercise, code, onProgress) {
  const worker = new Worker(addressOf("worker.js"), { type: "module", name: "exercise" });
  /** @type {ReturnType<typeof setInterval>} */
  let watchdog;
  /** @type {Promise<string | undefined>} */
  const verdict = new Promise((resolve, reject) => {
    worker.onerror = ({ message }) => reject(message ?? "its script failed to load");
    worker.onmessage = ({ data }) => {
      if (data.problem) return reject(data.problem);
      if (data.verdict) return resolve(data.verdict);
      // Ticks are counted, so that the time in which the computer sleeps does not count.
      let seconds = 0;
      clearInterval(watchdog);
      watchdog = setInterval(() => ++seconds < SILENT_SECONDS_MAX || resolve(undefined), 1000);
      onProgress(data.passed);
    };
    programs = programs.catch(loadPrograms);
    programs
      .then((programs) => worker.postMessage({ programs, exercise, code }))
      .catch((error) => reject(String(error)));
  });
  return {
    verdict: () => verdict,
    cancel() {
      clearInterval(watchdog);
      worker.onmessage = null;
      worker.terminate();
    },
  };
}
