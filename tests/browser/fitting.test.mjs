// The laboratory fits its window however the visitor arrived, and typing only types.
import { test } from "node:test";
import { choose, openEvents, showView } from "./controls.mjs";
import { assert, lab } from "./harness.mjs";
import { LAPTOP, PHONE, SMALL_PHONE, coveredControls, rewind } from "./screen.mjs";
import * as css from "./selectors.mjs";
import { openPage, visitor } from "./tabs.mjs";
import { advance, comes, eventually, sees, settled } from "./time.mjs";
import { elected, id, openPanel, press, succeeds } from "./visitor.mjs";

const QUICK = { reducedMotion: "reduce" };

async function write(page) {
  await id(page, "write").click();
  await comes(id(page, "run").last().and(page.locator(css.ENDED)), "attached");
  await advance(page, 200);
}

test("the log table refits after the front page's has gone", async (t) => {
  const page = await openPage(t, "", { ...QUICK, viewport: LAPTOP });
  const { nodes } = await elected(page);
  await sees(page.locator(css.LOGS));
  await page.getByRole("link", { name: "Experiment" }).click();
  await write(page);
  await openPanel(page, nodes.find(({ role }) => role === "leader").id);
  const area = await page.locator(".log-area").boundingBox();
  const parts = await page.locator(`${css.LOG_ENTRY}:has-text("x=1"), .log-flag`).all();
  assert.equal(parts.length, nodes.length + 1);
  const heading = await page.locator(".logs tbody th").first().boundingBox();
  for (const part of parts) {
    const { x, width } = await part.boundingBox();
    assert.ok(x >= heading.x + heading.width && x + width <= area.x + area.width, `${part} is cut off`);
  }
});

for (const viewport of [PHONE, SMALL_PHONE]) {
  test(`at ${viewport.width} px, no view shows through a node's panel or the terminal`, async (t) => {
    const { page, first } = await visitor(t, { ...QUICK, viewport });
    await write(page);
    for (const view of ["logs", "keys", "client"]) {
      await showView(page, view);
      assert.deepEqual(await coveredControls(page), [], view);
      await openPanel(page, first);
      assert.deepEqual(await coveredControls(page), [], `a node over ${view}`);
      await id(page, "side-close").click();
    }
    await showView(page, "keys");
    await settled(page);
    const isWhole = (area) => area.scrollHeight <= area.clientHeight;
    assert.ok(await id(page, "keys").locator(".cells-scroll").evaluate(isWhole), "the table of keys is squeezed");
    await openPanel(page, first);
    await page.keyboard.type("get x");
    assert.equal(await id(page, "terminal-input").inputValue(), "get x");
  });
}

test("a scenario's buttons have room for their labels on a small phone", async (t) => {
  const page = await openPage(t, "#laboratory", { ...QUICK, viewport: SMALL_PHONE });
  await choose(page, "scenarios", "scenario-stale-read");
  const buttons = id(page, "guide").locator("nav button");
  await buttons.last().waitFor();
  const squeezed = (all) => all.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.textContent);
  assert.deepEqual([await buttons.evaluateAll(squeezed), await coveredControls(page)], [[], []]);
});

test("typing without the terminal's focus only types, even with a node selected", async (t) => {
  const { page, first } = await visitor(t, QUICK);
  await lab(page).act({ isolate: first });
  const actions = async () => JSON.parse(await lab(page).save()).actions;
  const before = await actions();
  for (const line of ["help", "Help", "snapshot status", "member list", "txn", "watch x", "del x", "put x", "no"]) {
    await press(page, "Escape", first);
    await page.keyboard.type(line);
    assert.equal(await id(page, "terminal-input").inputValue(), line);
    await id(page, "terminal-input").fill("");
  }
  assert.deepEqual(await actions(), before);
  await press(page, "Escape", first, "Alt+c");
  assert.deepEqual((await actions()).at(-1)[1], { crash: first });
});

test("a typed write to “Any node” avoids an isolated one", async (t) => {
  const page = await openPage(t, "#laboratory", QUICK);
  await lab(page).start({ storage: "memory", leader: 2 });
  await elected(page);
  await lab(page).act({ isolate: 1 });
  await settled(page);
  await succeeds(page, "put a 1");
  assert.equal(await succeeds(page, "get a"), "a\n1\n");
});

test("a double click removes the last node once, without an error", async (t) => {
  const { page } = await visitor(t, QUICK);
  const feed = await openEvents(page);
  await id(page, "remove-node").dblclick();
  await eventually(page, "the node is gone", ({ nodes }) => nodes.length === 2);
  await advance(page, 3_000);
  assert.doesNotMatch(await feed.innerText(), /fail|not found|error/i);
  await rewind(page, 1_000);
  await choose(page, "past", "continue-here");
  await settled(page);
  assert.equal((await lab(page).state()).nodes.length, 3);
});
