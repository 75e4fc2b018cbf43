// Fills the placeholder of index.html while the program loads: the layout, the text and the nodes
// of the address. The program replaces all of it (web/src/app/mod.rs).

import { FACES, LAYOUTS, NATURAL, TERMINAL_ICON } from "./first-layouts.js";

/** @typedef {{ plain?: string, element?: [string, Piece[]], link?: [string, Piece[]] }} Piece */
/** @typedef {{ id: string, title: string, text: Piece[], task: { setup: string, symbols?: string[] } }} Step */
/** @typedef {{ kind: "story" | "lesson", count: number, isFirstStop?: boolean }} Picture */

/** The name of the story, which has a layout of its own. */
const STORY = "raft";
/** The elements of a lesson's text that are shown here. */
const ELEMENTS = ["p", "strong", "em", "code"];

const page = document.getElementById("first");
/** @type {(selector: string) => HTMLElement} */
const find = (selector) => page.querySelector(selector);

/** @type {Map<string, Promise<string>>} */
const requests = new Map();
window.fetched = {};

/**
 * Loads a file once. The program finds it in `window.fetched`, and so shows no gap before it.
 * @type {(address: string) => Promise<string>}
 */
function fetchOnce(address) {
  const request = async () => {
    const response = await fetch(address);
    if (!response.ok) throw new Error(`there is no ${address}`);
    window.fetched[address] = await response.text();
    return window.fetched[address];
  };
  if (!requests.has(address)) requests.set(address, request());
  return requests.get(address);
}

/** @type {(pieces: Piece[]) => (Node | string)[]} */
const formatted = (pieces) =>
  pieces.flatMap(({ plain, element, link }) => {
    // Names in braces stand for numbers that only the nodes know.
    if (plain) return plain.replaceAll(/\{[a-z-]+\}/g, "…");
    if (link) return formatted(link[1]);
    if (!ELEMENTS.includes(element?.[0])) return [];
    const made = document.createElement(element[0]);
    made.append(...formatted(element[1]));
    return made;
  });

/** @type {(x: number, y: number, content: string) => string} */
const at = (x, y, content) => `<g transform="translate(${x} ${y})">${content}</g>`;

/** @type {(radius: number, number: number) => string} */
const node = (radius, number) =>
  `<circle class="first-node" r="${radius}" />
  <text class="node-number" font-size="${FACES[radius][0]}">${number}</text>`;

/** The story's first node, which says that it has no value yet. @type {typeof node} */
function emptyNode(radius, number) {
  const [, size, numberY, valueY] = FACES[radius];
  if (!size) return node(radius, number);
  return `<circle class="first-node" r="${radius}" />
    <text class="node-number" y="${numberY}" font-size="${size}">${number}</text>
    <text class="node-value is-empty" y="${valueY}">empty</text>`;
}

/**
 * Draws a picture at the places that the program will choose; nothing if `LAYOUTS` lacks it.
 * @type {(picture: Picture, width: number, height: number) => string}
 */
function ring({ kind, count, isFirstStop }, width, height) {
  const { corners, span, frames } = LAYOUTS[`${kind} ${count}`] ?? {};
  if (!frames) return "";
  const frame = frames.findLast(([x, y]) => x <= Math.round(width) && y <= Math.round(height)) ?? frames[0];
  const [, , radius, reachMax, paddingX, paddingY, shiftX, shiftY, fraction, offset] = frame;
  const reach = Math.max(0, Math.min(reachMax, (width - paddingX) / span[0], (height - paddingY) / span[1]));
  const shape = isFirstStop ? emptyNode : node;
  const nodes = corners.map(([x, y], index) =>
    at(width / 2 + shiftX + reach * x, height / 2 + shiftY + reach * y, shape(radius, index + 1)),
  );
  const you = `<g class="client">${TERMINAL_ICON}<text class="client-name">you</text></g>`;
  const hasTerminal = isFirstStop && offset !== undefined;
  return (hasTerminal ? at(fraction * width + offset, height / 2, you) : "") + nodes.join("");
}

/** Shows the table of logs with this number of empty rows, or none. @type {(count: number) => void} */
function showLogs(count) {
  const row = (/** @type {number} */ index) =>
    `<tr><th><span><span class="log-node">${index + 1}</span></span></th></tr>`;
  find(".cluster").classList.toggle("has-logs", count > 0);
  find(".log-table").style.setProperty("--nodes", String(count));
  find(".logs tbody").innerHTML = Array.from({ length: count }, (_, index) => row(index)).join("");
}

/** The front page has the layout of a story. @type {Picture} */
let picture = { kind: "story", count: 3 };

function draw() {
  if (!page.isConnected) return;
  const rem = Number.parseFloat(getComputedStyle(document.documentElement).fontSize);
  // The limit is that of web/src/cluster_view/components/log_table/columns.rs.
  find(".log-table").classList.toggle("is-narrow", find(".log-area").clientWidth < 24 * rem);
  const { width, height } = find(".stage-area").getBoundingClientRect();
  const zoom = Math.max(1, rem / 16, Math.min(width / NATURAL.width, height / NATURAL.height));
  find(".skeleton").setAttribute("viewBox", `0 0 ${width / zoom} ${height / zoom}`);
  find(".skeleton").innerHTML = ring(picture, width / zoom, height / zoom);
}

/** @type {(name: string, id: string | null) => Promise<void>} */
async function showStep(name, id) {
  const address = location.hash;
  if (name === STORY) fetchOnce(`recordings/${name}.txt`).catch(() => {});
  /** @type {{ steps: Step[] }} */
  const { steps } = JSON.parse(await fetchOnce(`lessons/en/${name}.json`));
  if (location.hash !== address) return;
  const index = Math.max(0, steps.findIndex((step) => step.id === id));
  const heading = Object.assign(document.createElement("h2"), { textContent: steps[index].title });
  find(name === STORY ? ".story-text" : ".lesson-pane").replaceChildren(heading, ...formatted(steps[index].text));
  for (const button of page.querySelectorAll(/** @type {"button"} */ (".story button"))) {
    const other = steps[index + Number(button.value)];
    button.disabled = !other;
    button.onclick = () => location.assign(`#lesson=${name}&step=${other.id}`);
  }
  // A stop continues with the nodes of the one before, unless it has settings of its own.
  const settings = steps.slice(0, index + 1).map(({ task }) => JSON.parse(task.setup));
  const { nodes = 3 } = name === STORY ? settings.findLast((it) => it.election_ms) : settings[index];
  // A step has the symbols of the one before, unless it names its own.
  const symbols = steps.slice(0, index + 1).findLast(({ task }) => task.symbols)?.task.symbols;
  showLogs(name === STORY && symbols?.includes("logs") ? nodes : 0);
  const isFirstStop = name === STORY && index === 0;
  picture = { kind: name === STORY ? "story" : "lesson", count: nodes, isFirstStop };
  // Elsewhere, only the number of the nodes is known, and not their state.
  find(".skeleton").style.opacity = isFirstStop ? "1" : "0.3";
  draw();
}

/** The classes of web/src/state/classroom.rs for an address. @type {(asked: URLSearchParams) => string} */
function layout(asked) {
  if (asked.get("lesson") === STORY) return "has-classroom has-lesson has-story";
  if (asked.has("lesson")) return "has-classroom has-lesson";
  if (asked.has("course") || asked.has("teach")) return "has-classroom has-course";
  if (["server", "compare"].some((name) => asked.has(name))) return "has-classroom has-article";
  const isLaboratory = ["laboratory", "run", "scenario"].some((name) => asked.has(name));
  return isLaboratory || "projector" in document.documentElement.dataset ? "" : "has-classroom has-tour";
}

function show() {
  if (!page.isConnected) return;
  const asked = new URLSearchParams(location.hash.slice(1));
  page.className = `page is-focused ${layout(asked)}`;
  showLogs(page.matches(".has-tour") ? 3 : 0);
  if (!/^[a-z-]+$/.test(asked.get("lesson") ?? "")) return;
  picture = { kind: "lesson", count: 0 };
  // The program explains why a lesson cannot be loaded.
  showStep(asked.get("lesson"), asked.get("step")).catch(() => {});
}

/** Turns the story's pages with the keys that the program uses. @type {(event: KeyboardEvent) => void} */
function turnPage({ key }) {
  const value = { ArrowRight: 1, PageDown: 1, ArrowLeft: -1, PageUp: -1 }[key];
  if (value && page.isConnected && page.matches(".has-story")) find(`button[value="${value}"]`).click();
}

// On a repeated visit, the program can start before this script.
if (page && !("console" in document.documentElement.dataset)) {
  // A frame loads nothing before a click.
  if (!("embed" in document.documentElement.dataset)) {
    addEventListener("hashchange", show);
    addEventListener("keydown", turnPage);
    show();
  }
  new ResizeObserver(draw).observe(find(".stage-area"));
}
