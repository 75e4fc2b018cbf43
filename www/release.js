// Keeps a page on one release, and has that release stored for visits without a network. The script
// of every page imports this module before it uses another file.

const SITE = new URL("./", import.meta.url);
/** The key of the release whose files the HTTP cache holds. Several sites can share an origin. */
const CACHED_RELEASE_KEY = `coracle-release ${SITE}`;
/** How long the first offline copy waits, so that the nodes and the first lesson load first. */
const OFFLINE_DELAY_MS = 1_000;

/** @type {(page: Document) => string | undefined} */
export const releaseOf = (page) => page.querySelector("meta[name=coracle-release]")?.content;

export const release = releaseOf(document);

/**
 * Starts the service worker, which stores the whole site, and gives this tab only files of its own
 * release. Browsers permit this only with HTTPS or on localhost, and the site works without it.
 * @type {() => Promise<void>}
 */
export async function keepOffline() {
  try {
    const tell = () => navigator.serviceWorker.controller?.postMessage({ release });
    navigator.serviceWorker.oncontrollerchange = tell;
    tell();
    await new Promise((resolve) => setTimeout(resolve, OFFLINE_DELAY_MS));
    // This comes last, because it waits while the browser has an update of the worker in its queue.
    await navigator.serviceWorker.register(new URL("offline.js", SITE));
  } catch {}
}

/**
 * Starts a download that a static page does not need, once the page has loaded, unless the reader
 * wants to save data.
 * @type {(download: () => unknown) => Promise<void>}
 */
export async function whenIdle(download) {
  if (document.readyState !== "complete") await new Promise((loaded) => addEventListener("load", loaded));
  await document.fonts.ready;
  if (!(/** @type {any} */ (navigator).connection?.saveData)) download();
}

/**
 * If a host sends no `Cache-Control`, browsers reuse its files for days without asking. Unless the
 * service worker selects the files, a page of another release revalidates them all, and reloads.
 * @type {() => Promise<void>}
 */
async function dropStaleFiles() {
  const cached = localStorage.getItem(CACHED_RELEASE_KEY) ?? release;
  const isStale = cached !== release && !navigator.serviceWorker?.controller;
  if (isStale) {
    const revalidate = (/** @type {string} */ file) => fetch(new URL(file, SITE), { cache: "no-cache" });
    const files = Object.keys(await (await revalidate("files.json")).json());
    await Promise.all(files.map(async (file) => (await revalidate(file)).blob()));
  }
  localStorage.setItem(CACHED_RELEASE_KEY, release);
  if (isStale) await new Promise(() => location.reload());
}

// The console's server sends `Cache-Control`. If storage is blocked, the page starts as it is.
if (!("console" in document.documentElement.dataset)) await dropStaleFiles().catch(() => {});
