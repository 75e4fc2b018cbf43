// The layouts of a lesson, and the check that a step is visible in each without scrolling.
import { lab } from "./harness.mjs";
import { sees, settled } from "./time.mjs";
import { id } from "./visitor.mjs";

export const LAYOUTS = {
  laptop: { width: 1366, height: 768 },
  phone: { width: 390, height: 844, isTouch: true },
  frame: { width: 680, height: 580, attribute: "data-embed" },
  projector: { width: 1920, height: 1080, isProjected: true },
};

/// Buttons that exist only after an action. `actions.test.mjs` finds them in each layout.
export const LATER = ["Start again", "Give it a vote", "stop"];

const POD = /^(\/registry\/pods\/[^/]+\/)(.+)$/;

/// Gives an open page another layout, which is much faster than preparing its step again.
export async function arrange(page, { width, height, isTouch, attribute, isProjected }) {
  page.cdp ??= await page.context().newCDPSession(page);
  await page.cdp.send("Emulation.setTouchEmulationEnabled", { enabled: Boolean(isTouch) });
  await page.setViewportSize({ width, height });
  const wasProjected = await page.evaluate((attribute) => {
    document.activeElement.blur();
    document.documentElement.toggleAttribute("data-embed", attribute === "data-embed");
    return document.documentElement.hasAttribute("data-projector");
  }, attribute);
  if (wasProjected !== Boolean(isProjected)) await page.keyboard.press("x");
  await page.evaluate(() => document.fonts.ready);
  await settled(page);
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
    labels.map((label) => [".step-controls", label]),
  );
  for (const actor of actors) {
    if (!missing.length) break;
    // Playwright regards a horizontal link as invisible, because its box has no height.
    if (actor.startsWith("link")) await id(page, actor).press("Enter");
    else await id(page, actor).click();
    await settled(page);
    missing = await hidden(
      page,
      missing.map(([, label]) => [".popover", label]),
    );
    await id(page, "popover-close").click();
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
    [".node-body"],
    [".goals .is-current"],
    [".lesson-end button"],
    [isDone ? ".lesson-after h3" : "#classroom-heading"],
    ...(hasCommands ? [["#terminal-input"]] : []),
    // Elsewhere, the text of a step scrolls together with its buttons.
    ...(layout === "laptop" && hasButtons && !isDone ? [[".run-button"]] : []),
    ...(hasCluster ? [] : [[".picture, space-time"]]),
    ...(hasCluster && step.symbols.includes("logs") ? [[".logs"]] : []),
    // At the end of a step, the logs have gone on, and show only their latest keys.
    ...(isDone && hasCluster
      ? []
      : names.things.map((it) => [".pictures", it])),
  ];
  const sizes = await page.evaluate(() => {
    const box = (selector) => document.querySelector(selector).getBoundingClientRect();
    const [picture, terminal, text] = [".stage", ".panel-terminal", ".lesson-pane"].map(box);
    const share = (picture.width * (picture.height + terminal.height)) / (innerWidth * innerHeight);
    // A phone gives half of its height to the text, or a third above a terminal.
    const isUpright = innerHeight > innerWidth;
    const textHeight = innerHeight / (terminal.height ? 3 : 2);
    const hasAnswer = document.querySelector(".advice, .time-waits");
    const scrolls = (it) =>
      it && (it.scrollHeight > it.clientHeight + 1 || it.scrollWidth > it.clientWidth + 1);
    return [
      share < (isUpright ? 1 / 3 : 1 / 2) &&
        `the picture has only ${picture.width} × ${picture.height}`,
      isUpright && !hasAnswer && text.height < textHeight - 1 && `the text has only ${text.height} px`,
      scrolls(document.documentElement) && "the page scrolls",
      scrolls(document.querySelector(".ideas")) && "the picture scrolls",
    ].filter(Boolean);
  });
  const labels = isDone ? [] : await missingLabels(page, names);
  return [...sizes, ...(await hidden(page, wanted)), ...labels].map((it) => `${layout}: ${it}`);
}

/// What the open step names and does not show, in all layouts.
export async function invisible(page, step) {
  await sees(page.locator(".ideas[aria-busy=true]"), "detached");
  const [names, found] = [await named(page, step), []];
  // The present layout comes first, because each change repaints the whole page.
  const isPresent = ([, { width }]) => Number(width === page.viewportSize().width);
  const layouts = Object.entries(LAYOUTS).sort((one, other) => isPresent(other) - isPresent(one));
  for (const [layout, settings] of layouts) {
    await arrange(page, settings);
    found.push(...(await problems(page, step, layout, names)));
  }
  return found;
}
