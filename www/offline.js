// A service worker that stores a complete copy of each release in use (xtask/src/offline.rs).
//
// A page comes from the server, so that a new release is visible immediately. If the server fails,
// it comes from the newest copy. All further files of a tab come from the copy of the tab's own
// release, or from the server while there is no such copy. So does a frame whose URL names the
// `release` of the page around it.

/** The hash of each file. The entry of `FRONT` is the name of the release. */
const LIST = "files.json";
const FRONT = "index.html";
/** The paths of the exercises' and the homework's files (xtask/src/exercises.rs). */
const EXTRAS = "extras.json";
/** The folder of the site. */
const SITE = new URL("./", location.href).href;
/** The beginning of the caches' names. Several sites can share an origin. */
const PREFIX = `coracle ${SITE} `;
/** The cache with the release of each tab, and with that of the newest copy. */
const NOTES = `${PREFIX}notes`;
const NEWEST = "newest";
/** How long to wait for a page if there is a copy of it, in milliseconds. */
const PAGE_MS = 3_000;
/** How long to wait until the server begins to send another file, if there is a copy. */
const FILE_MS = 10_000;
/** The time limit for storing a release. */
const STORE_MS = 300_000;

/** Whether the next page comes from the copy, because the server's release is incomplete. */
let prefersCopy = false;

/** @type {(name: string, release: string) => Promise<void>} */
const note = async (name, release) => (await caches.open(NOTES)).put(name, new Response(release));

/** @type {(name: string | Request) => Promise<string | undefined>} */
const noted = async (name) => (await caches.match(name, { cacheName: NOTES }))?.text();

/** @type {(client: string) => string} */
const tab = (client) => `tab?${client}`;

/**
 * Asks the server. Without `Cache-Control`, the HTTP cache could answer with an earlier release.
 * @type {(request: Request) => Promise<Response>}
 */
const revalidate = (request) => fetch(request, { cache: "no-cache" });

/** @type {(page: string) => string | undefined} */
const releaseOf = (page) => /name="coracle-release" content="(\w+)"/.exec(page)?.[1];

/**
 * A file in the copy of a release, if that copy is complete.
 * @type {(release: string | undefined, file: string) => Promise<Response | undefined>}
 */
const stored = async (release, file) => {
  const options = { cacheName: PREFIX + release, ignoreSearch: true, ignoreVary: true };
  return (await caches.match(LIST, options)) && caches.match(file, options);
};

/**
 * Whether this is the content of a listed file. Hosts edit pages (docs/embedding.md), so only their
 * release is compared.
 * @type {(files: Record<string, string>, file: string, bytes: ArrayBuffer) => Promise<boolean>}
 */
const isListed = async (files, file, bytes) => {
  if (file.endsWith(".html")) return releaseOf(new TextDecoder().decode(bytes)) === files[FRONT];
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
  const digits = Array.from(hash, (byte) => byte.toString(16).padStart(2, "0"));
  return digits.join("").startsWith(files[file]);
};

/**
 * Loads a listed file from the first source that has its content.
 * @type {(files: Record<string, string>, file: string, signal: AbortSignal) => Promise<Response>}
 */
const load = async (files, file, signal) => {
  const sources = [
    async () => stored(await noted(NEWEST), file),
    // The browser's cache contains the files that the page has just loaded.
    () => fetch(file, { cache: "force-cache", signal }),
    () => fetch(file, { cache: "reload", signal }),
  ];
  for (const source of sources) {
    const answer = await source();
    if (!answer?.ok) continue;
    const bytes = await answer.arrayBuffer();
    if (!(await isListed(files, file, bytes))) continue;
    // A new response, because browsers reject a redirected one as a page.
    const copy = new Response(bytes, { headers: answer.headers });
    // Otherwise the browser's memory cache could pass it on to a page of the next release.
    copy.headers.set("cache-control", "no-cache");
    return copy;
  }
  throw new Error(`the server does not have the listed ${file}`);
};

/** Deletes all copies except the newest one and those of open tabs. */
const prune = async () => {
  const notes = await caches.open(NOTES);
  const needed = [NOTES];
  for (const name of await notes.keys()) {
    const client = new URL(name.url).search.slice(1);
    if (client && !(await clients.get(client))) await notes.delete(name);
    else needed.push(PREFIX + (await noted(name)));
  }
  const own = (await caches.keys()).filter((name) => name.startsWith(PREFIX));
  for (const name of own.filter((name) => !needed.includes(name))) await caches.delete(name);
};

/**
 * Adds the `EXTRAS` to the copy of a release. Their paths belong to that release, so their content
 * needs no check. The demo builds them last, so any that are missing are left for the next visit.
 * @type {(release: string, signal: AbortSignal) => Promise<void>}
 */
const storeExtras = async (release, signal) => {
  const copy = await caches.open(PREFIX + release);
  const add = async (/** @type {string} */ file) => {
    if (await stored(release, file)) return;
    const answer = await fetch(file, { signal });
    if (answer.ok) await copy.put(file, answer);
    else if (answer.status !== 404) throw new Error(`the server has failed to send ${file}`);
  };
  await Promise.all((await (await copy.match(EXTRAS)).json()).map(add));
};

/** Stores the server's release. Fails if the server has only a part of it. */
const store = () =>
  navigator.locks.request(PREFIX, async () => {
    const signal = AbortSignal.timeout(STORE_MS);
    const list = await fetch(LIST, { cache: "no-cache", signal });
    const files = await list.clone().json();
    const release = files[FRONT];
    if (!(await stored(release, LIST))) {
      const names = Object.keys(files);
      const answers = await Promise.all(names.map((file) => load(files, file, signal)));
      const copy = await caches.open(PREFIX + release);
      await Promise.all(names.map((file, index) => copy.put(file, answers[index])));
      // The list is stored last, because it means that all other files are stored.
      await copy.put(LIST, list);
    }
    await storeExtras(release, signal);
    await note(NEWEST, release);
    await prune();
  });

/**
 * The server's answer, or `undefined` if the server is unreachable, fails or is too slow.
 * @type {(answer: Promise<Response>, millis: number) => Promise<Response | undefined>}
 */
const served = (answer, millis) =>
  new Promise((resolve) => {
    setTimeout(resolve, millis, undefined);
    answer.then(
      (response) => resolve(response.status < 500 ? response : undefined),
      () => resolve(undefined),
    );
  });

/**
 * Answers the request for a page, and notes the release of its tab.
 * @type {(event: WorkerEvent, file: string) => Promise<Response>}
 */
const answerPage = async ({ request, resultingClientId }, file) => {
  const asked = new URL(request.url).searchParams.get("release");
  const own = asked && (await stored(asked, file));
  if (own) {
    await note(tab(resultingClientId), asked).catch(() => {});
    return own;
  }
  const newest = await noted(NEWEST);
  const copy = await stored(newest, file);
  if (!copy || !file.endsWith(".html")) return revalidate(request).catch(() => copy ?? Response.error());
  const whole = async () => {
    const response = await revalidate(request);
    // A server can also hang in the middle of a page.
    await response.clone().arrayBuffer();
    return response;
  };
  const fresh = prefersCopy ? undefined : await served(whole(), PAGE_MS);
  prefersCopy = false;
  const release = fresh ? releaseOf(await fresh.clone().text()) : newest;
  // If the storage is full, the page still opens, with files from the server.
  if (release) await note(tab(resultingClientId), release).catch(() => {});
  return fresh ?? copy;
};

/**
 * Answers the request of a tab for a further file.
 * @type {(event: WorkerEvent, file: string) => Promise<Response>}
 */
const answerFile = async ({ request, clientId, resultingClientId }, file) => {
  const release = await noted(tab(clientId));
  // A worker belongs to the release of its tab.
  if (release && resultingClientId) await note(tab(resultingClientId), release).catch(() => {});
  const own = await stored(release, file);
  if (own) return own;
  if (!release || !(await stored(await noted(NEWEST), file))) return revalidate(request);
  const answer = revalidate(request);
  if (!(await served(answer, FILE_MS))) {
    // The copy is of another release, so it can only replace the whole page. A page that has not
    // started reloads itself when it receives this message (index.html).
    (await clients.get(clientId))?.postMessage("incomplete");
  }
  return answer;
};

addEventListener("install", (event) => event.waitUntil(store().then(() => skipWaiting())));
addEventListener("activate", (event) => event.waitUntil(clients.claim()));

addEventListener("message", (message) => {
  const event = /** @type {MessageEvent & WorkerEvent} */ (message);
  const { release, wantsCopy } = event.data;
  if (wantsCopy) {
    prefersCopy = true;
    return event.ports[0].postMessage(null);
  }
  // A page has started (release.js). Its release is not noted yet if this is the first visit.
  const { id } = /** @type {Client} */ (/** @type {unknown} */ (event.source));
  event.waitUntil(note(tab(id), release).then(store).catch(() => {}));
});

addEventListener("fetch", (event) => {
  const { method, mode, url } = event.request;
  if (method !== "GET" || !url.startsWith(SITE)) return;
  // The console must have the release of its server. Its tab gets no note, so that its further
  // files come from the server too.
  const isConsole = mode === "navigate" && new URL(url).searchParams.has("console");
  if (isConsole || url.startsWith(`${SITE}console/`)) return;
  const path = SITE + new URL(url).pathname.slice(new URL(SITE).pathname.length);
  const file = path.endsWith("/") ? path + FRONT : path;
  event.respondWith(mode === "navigate" ? answerPage(event, file) : answerFile(event, file));
});
