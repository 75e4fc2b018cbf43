// Shows what an import or an undo would change, and carries it out after a click.
import {
  button,
  count,
  faint,
  fill,
  input,
  keyName,
  make,
  opens,
  problem,
  row,
  stack,
  status,
  tick,
} from "./parts.js";

/**
 * @typedef {{ key: string, value?: string, action: string }} Step
 * @typedef {object} Plan
 * @property {string} verb
 * @property {Step[]} steps
 * @property {import("./parts.js").Content[]} notes
 * @property {(step: Step) => Promise<Node>} difference
 * @property {(steps: Step[]) => Promise<string[]>} [write] Returns the keys that it has skipped.
 */

/** The keys and the bytes in one request, and the keys in a list. */
const BATCH_KEYS = 128;
const BATCH_BYTES = 256 << 10;
const LISTED = 100;
const ACTIONS = { create: "Create", change: "Change", empty: "Empty", delete: "Delete" };

/** @type {<T extends { key: string, value?: string }>(all: T[]) => T[][]} */
export function batches(all) {
  const found = [];
  let bytes = Number.POSITIVE_INFINITY;
  for (const it of all) {
    const size = it.key.length + (it.value?.length ?? 0);
    if (bytes + size > BATCH_BYTES || found.at(-1).length === BATCH_KEYS) {
      found.push([]);
      bytes = 0;
    }
    found.at(-1).push(it);
    bytes += size;
  }
  return found;
}

/** @type {<T>(all: T[], item: (it: T) => Node) => HTMLElement} */
export function list(all, item) {
  const items = all.slice(0, LISTED).map((it) => make("li", {}, item(it)));
  const rest = all.length > LISTED && faint(`and ${count(all.length - LISTED, "more key")}`);
  return stack(make("ul", { className: "found is-short", tabIndex: 0 }, ...items), rest);
}

/** @type {(host: Host, plan: Plan) => void} */
export function showPlan({ element }, plan) {
  const { verb, steps, notes, difference, write } = plan;
  if (steps.length === 0) return fill(element, status("There is nothing to change."), ...notes);
  const item = (step) =>
    opens([keyName(atob(step.key))], async (inner) => fill(inner, await difference(step)));
  const [wanted, title] = [{}, status()];
  const describe = () => {
    const counts = Object.keys(ACTIONS).map((action) => {
      const own = steps.filter((it) => it.action === action).length;
      return own > 0 && wanted[action].checked && `${action} ${count(own)}`;
    });
    const effect = counts.filter(Boolean).join(", ") || "change no key";
    title.textContent = `This would ${effect}. Nothing is written yet.`;
  };
  const groups = Object.entries(ACTIONS).map(([action, label]) => {
    const own = steps.filter((it) => it.action === action);
    wanted[action] = input({ type: "checkbox", checked: true, onchange: describe });
    const title = tick(`${label} ${count(own.length)}`, wanted[action]);
    return own.length > 0 && stack(title, list(own, item));
  });
  const start = () =>
    carryOut(
      element,
      plan,
      steps.filter((it) => wanted[it.action].checked),
    );
  const apply = Object.assign(button(verb, "apply", start), { className: "primary" });
  const end = write
    ? row(
        apply,
        button("Cancel", "cancel-plan", () => fill(element)),
      )
    : faint("This console is read-only. --console-write permits this change.");
  describe();
  fill(
    element,
    make("div", { className: "stack plan", test: "plan" }, title, end, ...groups, ...notes),
  );
}

/** @type {(element: HTMLElement, plan: Plan, steps: Step[]) => Promise<void>} */
async function carryOut(element, { write }, steps) {
  const progress = Object.assign(status("Writing…"), { tabIndex: -1 });
  const [skipped, warning] = [[], faint("Leaving this view stops the work.")];
  fill(element, progress, warning);
  progress.focus();
  let done = 0;
  try {
    for (const batch of batches(steps)) {
      skipped.push(...(await write(batch)));
      done += batch.length;
      progress.textContent = `Writing: ${done.toLocaleString("en")} of ${count(steps.length)}…`;
    }
    progress.textContent = `Done: changed ${count(done - skipped.length)}.`;
  } catch (error) {
    progress.textContent =
      `Stopped after ${count(done)}; some of the next keys may be written too. ` +
      "Start again to see what remains.";
    progress.after(problem(error));
  }
  if (skipped.length > 0) {
    const reason = "that changed after the preview, or that you may not write";
    const title = faint(`Skipped ${count(skipped.length)} ${reason}:`);
    warning.after(
      title,
      list(skipped, (key) => keyName(atob(key))),
    );
  }
  warning.remove();
}
