// Elements that several panels use. Strings always become text, never markup.
import { hex, inOneLine } from "../values/bytes.js";

/** @typedef {Node | string | false | null | undefined} Content */

/** @type {(element: Element, ...content: Content[]) => void} */
export const fill = (element, ...content) =>
  element.replaceChildren(.../** @type {Node[]} */ (content.filter(Boolean)));

/**
 * An element with these properties. `test` is its name for tests.
 * @type {<T extends keyof HTMLElementTagNameMap>(tag: T,
 *   properties?: Partial<HTMLElementTagNameMap[T]> & { test?: string }, ...content: Content[])
 *   => HTMLElementTagNameMap[T]}
 */
export function make(tag, given, ...content) {
  const { test, ...properties } = given ?? {};
  const element = Object.assign(document.createElement(tag), properties);
  if (test) element.setAttribute("data-testid", test);
  fill(element, ...content);
  return element;
}

/** @typedef {(...content: Content[]) => HTMLElement} Container */

/** @type {Container} */
export const faint = (...content) => make("p", { className: "faint" }, ...content);
/** @type {Container} */
export const row = (...content) => make("div", { className: "actions" }, ...content);
/** @type {Container} */
export const stack = (...content) => make("div", { className: "stack" }, ...content);
/** @type {Container} */
export const status = (...content) => make("p", { role: "status", test: "status" }, ...content);

/** @type {(title: string, test: string, ...content: Content[]) => HTMLElement} */
export function box(title, test, ...content) {
  const heading = make("h2", { tabIndex: -1 }, title);
  return make("section", { className: "box", ariaLabel: title, test }, heading, ...content);
}

/** @type {(error: Error) => HTMLElement} */
export const problem = ({ message }) =>
  make("p", { className: "problem", role: "alert", test: "problem" }, message);

/**
 * Makes a handler that runs `work` once at a time, and shows its error after the element.
 * @type {(work: () => unknown) => (event: Event) => Promise<void>}
 */
function handler(work) {
  let shown;
  return async (event) => {
    event.preventDefault();
    const element = /** @type {HTMLElement} */ (event.currentTarget);
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    shown?.remove();
    try {
      await work();
    } catch (error) {
      shown = problem(error);
      element.after(shown);
    }
    element.ariaBusy = null;
  };
}

/** @type {(label: string, test: string, work: () => unknown) => HTMLButtonElement} */
export const button = (label, test, work) =>
  make("button", { type: "button", test, onclick: handler(work) }, label);

/** @type {(label: string, test: string, fields: Content[], work: () => unknown) => HTMLElement} */
export function form(label, test, fields, work) {
  const properties = { className: "fields", test, onsubmit: handler(work) };
  return make("form", properties, ...fields, make("button", {}, label));
}

/** @type {(properties?: Partial<HTMLInputElement> & { test?: string }) => HTMLInputElement} */
export const input = (properties) =>
  make("input", { autocapitalize: "off", autocomplete: "off", spellcheck: false, ...properties });

/** @type {(label: string, control: HTMLElement) => HTMLElement} */
export const field = (label, control) =>
  make("label", { className: "entry-field" }, label, control);

/** @type {(label: string, control: HTMLElement) => HTMLElement} */
export const tick = (label, control) => make("label", { className: "tick" }, control, label);

/**
 * A line that can be opened. `draw` fills it when that happens for the first time.
 * @type {(summary: Content[], draw: (element: HTMLElement) => unknown) => HTMLDetailsElement}
 */
export function opens(summary, draw) {
  const element = stack();
  const details = make("details", {}, make("summary", {}, ...summary), element);
  const load = async () => draw(element);
  const show = () => load().catch((error) => fill(element, problem(error)));
  details.addEventListener("toggle", show, { once: true });
  return details;
}

/**
 * Returns a function that starts work with a host of its own, and ends the previous work.
 * @type {(host: Host) => (work: (host: Host) => unknown) => Promise<void>}
 */
export function latest({ element, call, signal: outer }) {
  let life = new AbortController();
  outer.addEventListener("abort", () => life.abort());
  return async (work) => {
    life.abort();
    life = new AbortController();
    const { signal } = life;
    const ask = (route, request) => call(route, request).finally(() => signal.throwIfAborted());
    try {
      await work({ element, call: ask, signal });
    } catch (error) {
      if (!signal.aborted) fill(element, problem(error));
    }
  };
}

/** @type {(number: number, noun?: string) => string} */
export const count = (number, noun = "key") =>
  `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

/** @type {(key: Bytes) => HTMLElement} */
export function keyName(key) {
  const parts = key.length > 300 ? [key.slice(0, 100), key.slice(-100)] : [key];
  return make("span", { className: "bytes" }, parts.map(inOneLine).join(" … "));
}

/**
 * The address of a view (web/src/console/place.rs). Empty parts are left out.
 * @type {(view: string, parts: Record<string, Bytes | number>) => string}
 */
export function address(view, parts) {
  const encoded = (value) => String(value).replace(/[^\w/.-]/g, (byte) => hex(byte, "%"));
  const given = Object.entries(parts).filter(([, value]) => value);
  return [`#${view}`, ...given.map(([name, value]) => `${name}=${encoded(value)}`)].join("&");
}

/** @type {(name: string, parts: BlobPart[]) => void} */
export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts));
  make("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/**
 * A time in the browser's time zone, such as `2026-01-31 14:05:00`.
 * @type {(seconds: number) => string}
 */
export function localTime(seconds) {
  const offset = new Date(seconds * 1000).getTimezoneOffset() * 60;
  return new Date((seconds - offset) * 1000).toISOString().slice(0, 19).replace("T", " ");
}
