// Runs in each page of a test before the page's own scripts, and stops what follows real time.
{
  // The conductor's clock advances only by a test's messages (`time.mjs`).
  const stopClock = () => {
    if (!self.name.startsWith("conductor")) return;
    let now = 0;
    performance.now = () => now;
    addEventListener("message", (event) => {
      if (!event.data.advanceClock) return;
      now += event.data.advanceClock;
      event.stopImmediatePropagation();
    });
  };
  // The workers start from a script in memory (www/boot.js).
  window.Blob = class extends Blob {
    constructor(parts, options) {
      super(options?.type === "text/javascript" ? [`(${stopClock})();`, ...parts] : parts, options);
    }
  };

  // Without a graphics card, an animation takes much of a core. With reduced motion, the page has
  // to stop animations itself.
  const sheet = new CSSStyleSheet({ media: "(prefers-reduced-motion: no-preference)" });
  sheet.replaceSync(`*, ::before, ::after {
    animation: none !important; transition: none !important; caret-animation: manual;
  }`);
  document.adoptedStyleSheets.push(sheet);
}
