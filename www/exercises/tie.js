// The line from the selected event of a run to its line of code in the editor.

const CURVE = 10;

/** The middle of an element, if its scrolling pane shows that. @type {(element: Element, pane: Element) => number | undefined} */
function visibleMiddle(element, pane) {
  const { top, height } = element.getBoundingClientRect();
  const frame = pane.getBoundingClientRect();
  const y = top + height / 2;
  return y > frame.top && y < frame.bottom ? y : undefined;
}

/**
 * The path in the window's coordinates. It is empty unless both ends are visible side by side.
 * @type {(badge: Element | undefined, list: Element) => string}
 */
export function tiePath(badge, list) {
  const line = document.querySelector(".cm-line.is-marked");
  if (!badge || !line) return "";
  const editor = line.closest(".cm-scroller");
  const from = visibleMiddle(line, editor);
  const to = visibleMiddle(badge, list);
  const left = editor.getBoundingClientRect().right;
  const card = list.getBoundingClientRect().left;
  if (from === undefined || to === undefined || card < left) return "";
  const x = (left + card) / 2;
  const down = Math.max(-CURVE, Math.min(CURVE, (to - from) / 2));
  const side = Math.abs(down);
  return `M${left} ${from}H${x - side}Q${x} ${from} ${x} ${from + down}V${to - down}` +
    `Q${x} ${to} ${x + side} ${to}H${badge.getBoundingClientRect().left}`;
}
