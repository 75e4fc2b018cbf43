// Previews and carries out what `coracle ctl undo` would do for a key or a prefix.
import { betweenRevisions } from "./difference.js";
import { count, faint, fill, keyName, make, stack, status } from "./parts.js";
import { list, showPlan } from "./plan.js";

/** The keys and the bytes of their names in a preview, which the page holds in memory. */
const KEYS = 200_000;
const NAME_BYTES = 64 << 20;

/**
 * @type {(host: Host, target: { prefix: string, is_key: boolean, revision: number },
 *   canWrite: boolean) => Promise<void>}
 */
export async function showUndo(host, target, canWrite) {
  const [{ revision }, all, progress] = [target, [], status("Comparing…")];
  fill(host.element, progress);
  let [from, bytes] = [undefined, 0];
  do {
    const page = await host.call("undo-plan", { ...target, from });
    all.push(...page.steps);
    for (const { key } of page.steps) bytes += key.length;
    if (all.length > KEYS || bytes > NAME_BYTES) {
      throw new Error("Too many keys differ. Choose a longer prefix, or use coracle ctl undo.");
    }
    progress.textContent = `Comparing: ${count(all.length, "difference")} so far…`;
    from = page.next;
  } while (from);
  const skipped = all.filter((it) => it.reason);
  const why = ({ key, reason }) => make("span", {}, keyName(atob(key)), `: ${reason}`);
  const write = (steps) =>
    host.call("undo", { revision, keys: steps.map((it) => [it.key, it.seen]) });
  showPlan(host, {
    verb: "Bring back",
    steps: all.filter((it) => !it.reason),
    notes: [
      skipped.length > 0 && stack(faint(`Skip ${count(skipped.length)}`), list(skipped, why)),
    ],
    difference: ({ key }) => betweenRevisions(host, key, [0, revision]),
    write: canWrite && write,
  });
}
