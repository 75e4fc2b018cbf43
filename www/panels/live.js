// Keeps a panel up to date with a route and the page's address, without taking the focus away.
import { address, faint, make, problem } from "./parts.js";

const HANDLERS = ["onclick", "oninput", "onpointermove", "onpointerleave"];

/**
 * Changes the children of `element` until they equal `wanted`.
 * @type {(element: Element, wanted: Node[]) => void}
 */
function patch(element, wanted) {
  while (element.childNodes.length > wanted.length) element.lastChild.remove();
  for (const [place, next] of wanted.entries()) {
    const old = element.childNodes[place];
    if (!old) element.append(next);
    else if (old.nodeName !== next.nodeName) old.replaceWith(next);
    else if (old instanceof Element && next instanceof Element) patchElement(old, next);
    else if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
  }
}

/** @type {(old: Element, next: Element) => void} */
function patchElement(old, next) {
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const name of HANDLERS) old[name] = next[name];
  if (old instanceof HTMLInputElement && next instanceof HTMLInputElement) {
    if (old.type === "range" || old !== document.activeElement) old.value = next.value;
  }
  patch(old, [...next.childNodes]);
}

/**
 * The parts of the page's address.
 * @type {() => Record<string, Bytes>}
 */
export function place() {
  const byte = (_, digits) => String.fromCharCode(Number.parseInt(digits, 16));
  const parts = [...location.hash.matchAll(/&(\w+)=([^&]*)/g)];
  return Object.fromEntries(parts.map((it) => [it[1], it[2].replace(/%([\da-f]{2})/gi, byte)]));
}

/**
 * The period in the page's address.
 * @type {(usual: number) => { seconds: number, until_ms?: number }}
 */
export function period(usual) {
  const whole = (text) => (/^\d{1,14}$/.test(text) ? Number(text) : undefined);
  const seconds = Math.min(Math.max(whole(place().seconds) ?? usual, 60), 86_400);
  return { seconds, until_ms: whole(place().until) };
}

/**
 * The page's address with some other parts.
 * @type {(parts: Record<string, Bytes | number>) => string}
 */
export const changed = (parts) =>
  address(location.hash.slice(1).split("&")[0], { ...place(), ...parts });

/**
 * Links that each give the part `name` of the address another value.
 * @type {(label: string, name: string, current: string | number,
 *   values: Record<string, string | number>) => HTMLElement}
 */
export function choices(ariaLabel, name, current, values) {
  const links = Object.entries(values).map(([label, value]) => {
    const ariaCurrent = value === current ? "true" : null;
    return make("a", { href: changed({ [name]: value }), ariaCurrent }, label);
  });
  return make("nav", { className: "pills", ariaLabel }, ...links);
}

/**
 * Says which members are missing from an answer.
 * @type {(all: Gathered<unknown>) => HTMLElement}
 */
export function missing({ members }) {
  const off = "records nothing: it runs an older release, or with --activity-history=false";
  const lines = members
    .filter(({ answer }) => !answer)
    .map(({ id, name, error }) =>
      faint(`${name || id} ${error ? "does not answer, so its figures are missing" : off}.`),
    );
  return make("div", { className: "missing", test: "missing" }, ...lines);
}

/**
 * Draws the answers of `route`, which it asks again after `pause` milliseconds and after a change
 * of the address. Returns a function that draws the last answer again.
 * @type {<Q, A>(host: Host, route: string, pause: number, request: () => Q,
 *   draw: (answer: A, asked: Q) => HTMLElement) => () => void}
 */
export function follow({ element, call, signal }, route, pause, request, draw) {
  let [content, error, wake] = [() => faint("Loading…"), undefined, () => {}];
  const show = () => patch(element, [error ? problem(error) : new Text(), content()]);
  const run = async () => {
    while (!signal.aborted) {
      const rested = new Promise((resolve) => {
        wake = () => resolve(undefined);
      });
      if (!document.hidden) {
        const asked = request();
        try {
          const answer = await call(route, Object(asked));
          [content, error] = [() => draw(answer, asked), undefined];
        } catch (failure) {
          error = failure;
        }
        if (!signal.aborted) show();
      }
      setTimeout(wake, pause);
      await rested;
    }
  };
  addEventListener("hashchange", () => wake(), { signal });
  document.addEventListener("visibilitychange", () => wake(), { signal });
  show();
  run();
  return show;
}
