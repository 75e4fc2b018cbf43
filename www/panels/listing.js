// Draws the lines of a value or a difference, with the switches that both have.
import { managedFields } from "../values/decode.js";
import { button, fill, input, make, row, stack, tick } from "./parts.js";

/** How much is drawn at first, and after each click. */
const FIRST = { tokens: 10_000, letters: 50_000 };
const FURTHER = { tokens: 60_000, letters: 2_000_000 };

export const ESCAPES =
  "Not plain text: \\xNN is a byte, \\r a carriage return, and \\\\ a backslash.";

/** @type {(token: Token) => Node | string} */
function drawn([kind, text]) {
  if (kind === "" || kind === "line") return text;
  return kind === "mark" ? make("mark", {}, text) : make("span", { className: `t-${kind}` }, text);
}

/**
 * Draws the first lines into `element`, and returns it with a button for further ones.
 * @type {(element: HTMLElement, lines: Iterable<Line>) => HTMLElement}
 */
export function listing(element, lines) {
  let left = { ...FIRST };
  function* draw() {
    let previous;
    for (const { tokens, change } of lines) {
      if (previous?.localName === "span") previous.append("\n");
      previous = element.appendChild(make(change ?? "span"));
      left.tokens--;
      for (let [at, [kind, text]] of tokens.entries()) {
        // In a long line, the changed part must be in sight.
        if (text.length > 400 && tokens[at + 1]?.[0] === "mark") text = `… ${text.slice(-200)}`;
        if (text.length > 400 && tokens[at - 1]?.[0] === "mark") text = `${text.slice(0, 200)} …`;
        do {
          if (left.tokens <= 0 || left.letters <= 0) yield;
          const isPair = text.codePointAt(left.letters - 1) > 0xffff;
          const piece = text.slice(0, left.letters + Number(isPair));
          if (piece) previous.append(drawn([kind, piece]));
          text = text.slice(piece.length);
          left = { tokens: left.tokens - 1, letters: left.letters - piece.length };
        } while (text);
      }
      if (change) previous.append("\n");
    }
  }
  const steps = draw();
  const more = row(
    make("span", { className: "faint" }, "Only the beginning is shown."),
    button("Show more", "show-all", () => {
      left = { ...FURTHER };
      more.hidden = steps.next().done;
      if (more.hidden) element.focus();
    }),
  );
  return stack(element, !steps.next().done && more);
}

/** @typedef {{ reveals: boolean, isRaw: boolean, hasManaged: boolean }} Choices */

/**
 * What `draw` returns, and a row with the switches that apply to the values.
 * @type {(values: Decoded[], draw: (choices: Choices) => Node) => HTMLElement[]}
 */
export function switched(values, draw) {
  const content = stack();
  let reveals = false;
  const onchange = () =>
    fill(content, draw({ reveals, isRaw: raw.checked, hasManaged: managed.checked }));
  const [raw, managed] = [0, 1].map(() => input({ type: "checkbox", onchange }));
  const reveal = button("Show secrets", "reveal", () => {
    reveals = !reveals;
    reveal.textContent = reveals ? "Hide secrets" : "Show secrets";
    onchange();
  });
  onchange();
  const switches = row(
    values.some((it) => it.hasSecrets) && reveal,
    values.some(managedFields) && tick("Managed fields", managed),
    values.some((it) => it.tree || it.isEncrypted) && tick("As stored", raw),
  );
  switches.classList.add("switches");
  return [content, switches];
}
