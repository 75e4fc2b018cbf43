// Makes the page as high as the part of the window that a phone's keyboard leaves. Safari does not
// do that for `interactive-widget=resizes-content`, and would scroll the picture out of sight.

/** Below this height in pixels, a lesson hides its text while the learner types. */
const LOW = 620;

/** @param {VisualViewport} viewport */
const follow = ({ height, scale }) => {
  const root = document.documentElement;
  // A zoom with two fingers also makes the visual viewport smaller.
  const visible = Math.round(height * scale);
  const isCovered = visible < innerHeight - 1;
  if (isCovered) root.style.setProperty("--visible-height", `${visible}px`);
  else root.style.removeProperty("--visible-height");
  root.toggleAttribute("data-low", visible < LOW);
  if (isCovered && scale === 1 && document.querySelector(".is-focused, .is-compact")) scrollTo(0, 0);
};

const viewport = window.visualViewport;
if (viewport) {
  follow(viewport);
  viewport.addEventListener("resize", () => follow(viewport));
}

/**
 * Whether an event is on the picture, the goal or the tabs of a page that has made room for the keyboard.
 * @param {Event} event
 */
const isAboveKeyboard = ({ target }) =>
  target instanceof Element &&
  target.matches("[data-low] :is(.is-focused, .is-compact):has(#terminal-input:focus) :is(.stage, .goals, .tabs) *") &&
  !target.closest("[data-terminal]");

// The layout changes when the input loses the focus. That must happen after the click, which would
// otherwise miss what the finger has touched.
document.addEventListener("mousedown", (event) => {
  if (isAboveKeyboard(event)) event.preventDefault();
});
document.addEventListener("click", (event) => {
  if (isAboveKeyboard(event)) document.getElementById("terminal-input")?.blur();
});

// Without this, the checker of types takes the file for no module.
export {};
