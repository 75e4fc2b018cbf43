// Filters the index of the questions. The best matches come first, and empty topics are hidden.

import { search } from "./question-search.js";

const input = document.querySelector("input");
const count = document.querySelector(".filter [role=status]");
const nothing = /** @type {HTMLElement} */ (document.querySelector(".nothing"));
const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll(".topic li")]);
const questions = rows.map((row) => ({
  title: row.querySelector("h3").textContent,
  keywords: row.dataset.keywords,
  answer: row.querySelector("p").textContent,
  text: "",
}));

const filter = () => {
  const found = search(questions, input.value);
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

// Until the full texts have arrived, or if they fail to, the filter uses the rest.
const loadTexts = async () => {
  const texts = await (await fetch("texts.json")).json();
  for (const [at, row] of rows.entries()) questions[at].text = texts[row.dataset.name] ?? "";
  if (input.value) filter();
};

input.addEventListener("focus", () => loadTexts().catch(() => {}), { once: true });
input.addEventListener("input", filter);
input.addEventListener("keydown", ({ key }) => {
  if (key === "Enter" && input.value) {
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
