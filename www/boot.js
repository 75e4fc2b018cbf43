// Starts the laboratory or the console, or explains in a sentence why it cannot run. The
// laboratory's page and its workers run the same program, which the browser compiles once.
import { keepOffline } from "./release.js";

// Shows a sentence of index.html with this name.
const problem = async (name, reason = "") => {
  await parsed;
  const place = document.getElementById("problem");
  place.textContent = place.dataset[name] + reason;
  place.hidden = false;
};

/** @type {(file: string) => Promise<Response>} */
const download = async (file) => {
  const response = await fetch(new URL(file, import.meta.url));
  if (!response.ok) throw new Error(`there is no ${file}`);
  return response;
};

/**
 * Shows how much of the program has arrived. The build writes its size into index.html, because a
 * server that compresses it names another one.
 * @type {(response: Response) => Promise<void>}
 */
const showProgress = async (response) => {
  const reader = response.body.getReader();
  let bytes = 0;
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    bytes += part.value.length;
    // Coarse steps, because each repaint delays the compilation on a slow machine.
    const bar = /** @type {HTMLProgressElement} */ (document.getElementById("loaded"));
    if (bar && bytes - bar.value > bar.max / 20) bar.value = bytes;
  }
};

/** @type {(file: string) => Promise<WebAssembly.Module>} */
const program = async (file) => {
  const response = await download(file);
  // The compilation reports a download that fails.
  showProgress(response.clone()).catch(() => {});
  // Some servers send another media type. Browsers then do not compile during the download.
  const isKnown = response.headers.get("content-type") === "application/wasm";
  return isKnown
    ? WebAssembly.compileStreaming(response)
    : WebAssembly.compile(await response.arrayBuffer());
};

/** @type {Promise<Event | void>} */
const parsed = new Promise((resolve) => {
  if (document.readyState === "loading") addEventListener("DOMContentLoaded", resolve);
  else resolve();
});

const isEmbedded = "embed" in document.documentElement.dataset;

// In Firefox, a worker sometimes stops for good if it creates a worker while another one is being
// terminated. There, the page creates the nodes' workers for the conductor
// (worker/src/connection.rs).
const createsNodes = navigator.userAgent.includes("Gecko/");

/** @type {(script: string) => string} */
const inMemory = (script) => URL.createObjectURL(new Blob([script], { type: "text/javascript" }));

/**
 * Whether workers can start from a script in memory. A content security policy can forbid it.
 * @type {() => Promise<boolean>}
 */
const startsFromMemory = () =>
  new Promise((resolve) => {
    const worker = new Worker(inMemory("postMessage(0); close();"), { type: "module" });
    worker.onmessage = () => resolve(true);
    worker.onerror = () => resolve(false);
  }).catch(() => false);

/**
 * The address of the workers' script. The script fits only this release's program, and the server
 * may have another release when a node restarts. The tab therefore keeps a copy in memory.
 * @type {() => Promise<string>}
 */
const workerScript = async () => {
  const texts = ["worker.js", "coracle.js"].map(async (file) => (await download(file)).text());
  const [isPermitted, worker, glue] = await Promise.all([startsFromMemory(), ...texts]);
  if (!isPermitted) return new URL("worker.js", import.meta.url).href;
  return inMemory(worker.replace(/^import .* from "\.\/coracle\.js";$/m, () => glue));
};

// Creates a worker for a message, which has its first message and a port for its control.
const makeWorker = (script, [start, control]) => {
  try {
    const node = new Worker(script, { type: "module", name: "node" });
    node.onerror = (event) => {
      event.preventDefault();
      control.postMessage(event.message ?? "its script failed to run");
    };
    control.onmessage = () => node.terminate();
    node.postMessage(start, [start.host]);
  } catch (error) {
    control.postMessage(String(error));
  }
};

const startConductor = (worker, script, module) => {
  if (!createsNodes) return worker.postMessage({ module });
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = ({ data }) => makeWorker(script, data);
  worker.postMessage({ module, workerMaker: port2 }, [port2]);
};

// Creates a conductor's worker. The page takes over the worker and its messages until then
// (web/src/client). If the worker cannot start, the page shows why.
const engine = (script, isGuest) => {
  const early = [];
  try {
    // Frames and guests do not use the disks of the visitor's own cluster.
    const usual = isEmbedded || isGuest ? "conductor-in-memory" : "conductor";
    const name = isGuest && /^#lesson=|&lesson=/.test(location.hash) ? "conductor-for-lesson" : usual;
    const worker = new Worker(script, { type: "module", name });
    worker.onmessage = ({ data }) => early.push(data);
    // The event has no message if the script cannot be loaded, for example in browsers without
    // module workers.
    worker.onerror = ({ message }) => early.push(message ?? "its script failed to run");
    if (!createsNodes) worker.postMessage({ spares: 3 });
    return { worker, early };
  } catch (error) {
    return { early: [String(error)] };
  }
};

/**
 * Loads a style sheet after those of index.html, so that its rules take precedence.
 * @type {(href: string) => Promise<void>}
 */
const addStyles = async (href) => {
  await parsed;
  const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href });
  await new Promise((resolve, reject) => {
    link.onload = resolve;
    link.onerror = () => reject(new Error(`there is no ${href}`));
    document.head.append(link);
  });
};

// The console needs no workers, and no copy for visits without a network.
const startConsole = async () => {
  const [{ default: init }, module] = await Promise.all([
    import("./console.js"),
    program("console.wasm"),
    ...["activity", "console", "values"].map((name) => addStyles(`styles/${name}.css`)),
  ]);
  await init({ module_or_path: module });
};

const start = async () => {
  if ("console" in document.documentElement.dataset) return startConsole();
  if ("class" in document.documentElement.dataset) {
    await (await import("./class-page.js")).start(program);
    return keepOffline();
  }
  if (isEmbedded) {
    await parsed;
    await (await import("./frame.js")).wanted;
  }
  const glue = import("./coracle.js");
  // A guess, to start early: web/src/app/address.rs decides which cluster is shown.
  const expectsGuest = /[#&](lesson|scenario|question|run)=/.test(location.hash) && history.state !== "own";
  const engines = new Map();
  const prepared = workerScript().then((script) => {
    window.engine = engine(script, expectsGuest);
    engines.set(expectsGuest, window.engine);
    return script;
  });
  const [script, module] = await Promise.all([prepared, program("coracle.wasm")]);
  if (window.engine.worker) startConductor(window.engine.worker, script, module);
  // Returns the conductor of the guest or of the visitor's own cluster (web/src/client/mod.rs).
  window.useConductor = (isGuest) => {
    if (!engines.has(isGuest)) {
      const started = engine(script, isGuest);
      if (started.worker) startConductor(started.worker, script, module);
      engines.set(isGuest, started);
    }
    window.engine = engines.get(isGuest);
    return window.engine;
  };
  // Starts another worker with this program (web/src/dom/jobs.rs).
  window.startJobWorker = () => {
    const worker = new Worker(script, { type: "module", name: "jobs" });
    worker.postMessage({ module });
    return worker;
  };
  const { default: init } = await glue;
  await parsed;
  await init({ module_or_path: module });
  keepOffline();
};

// Converts a lesson in Markdown from another site (web/src/library/load.rs). The program for this
// is loaded when it is needed for the first time.
window.readLesson = async (markdown) => {
  const { default: init, read } = await import("./lessons.js");
  await init({ module_or_path: new URL("lessons.wasm", import.meta.url) });
  return read(markdown);
};

// Loads a script that the first picture does not need, and calls it (web/src/dom/site.rs).
window.callScript = async (name, argument) => (await import(`./${name}.js`)).default(argument);

if (typeof WebAssembly !== "object") problem("noWasm");
else start().catch((error) => problem("notStarted", error));
