// The layouts of a lesson, and the check that a step is visible in each without scrolling.
import { assert, inTime, lab } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { sees, settled } from "./time.mjs";
import { id } from "./visitor.mjs";

export const LAYOUTS = {
  laptop: { width: 1366, height: 768 },
  phone: { width: 390, height: 844, isTouch: true },
  frame: { width: 680, height: 580, attribute: "data-embed" },
  projector: { width: 1920, height: 1080, isProjected: true },
};

/// The smallest windows that must be free of overlapping labels and covered controls.
export const SMALL_WINDOWS = {
  laptop: { width: 1280, height: 720 },
  // A phone's browser leaves this much to a page.
  phone: { ...LAYOUTS.phone, height: 664 },
  frame: { ...LAYOUTS.frame, width: 800 },
  projector: { width: 1280, height: 720, isProjected: true },
};

/// Buttons that exist only after an action. `actions.test.mjs` finds them in each layout.
export const LATER = ["Restart", "Promote", "stop"];

const POD = /^(\/registry\/pods\/[^/]+\/)(.+)$/;

/// Gives an open page another layout, which is much faster than preparing its step again.
export async function arrange(page, layout) {
  const { width, height, isTouch, attribute, isProjected } = layout;
  page.layout = layout;
  page.cdp ??= await page.context().newCDPSession(page);
  // Changes that arrive together need only one layout pass.
  await Promise.all([
    page.cdp.send("Emulation.setTouchEmulationEnabled", { enabled: Boolean(isTouch) }),
    page.setViewportSize({ width, height }),
    page.evaluate(([isEmbedded, isProjected]) => {
      const root = document.documentElement;
      document.activeElement.blur();
      root.toggleAttribute("data-embed", isEmbedded);
      if (root.hasAttribute("data-projector") === isProjected) return;
      document.body.dispatchEvent(new KeyboardEvent("keydown", { key: "x", altKey: true, bubbles: true }));
    }, [attribute === "data-embed", Boolean(isProjected)]),
  ]);
  const found = await inTime("a new layout", page.evaluate(async () => {
    await document.fonts.ready;
    await window.coracle.settled();
    return [innerWidth, innerHeight, document.documentElement.hasAttribute("data-projector")];
  }));
  assert.deepEqual(found, [width, height, Boolean(isProjected)], "the page has not taken the layout");
}

/// In the page: those of the wanted `[selector, text]` that are not wholly in view. With a text,
/// one of the selector's elements must show it. Without, all its elements must be in view.
function outOfView(wanted) {
  const isInView = (element, box) => {
    const isIn = ({ left, top, right, bottom }) =>
      box.left >= left - 1 &&
      box.top >= top - 1 &&
      box.right <= right + 1 &&
      box.bottom <= bottom + 1;
    for (let outer = element; outer; outer = outer.parentElement) {
      const { overflow, position } = getComputedStyle(outer);
      const clips = outer !== element && overflow !== "visible";
      if (clips && !isIn(outer.getBoundingClientRect())) return false;
      if (position === "fixed") break;
    }
    const isShown = element.checkVisibility({ visibilityProperty: true });
    return (
      isShown && box.width > 0 && isIn({ left: 0, top: 0, right: innerWidth, bottom: innerHeight })
    );
  };
  const shows = (element, text) => {
    const all = [element, ...element.querySelectorAll("*")].filter((it) =>
      it.textContent.includes(text),
    );
    const innermost = all.filter((it) => !all.some((other) => other !== it && it.contains(other)));
    return innermost.some((it) => isInView(it, it.getBoundingClientRect()));
  };
  return wanted.filter(([selector, text]) => {
    const found = [...document.querySelectorAll(selector)];
    if (text) return !found.some((element) => shows(element, text));
    return !found.length || !found.every((it) => isInView(it, it.getBoundingClientRect()));
  });
}

export const hidden = (page, wanted) => page.evaluate(outOfView, wanted);

/// The plain texts and the code spans of a lesson's formatted text.
function pieces(texts, found = { plain: [], code: [] }) {
  for (const { plain, element, link } of texts) {
    if (plain) found.plain.push(plain);
    if (element?.[0] === "code") found.code.push(element[1][0].plain);
    else if (element ?? link) pieces((element ?? link)[1], found);
  }
  return found;
}

/// What the text, the goals and the hints of a step name: controls, keys and clients.
async function named(page, { text, task }) {
  const { plain, code } = pieces([
    ...text,
    ...task.goals.flatMap(({ say }) => say),
    ...task.hints.flat(),
  ]);
  const quoted = [...plain.join(" ").matchAll(/["“]([A-Z][a-z ]+|stop)["”]/g)].map((it) => it[1]);
  const keys = (
    await lab(page)
      .keys()
      .catch(() => ({ keys: [] }))
  ).keys.map(({ key }) => key);
  const clients = await lab(page).clients();
  return {
    labels: [...quoted, ...code.filter((it) => it.endsWith("×"))].filter(
      (it) => !LATER.includes(it),
    ),
    things: code
      .filter((it) => keys.includes(it) || clients.some(({ name }) => name === it))
      // The picture of Kubernetes shows the prefix of the pods once, above their names.
      .flatMap((it) => (task.show.includes("kubernetes") && POD.exec(it)?.slice(1)) || it),
    actors: [...clients.map((it) => `client-${it.id}`), "node-1", "node-2", "node-3", "link-2-3"],
  };
}

/// The labels that are neither beside the picture nor among the actions of an element in it.
async function missingLabels(page, { labels, actors }) {
  let missing = await hidden(
    page,
    labels.map((label) => [css.STEP_CONTROLS, label]),
  );
  for (const actor of actors) {
    if (!missing.length) break;
    // Playwright regards a horizontal link as invisible, because its box has no height.
    if (actor.startsWith("link")) await id(page, actor).press("Enter");
    else await id(page, actor).click();
    await settled(page);
    missing = await hidden(
      page,
      missing.map(([, label]) => [css.POPOVER, label]),
    );
    await id(page, "popover-close").click();
    // The next step must not start with a hover effect.
    await page.mouse.move(0, 0);
  }
  return missing;
}

/// What is wrong with the present layout of a step.
async function problems(page, step, layout, names) {
  const isDone = (await id(page, "lesson").getAttribute("data-state")) === "done";
  const hasCommands = step.task.solution.some(({ exec }) => exec);
  const hasCluster = step.task.show.includes("cluster");
  const hasButtons = step.text.some(({ buttons }) => buttons);
  const wanted = [
    [css.NODE_BODY],
    [css.CURRENT_GOAL],
    [css.STEP_NAVIGATION],
    [isDone ? css.CONCLUSION_TITLE : css.HEADING],
    ...(hasCommands ? [[css.TERMINAL_INPUT]] : []),
    // Elsewhere, the text of a step scrolls together with its buttons.
    ...(layout === "laptop" && hasButtons && !isDone ? [[css.RUN_BUTTON]] : []),
    ...(hasCluster ? [] : [[css.ANY_PICTURE]]),
    ...(hasCluster && step.symbols.includes("logs") ? [[css.LOGS]] : []),
    // At the end of a step, the logs have gone on, and show only their latest keys.
    ...(isDone && hasCluster
      ? []
      : names.things.map((it) => [css.PICTURES, it])),
  ];
  const sizes = await page.evaluate((css) => {
    const box = (selector) => document.querySelector(selector).getBoundingClientRect();
    const [picture, terminal, text] = [css.STAGE, css.TERMINAL, css.LESSON_PANE].map(box);
    const share = (picture.width * (picture.height + terminal.height)) / (innerWidth * innerHeight);
    // A phone gives half of its height to the text, or a third above a terminal or an answer.
    const isUpright = innerHeight > innerWidth;
    const textHeight = innerHeight / (terminal.height || document.querySelector(css.FEEDBACK) ? 3 : 2);
    const scrolls = (it) =>
      it && (it.scrollHeight > it.clientHeight + 1 || it.scrollWidth > it.clientWidth + 1);
    return [
      share < (isUpright ? 1 / 3 : 1 / 2) &&
        `the picture has only ${picture.width} × ${picture.height}`,
      isUpright && text.height < textHeight - 1 && `the text has only ${text.height} px`,
      scrolls(document.documentElement) && "the page scrolls",
      scrolls(document.querySelector(css.IDEAS)) && "the picture scrolls",
    ].filter(Boolean);
  }, css.inPage);
  const labels = isDone ? [] : await missingLabels(page, names);
  return [...sizes, ...(await hidden(page, wanted)), ...labels].map((it) => `${layout}: ${it}`);
}

/// Returns a check for the open step. Given the name of the current layout, the check lists what the
/// step mentions but does not show.
export async function visibilityCheck(page, step) {
  await sees(page.locator(css.IDEAS_LOADING), "detached");
  const names = await named(page, step);
  return (layout) => problems(page, step, layout, names);
}
