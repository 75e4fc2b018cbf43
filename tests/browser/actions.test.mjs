// Tests the actions beside nodes, links, clients and messages, in each layout.
import { test } from "node:test";
import { assert, lab, leader, violations } from "./harness.mjs";
import { LATER, LAYOUTS, arrange, hidden } from "./layouts.mjs";
import { begin } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, visitor } from "./tabs.mjs";
import { comes, eventually, sees, settled, tick, withoutEngine } from "./time.mjs";
import { id, node } from "./visitor.mjs";

/// The maximum distance between an element and its actions, in pixels.
const NEAR = 60;

async function boxOf(page, element) {
  await settled(page);
  return element.boundingBox();
}

/// Clicks the middle of an element, and returns its box.
async function clickMiddle(page, element) {
  const box = await boxOf(page, element);
  await page.mouse.click(box.x + box.width / 2, box.y + box.height / 2);
  await settled(page);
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

/// Clicks an element, and returns the button with this label from the actions beside it. Its
/// accessible name begins with `name`.
async function action(page, element, label, name = label) {
  const box = await clickMiddle(page, element);
  assert.deepEqual(await hidden(page, [[css.POPOVER], [`${css.POPOVER} button`, label]]), []);
  const popover = await id(page, "popover").boundingBox();
  const gap = (start, size) =>
    Math.max(popover[start] - box[start] - box[size], box[start] - popover[start] - popover[size]);
  assert.ok(Math.max(gap("x", "width"), gap("y", "height")) < NEAR, `${label} is far away`);
  return id(page, "popover").getByRole("button", { name: new RegExp(`^${name}`) });
}

const body = (page, number) => node(page, number).locator(css.NODE_BODY);

test("in each layout, actions open beside nodes, links, clients and messages", async (t) => {
  const page = await openPage(t, "#course");
  const coracle = lab(page);
  const [restart, promote, stop] = LATER;
  for (const [name, layout] of Object.entries(LAYOUTS)) {
    await arrange(page, layout);
    await begin(page, "operations", "learner");
    await (await action(page, body(page, 1), "Crash")).click();
    await sees(node(page, 1).and(page.locator(css.condition("down"))));
    await (await action(page, body(page, 1), restart)).click();
    await uncover(page, id(page, "link-2-3"));
    await (await action(page, id(page, "link-2-3"), "Both", "Cut both")).click();
    await eventually(page, `a cut link (${name})`, ({ links }) => links.length === 2);
    await coracle.act({ heal: true });
    await coracle.run(2_000);
    await coracle.act({ add_learner: true });
    await coracle.until({ state: { nodes: [{ role: "learner", revision: "3" }] } });
    await sees(node(page, 4).and(page.locator(css.role("learner"))));
    await action(page, body(page, 4), promote);
    await page.keyboard.press("Escape");

    await id(page, "hint").focus();
    await page.keyboard.type("put a 1\n");
    await coracle.run(5);
    await (await action(page, page.locator(css.MESSAGE_LABEL, { hasText: "put a=1" }), "Drop")).click();
    await sees(id(page, "message-panel").getByText("no longer in flight"));

    await begin(page, "locks", "paused-holder");
    await id(page, "run-button").click();
    await coracle.run(100);
    await sees(id(page, "picture-stop"));
    assert.deepEqual(await hidden(page, [[".pictures button", stop]]), [], name);
    await (await action(page, id(page, "client-11"), "Pause")).click();
    await coracle.until({ clients: [{ id: 11, condition: "paused" }] });
    await (await action(page, body(page, 2), "More")).click();
    await sees(id(page, "popover").getByTestId("action-lose-disk"));
    assert.deepEqual(await violations(page), [], name);
  }
});

test("the keyboard opens the actions of a node, and returns to it", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "elections", "failover", { pause: false });
  const first = leader(await lab(page).state()).id;
  await node(page, first).focus();
  await page.keyboard.press("Enter");
  await sees(page.locator("#panel-inspect:focus"), "attached");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await sees(node(page, first).and(page.locator("[data-condition=down]:focus")));
  await sees(id(page, "popover"), "detached");
});

test("a command that is typed after a click on a node goes to the terminal", async (t) => {
  const { page, first } = await visitor(t);
  const lines = ["put /a 1", "del /a", "get /a", "lease list", "endpoint status", "compaction 2"];
  for (const [number, line] of lines.entries()) {
    // On a narrow page, the terminal is behind a tab.
    if (number === 3) await page.setViewportSize(LAYOUTS.phone);
    await body(page, first).click();
    await page.keyboard.type(`${line}\n`);
    await comes(page.locator("[data-testid=run][data-code='0']").nth(number));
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

const PHONE = { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true };

async function tapMiddle(page, element) {
  const box = await boxOf(page, element);
  await page.touchscreen.tap(box.x + box.width / 2, box.y + box.height / 2);
  await settled(page);
}

test("while time runs, a tap on a leader's link opens the link and no heartbeat", async (t) => {
  const page = await openPage(t, "#course", PHONE);
  await begin(page, "raft-changes", "deaf-leader", { pause: false });
  const first = leader(await lab(page).state()).id;
  const link = id(page, `link-${first === 1 ? "1-2" : `1-${first}`}`).locator(css.LINK_TARGET);
  for (let turn = 0; turn < 10; turn += 1) {
    await tick(page);
    await tapMiddle(page, link);
    assert.ok(await id(page, "link-panel").isVisible(), `tap ${turn}`);
    await id(page, "popover-close").tap();
  }
});

test("in a lesson, time continues after the card of a message that has paused it", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "operations", "learner", { pause: false });
  // A message then stays under the pointer until the click.
  await lab(page).act({ network: { delay_ms: 200 } });
  await lab(page).speed(0.01);
  await sees(id(page, "speed-1").and(page.locator("[aria-pressed=false]")));
  await id(page, "hint").focus();
  await page.keyboard.type("put a 1\n");
  const tag = page.locator(css.MESSAGE_LABEL, { hasText: "put a=1" });
  await comes(tag);
  const pauses = async () => {
    await clickMiddle(page, tag);
    await sees(id(page, "message-panel"));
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
  await settled(page);
  assert.equal((await lab(page).state()).paused, true);
});

test("a late report of a pause does not undo the click that has ended it", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "operations", "learner", { pause: false });
  await eventually(page, "time", ({ paused }) => !paused);
  await page.evaluate(async () => {
    const { worker } = window.engine;
    const deliver = worker.onmessage;
    const report = await new Promise((resolve) => {
      worker.onmessage = resolve;
      document.querySelector("[data-testid=pause]").click();
    });
    worker.onmessage = deliver;
    window.deliverReport = () => deliver(report);
  });
  const playing = id(page, "pause").and(page.locator("[data-paused=false]"));
  await withoutEngine(page, async () => {
    await id(page, "pause").click();
    await playing.waitFor();
    await page.evaluate(() => window.deliverReport());
    assert.ok(await playing.isVisible());
  });
  await sees(playing);
});

test("above a phone's keyboard, a tap opens the actions of a node or a client", async (t) => {
  const page = await openPage(t, "#course", PHONE);
  await page.setViewportSize({ width: 390, height: 500 });
  for (const [lesson, step, name] of [
    ["transactions", "compare-and-swap", "node-3"],
    ["locks", "paused-holder", "client-11"],
  ]) {
    await begin(page, lesson, step);
    // A client moves to its place when the picture has loaded.
    await sees(page.locator(".ideas[aria-busy=false]"));
    await id(page, "terminal-input").focus();
    await sees(id(page, "next"), "hidden");
    await tapMiddle(page, id(page, name));
    await sees(id(page, "next"));
    assert.deepEqual(await hidden(page, [[css.POPOVER], [`${css.POPOVER} button`, "Crash"]]), [], name);
  }
});

test("a click on the terminal in the picture gives it the focus", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "operations", "learner");
  await clickMiddle(page, id(page, "you").locator("rect"));
  await sees(page.locator("#terminal-input:focus"));
});
