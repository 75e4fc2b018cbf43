// Filters the index of the questions. The best matches come first, and empty topics are hidden.

import { keepOffline, whenIdle } from "./release.js";

const input = document.querySelector("input");
const count = document.querySelector(".filter [role=status]");
const nothing = /** @type {HTMLElement} */ (document.querySelector(".nothing"));
const failed = /** @type {HTMLElement} */ (document.querySelector(".failed"));
const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll(".topic li")]);

/** @type {() => Promise<(query: string) => number[] | undefined>} */
const loadSearch = async () => {
  // Without the full texts, the search uses the rest.
  const loadingTexts = fetch("texts.json").then((it) => it.json()).catch(() => ({}));
  const [{ searcher }, texts] = await Promise.all([import("./question-search.js"), loadingTexts]);
  return searcher(
    rows.map((row) => ({
      title: row.querySelector("h3").textContent,
      keywords: row.dataset.keywords,
      answer: row.querySelector("p").textContent,
      text: texts[row.dataset.name] ?? "",
    })),
  );
};
/** The search, which loads when the reader first needs it. @type {ReturnType<typeof loadSearch> | undefined} */
let loaded;

/** @type {(found: number[] | undefined) => void} */
const show = (found) => {
  const shown = (found ?? [...rows.keys()]).map((at) => rows[at]);
  const topics = new Set(shown.map((row) => row.closest("section")));
  for (const row of rows) {
    row.hidden = !shown.includes(row);
    row.closest("section").hidden = !topics.has(row.closest("section"));
  }
  for (const row of shown.toReversed()) row.parentElement.prepend(row);
  document.querySelector(".topics").prepend(...topics);
  document.body.classList.toggle("is-filtered", found !== undefined);
  nothing.hidden = shown.length > 0;
  count.textContent = `${found ? `${found.length} of ` : ""}${rows.length} questions`;
};

/** Filters by the field's text. Returns whether it could. @type {() => Promise<boolean>} */
const filter = async () => {
  loaded ??= loadSearch();
  count.ariaBusy = "true";
  const search = await loaded.catch(() => undefined);
  count.ariaBusy = null;
  if (search) show(search(input.value));
  else failed.hidden = false;
  return Boolean(search);
};

input.addEventListener("focus", filter, { once: true });
input.addEventListener("input", filter);
input.addEventListener("keydown", async ({ key }) => {
  if (key === "Enter" && input.value && (await filter())) {
    /** @type {HTMLElement} */ (document.querySelector(".topic:not([hidden]) a"))?.click();
  }
});
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target === input || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  input.focus();
});
// The browser restores the field when the reader comes back.
addEventListener("pageshow", () => input.value && filter());
if (input.value) filter();
whenIdle(keepOffline);
