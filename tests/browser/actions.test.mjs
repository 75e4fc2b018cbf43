// Tests the actions beside nodes, links, clients and messages, in each layout.
import { test } from "node:test";
import { assert, browser, eventually, lab, leader, open, violations } from "./harness.mjs";
import { LATER, LAYOUTS, arrange, drawn, hidden } from "./layouts.mjs";
import { begin } from "./learner.mjs";
import { PATIENCE, id, node, visitor } from "./visitor.mjs";

/// The maximum distance between an element and its actions, in pixels.
const NEAR = 60;

/// The box of an element. It has none in the moment in which a picture replaces it.
async function boxOf(page, element) {
  for (let tries = 0; tries < 10; tries += 1) {
    const box = await element.boundingBox();
    if (box) return box;
    await drawn(page);
  }
  assert.fail(`${element} is not shown`);
}

/// Clicks the middle of an element, and returns its box.
async function clickMiddle(page, element) {
  const box = await boxOf(page, element);
  await page.mouse.click(box.x + box.width / 2, box.y + box.height / 2);
  await drawn(page);
  return box;
}

/// Advances the paused clock until no message is in the middle of a link, where it takes the click.
async function uncover(page, link) {
  for (let tries = 0; tries < 10; tries += 1) {
    await clickMiddle(page, link);
    const isCovered = await id(page, "message-panel").isVisible();
    await id(page, "popover-close").click();
    if (!isCovered) return;
    await lab(page).run(7);
  }
  assert.fail("messages always cover the link");
}

/// Clicks an element, and returns the button with this label from the actions beside it.
async function action(page, element, label) {
  const box = await clickMiddle(page, element);
  assert.deepEqual(await hidden(page, [[".popover"], [".popover button", label]]), []);
  const popover = await id(page, "popover").boundingBox();
  const gap = (start, size) =>
    Math.max(popover[start] - box[start] - box[size], box[start] - popover[start] - popover[size]);
  assert.ok(Math.max(gap("x", "width"), gap("y", "height")) < NEAR, `${label} is far away`);
  return id(page, "popover").getByRole("button", { name: new RegExp(`^${label}`) });
}

const body = (page, number) => node(page, number).locator(".node-body");

test("in each layout, actions open beside nodes, links, clients and messages", async (t) => {
  const page = await open(await browser(t), "#course");
  const coracle = lab(page);
  const [restart, promote, stop] = LATER;
  for (const [name, layout] of Object.entries(LAYOUTS)) {
    await arrange(page, layout);
    await begin(page, "operations", "learner");
    await (await action(page, body(page, 1), "Crash")).click();
    await node(page, 1).and(page.locator("[data-condition=down]")).waitFor();
    await (await action(page, body(page, 1), restart)).click();
    await uncover(page, id(page, "link-2-3"));
    await (await action(page, id(page, "link-2-3"), "Cut")).first().click();
    await eventually(page, `a cut link (${name})`, ({ links }) => links.length === 2);
    await coracle.act({ heal: true });
    await coracle.run(2_000);
    await coracle.act({ add_learner: true });
    await coracle.until({ state: { nodes: [{ role: "learner", revision: "3" }] } });
    await node(page, 4).and(page.locator("[data-role=learner]")).waitFor();
    await action(page, body(page, 4), promote);
    await page.keyboard.press("Escape");

    await id(page, "hint").focus();
    await page.keyboard.type("put a 1\n");
    await coracle.run(5);
    await (await action(page, page.locator(".tag", { hasText: "put a=1" }), "Drop it")).click();
    await id(page, "message-panel").getByText("no longer on the way").waitFor();

    await begin(page, "locks", "paused-holder");
    await id(page, "run-button").click();
    await coracle.run(100);
    await id(page, "picture-stop").waitFor();
    assert.deepEqual(await hidden(page, [[".pictures button", stop]]), [], name);
    await (await action(page, id(page, "client-11"), "Pause")).click();
    await coracle.until({ clients: [{ id: 11, condition: "paused" }] });
    await (await action(page, body(page, 2), "More")).click();
    await id(page, "popover").getByTestId("action-lose-disk").waitFor();
    assert.deepEqual(await violations(page), [], name);
  }
});

test("the keyboard opens the actions of a node, and returns to it", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "elections", "failover", { pause: false });
  const first = leader(await lab(page).state()).id;
  await node(page, first).focus();
  await page.keyboard.press("Enter");
  await page.locator("#panel-inspect:focus").waitFor({ state: "attached" });
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await node(page, first).and(page.locator("[data-condition=down]:focus")).waitFor();
  await id(page, "popover").waitFor({ state: "detached" });
});

test("a command that is typed after a click on a node goes to the terminal", async (t) => {
  const { page, first } = await visitor(t);
  const lines = ["put /a 1", "del /a", "get /a", "lease list", "endpoint status", "compaction 2"];
  for (const [number, line] of lines.entries()) {
    // On a narrow page, the terminal is behind a tab.
    if (number === 3) await page.setViewportSize(LAYOUTS.phone);
    await body(page, first).click();
    await page.keyboard.type(`${line}\n`);
    await page.locator("[data-testid=run][data-code='0']").nth(number).waitFor(PATIENCE);
  }
  const { actions } = JSON.parse(await lab(page).save());
  assert.deepEqual(
    actions.map(([, action]) => action.exec?.line ?? action),
    lines,
  );

  // This step has no terminal until the learner types.
  await begin(page, "elections", "failover", { pause: false });
  await body(page, 1).click();
  await page.keyboard.type("del /a");
  assert.equal(await id(page, "terminal-input").inputValue(), "del /a");
});

const phone = (t) => browser(t, { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });

async function tapMiddle(page, element) {
  const box = await boxOf(page, element);
  await page.touchscreen.tap(box.x + box.width / 2, box.y + box.height / 2);
  await drawn(page);
}

test("while time runs, a tap on a leader's link opens the link and no heartbeat", async (t) => {
  const page = await open(await phone(t), "#course");
  await begin(page, "raft-changes", "deaf-leader", { pause: false });
  const first = leader(await lab(page).state()).id;
  const link = id(page, `link-${first === 1 ? "1-2" : `1-${first}`}`).locator(".link-hit");
  for (let turn = 0; turn < 10; turn += 1) {
    await tapMiddle(page, link);
    assert.ok(await id(page, "link-panel").isVisible(), `tap ${turn}`);
    await id(page, "popover-close").tap();
  }
});

test("in a lesson, time continues after the card of a message that has paused it", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "operations", "learner", { pause: false });
  // A message then stays under the pointer until the click.
  await lab(page).act({ network: { delay_ms: 200 } });
  await lab(page).speed(0.01);
  // The page adopts the speed of a script after some frames. An earlier pause would end at 1×.
  await id(page, "speed-1").and(page.locator("[aria-pressed=false]")).waitFor(PATIENCE);
  await id(page, "hint").focus();
  await page.keyboard.type("put a 1\n");
  const tag = page.locator(".tag", { hasText: "put a=1" });
  await tag.waitFor();
  const pauses = async () => {
    await clickMiddle(page, tag);
    await id(page, "message-panel").waitFor();
    await eventually(page, "a pause", ({ paused }) => paused);
  };
  const closings = [
    () => id(page, "popover-close").click(),
    () => page.keyboard.press("Escape"),
    () => node(page, 1).press("Enter"),
  ];
  for (const close of closings) {
    await pauses();
    await close();
    await eventually(page, `time after ${close}`, ({ paused }) => !paused);
  }

  // The learner's own pause remains.
  await id(page, "popover-close").click();
  await id(page, "pause").click();
  await pauses();
  await id(page, "popover-close").click();
  await drawn(page);
  assert.equal((await lab(page).state()).paused, true);
});

test("a late report of a pause does not undo the click that has ended it", async (t) => {
  const page = await open(await browser(t), "#course");
  await begin(page, "operations", "learner", { pause: false });
  await eventually(page, "time", ({ paused }) => !paused);
  const shown = await page.evaluate(async () => {
    const button = () => document.querySelector("[data-testid=pause]");
    const frame = () => new Promise(requestAnimationFrame);
    button().click();
    // The request leaves in a microtask, and its report waits while the page is busy.
    for (let turn = 0; turn < 100; turn += 1) await Promise.resolve();
    for (const end = Date.now() + 300; Date.now() < end; );
    button().click();
    await frame();
    const states = new Set();
    for (let count = 0; count < 10; count += 1) {
      await frame();
      states.add(button().dataset.paused);
    }
    return [...states];
  });
  assert.deepEqual(shown, ["false"]);
});

test("above a phone's keyboard, a tap opens the actions of a node or a client", async (t) => {
  const page = await open(await phone(t), "#course");
  await page.setViewportSize({ width: 390, height: 500 });
  for (const [lesson, step, name] of [
    ["transactions", "compare-and-swap", "node-3"],
    ["locks", "paused-holder", "client-11"],
  ]) {
    await begin(page, lesson, step);
    // A client moves to its place when the picture has loaded.
    await page.locator(".ideas[aria-busy=false]").waitFor();
    await id(page, "terminal-input").focus();
    await id(page, "next").waitFor({ state: "hidden" });
    await drawn(page);
    await tapMiddle(page, id(page, name));
    await id(page, "next").waitFor();
    assert.deepEqual(await hidden(page, [[".popover"], [".popover button", "Crash"]]), [], name);
  }
});

test("a click on the terminal in the picture gives it the focus", async (t) => {
  const page = await open(await browser(t));
  await clickMiddle(page, id(page, "you").locator("rect"));
  await page.locator("#terminal-input:focus").waitFor();
});
