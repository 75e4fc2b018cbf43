// Functions with which the tests click, type and read.
import { assert, lab, leader } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { comes, sees, settled } from "./time.mjs";

export const id = (page, name) => page.getByTestId(name);
export const node = (page, number) => id(page, `node-${number}`);
export const shown = (page, role) => page.locator(css.nodeWithRole(role));

/// Advances a cluster that has just started until the page shows its leader, and pauses it. Returns
/// the state.
export async function elected(page) {
  await lab(page).until({ state: { nodes: [{ role: "leader" }] } });
  // The members then write their names to the log.
  await lab(page).run(550);
  const state = await lab(page).state();
  await sees(node(page, leader(state).id).and(shown(page, "leader")));
  return state;
}

/// Advances time until two nodes lead, and pauses there. The older one steps down soon after.
export const untilTwoLeaders = (page) =>
  lab(page).until({ state: { nodes: [{ role: "leader" }, { role: "leader" }] } });

export const numbersBut = (state, ...out) =>
  state.nodes.map(({ id }) => id).filter((id) => !out.includes(id));

/// Presses keys, each when the page shows the effect of the one before.
export async function press(page, ...keys) {
  for (const key of keys) {
    await page.keyboard.press(String(key));
    await settled(page);
  }
}

/// Types a command into the terminal, lets time pass until its end, and returns its output.
export async function type(page, line, number) {
  if (number) await id(page, "terminal-node").selectOption(String(number));
  const before = await id(page, "run").count();
  await id(page, "terminal-input").fill(line);
  await id(page, "terminal-input").press("Enter");
  const run = id(page, "run").nth(before);
  await comes(run.and(page.locator(css.ENDED)));
  return { code: await run.getAttribute("data-code"), text: await run.locator("pre").innerText() };
}

export async function succeeds(page, line, number) {
  const { code, text } = await type(page, line, number);
  assert.equal(code, "0", `${line}: ${text}`);
  return text;
}

/// Moves the mouse from one point to another with its button down.
export async function draw(page, start, end) {
  await page.mouse.move(start.x, start.y);
  await page.mouse.down();
  await page.mouse.move(end.x, end.y, { steps: 8 });
  await page.mouse.up();
}

/// Drags from one node to another with the mouse, which cuts or mends the link.
export const drag = async (page, from, to) => draw(page, await place(page, from), await place(page, to));

/// The centre and the radius of a node in the window.
export async function place(page, number) {
  const box = await node(page, number).locator(css.NODE_BODY).boundingBox();
  return { x: box.x + box.width / 2, y: box.y + box.height / 2, radius: box.width / 2 };
}

/// Drags from one node to another with a finger.
export async function swipe(page, from, to) {
  await node(page, from).scrollIntoViewIfNeeded();
  await drawByTouch(page, await place(page, from), await place(page, to));
}

/// Moves a finger from one point to another.
export async function drawByTouch(page, start, end) {
  const session = await page.context().newCDPSession(page);
  const touch = (type, touchPoints) =>
    session.send("Input.dispatchTouchEvent", { type, touchPoints });
  await touch("touchStart", [start]);
  for (let step = 1; step <= 8; step += 1) {
    const along = (a, b) => a + ((b - a) * step) / 8;
    await touch("touchMove", [{ x: along(start.x, end.x), y: along(start.y, end.y) }]);
  }
  await touch("touchEnd", []);
}

/// All nodes run and have the same store.
export const agree = ({ nodes }) =>
  nodes.every((node) => node.up && Number.isInteger(node.store_hash)) &&
  new Set(nodes.map((node) => node.store_hash)).size === 1;

/// Opens the panel of a node by clicking it.
export async function openPanel(page, number) {
  await node(page, number).locator(css.NODE_BODY).click();
  await sees(id(page, "node-panel").and(page.locator(css.ofNode(number))));
}

/// The positions of message dots in the window that do not touch a node.
export async function dots(page) {
  return page.evaluate((css) => {
    const canvas = document.querySelector("[data-testid=message-canvas]");
    const area = canvas.getBoundingClientRect();
    const scale = canvas.width / area.width;
    const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
    const found = [];
    for (let y = 0; y < canvas.height; y += 2) {
      for (let x = 0; x < canvas.width; x += 2) {
        if (data[(y * canvas.width + x) * 4 + 3] < 128) continue;
        const at = { x: area.left + x / scale, y: area.top + y / scale };
        const known = found.find((dot) => Math.hypot(dot.x - at.x, dot.y - at.y) < 9);
        if (!known) found.push(at);
      }
    }
    const nodes = [...document.querySelectorAll(css.NODE_BODY)].map((body) => {
      const box = body.getBoundingClientRect();
      return { x: box.x + box.width / 2, y: box.y + box.height / 2, reach: box.width / 2 + 22 };
    });
    const isClear = (dot) =>
      nodes.every((node) => Math.hypot(dot.x - node.x, dot.y - node.y) > node.reach);
    return found.filter(isClear);
  }, css.inPage);
}
