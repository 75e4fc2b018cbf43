// The ways to the laboratory's controls. A menu has its content only while it is open.
import * as css from "./selectors.mjs";
import { settled } from "./time.mjs";
import { id } from "./visitor.mjs";

/// The positions of the speed slider (`web/src/state/playback/speed.rs`).
const SPEEDS = ["0.001", "0.01", "0.05", "0.25", "1", "2", "4", "full"];
/// The forms that share an entry of "More requests", which is named after the first of them.
const FORM_GROUPS = [["put", "get"], ["grant", "keep-alive", "revoke"]];

export async function openMenu(page, menu) {
  if ((await id(page, menu).getAttribute("aria-expanded")) === "false") await id(page, menu).click();
  await id(page, `${menu}-menu`).waitFor();
}

/// Clicks an item of a menu, which closes it.
export async function choose(page, menu, item) {
  await openMenu(page, menu);
  await id(page, item).click();
}

/// Keeps a menu open during `work`, and returns its result. Afterwards, no control has the focus, so
/// that keys are shortcuts.
export async function inMenu(page, menu, work) {
  await openMenu(page, menu);
  const result = await work();
  await id(page, menu).press("Escape");
  await id(page, menu).blur();
  return result;
}

/// Shows a view beside the ring, by its tab or from "More".
export async function showView(page, name) {
  if (name === "key-order") {
    await showView(page, "keys");
    return id(page, "keys-in-order").click();
  }
  await id(page, "more-views").waitFor();
  if (!(await id(page, `view-${name}`).count())) await openMenu(page, "more-views");
  return id(page, `view-${name}`).click();
}

export const chooseSpeed = (page, speed) =>
  inMenu(page, "speed", () => id(page, "speed-range").fill(String(SPEEDS.indexOf(speed))));

/// Opens the side panel, unless it is open, and returns the list of events.
export async function openEvents(page) {
  await settled(page);
  if (!(await id(page, "side-panel").count())) await id(page, "events").click();
  return id(page, "feed");
}

/// Shows or hides the events of a topic.
export const toggleTopic = (page, topic) =>
  inMenu(page, "feed-filter", () => id(page, `feed-filter-${topic}`).click());

/// Opens the form of a request in the side panel.
export async function openForm(page, form) {
  const group = FORM_GROUPS.find((forms) => forms.includes(form));
  await choose(page, "more-requests", `request-${group?.[0] ?? form}`);
  if (group) await id(page, `form-${form}`).click();
}

/// Waits until Settings says that the data is in this place: "browser" or "memory".
export const storesIn = (page, kind) => inMenu(page, "settings", () => page.locator(css.storage(kind)).waitFor());

/// Starts a new cluster of this size, with the same seed unless one is given.
export async function startOver(page, nodes, seed) {
  await openMenu(page, "settings");
  if (seed) await id(page, "seed-input").fill(seed);
  await id(page, "node-count").selectOption(String(nodes));
  await id(page, "restart-same").click();
}
