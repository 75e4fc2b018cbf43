// Starts the program of class.html, and runs its jobs in a worker (web/class/src/jobs.rs).
import { folder } from "./exercises.js";

/** An edited file can keep the nodes busy for hours. Most jobs take less than a second. */
const JOB_MS = 120_000;
const [GLUE, PROGRAM] = ["class.js", "class.wasm"].map((file) => new URL(folder + file, import.meta.url).href);

/** @type {WebAssembly.Module} */
let module;
/** The worker of the last job, if that has ended well. @type {Worker | undefined} */
let idle;

/**
 * Starts a job, which the caller must end also after its result.
 * @type {(job: string) => {result: () => Promise<string>, end: () => void}}
 */
function startJob(job) {
  const worker = idle ?? new Worker(new URL("class-worker.js", import.meta.url), { type: "module" });
  idle = undefined;
  let isReusable = false;
  /** @type {ReturnType<typeof setTimeout>} */
  let timer;
  const result = new Promise((resolve, reject) => {
    timer = setTimeout(reject, JOB_MS, `it did not finish within ${JOB_MS / 1000} seconds`);
    worker.onerror = ({ message }) => reject(message ?? "its script failed to load");
    worker.onmessage = ({ data }) => {
      isReusable = !data.problem;
      return isReusable ? resolve(data.result) : reject(data.problem);
    };
  });
  worker.postMessage({ glue: GLUE, module, job });
  const end = () => {
    clearTimeout(timer);
    if (isReusable && !idle) idle = worker;
    else worker.terminate();
  };
  return { result: () => result, end };
}

/** @type {(compile: (file: string) => Promise<WebAssembly.Module>) => Promise<void>} */
export async function start(compile) {
  const [{ default: init }, compiled] = await Promise.all([import(GLUE), compile(PROGRAM)]);
  module = compiled;
  Object.assign(window, { startJob });
  await init({ module_or_path: module });
}
