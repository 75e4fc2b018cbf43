// Shows a value in the form that suits its format.
import { escaped, plain, toArray } from "../values/bytes.js";
import { decode, likeKubectl } from "../values/decode.js";
import { highlight, print } from "../values/print.js";
import { ESCAPES, listing, switched } from "./listing.js";
import { button, download, faint, fill, make, stack } from "./parts.js";

/** @typedef {{ key: string, value: string, mod_revision: number }} KeyValue */

/** @type {(host: Host, kv: KeyValue) => Promise<void>} */
export default async function showValue({ element, signal }, { key, value, mod_revision }) {
  const note = (text) => make("p", { className: "faint", test: "value" }, text);
  if (!value) return fill(element, note("The value is empty."));
  const decoded = await decode(atob(key), atob(value));
  signal.throwIfAborted();
  const { bytes, format, tree, source, syntax } = decoded;
  const [content, switches] = switched([decoded], ({ reveals, isRaw, hasManaged }) => {
    const frame = make("pre", { className: "key-value", test: "value", tabIndex: 0 });
    if (tree && !isRaw) {
      const shown = likeKubectl(decoded, hasManaged, mod_revision);
      return listing(frame, source ? highlight(decoded, reveals) : print(shown, syntax, reveals));
    }
    if (decoded.isEncrypted && !isRaw) {
      return note("This value is encrypted. Read it through the API server, with kubectl.");
    }
    if (decoded.hasSecrets && !reveals) return note("Hidden: the value may contain secrets.");
    const text = plain(bytes);
    const lines = listing(frame, [{ tokens: [["", text ?? escaped(bytes)]] }]);
    return stack(lines, text === undefined && faint(ESCAPES));
  });
  const save = () => download(`value-${mod_revision}.bin`, [toArray(bytes)]);
  switches.prepend(make("span", { className: "faint", test: "format" }, format));
  switches.append(button("Download", "download", save));
  // A key that changes often must remain readable.
  const top = element.querySelector("pre")?.scrollTop;
  fill(element, switches, content);
  if (top) element.querySelector("pre")?.scrollTo({ top });
}
