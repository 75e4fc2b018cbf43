// The buttons of a lease, or the form that grants one.
import { typed } from "../values/bytes.js";
import { button, count, field, fill, form, input, row, stack, status } from "./parts.js";

/** @type {(host: Host, input: { lease?: string, keys?: number }) => void} */
export default function show({ element, call }, { lease, keys }) {
  const result = stack();
  if (!lease) {
    const ttl = input({
      type: "number",
      min: "1",
      max: "9000000000",
      value: "600",
      required: true,
    });
    const grant = async () => {
      const id = await call("manage", { grant_lease: { ttl: ttl.valueAsNumber } });
      fill(result, status(`Granted the lease ${id}.`));
    };
    const fields = [field("Time to live in seconds", ttl)];
    return fill(element, form("Grant a lease", "grant-lease", fields, grant), result);
  }
  const key = input({ className: "bytes", required: true });
  const attach = form("Attach", "attach-key", [field("Key to delete with it", key)], async () => {
    await call("manage", { attach_key: { lease, key: btoa(typed(key.value)) } });
    fill(result);
  });
  const question = `Revoke the lease ${lease}? This deletes its ${count(keys)}.`;
  const revoke = () => confirm(question) && call("manage", { revoke_lease: { lease } });
  const buttons = row(
    button("Renew", "renew-lease", () => call("manage", { renew_lease: { lease } })),
    button("Attach a key", "choose-key", () => {
      fill(result, attach);
      key.focus();
    }),
    button("Revoke", "revoke-lease", revoke),
  );
  buttons.classList.add("switches");
  fill(element, buttons, result);
}
