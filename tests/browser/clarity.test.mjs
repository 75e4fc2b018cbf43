// Checks that a crowded laboratory is legible, and that the checks of `clarity.mjs` find problems.
// `course.mjs` applies them to every step of the course.
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { choose, startOver } from "./controls.mjs";
import { assert, lab, leader, violations } from "./harness.mjs";
import { SMALL_WINDOWS, arrange, hidden } from "./layouts.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { advance, settled } from "./time.mjs";
import { elected, id } from "./visitor.mjs";

test("a divided laboratory of seven nodes is clear, and shows its frequent commands", async (t) => {
  const page = await openSite(t, "#laboratory", { reducedMotion: "reduce" });
  await startOver(page, 7);
  await lab(page).until({ state: { nodes: [{ id: 7, up: true }] } });
  const first = leader(await elected(page)).id;
  for (const button of ["write", "read"]) {
    await id(page, button).click();
    await advance(page, 3_000);
  }
  await choose(page, "partition", "partition-followers");
  await advance(page, 3_000);
  assert.deepEqual(await page.locator(css.COMMAND_OUTPUT).allInnerTexts(), ["OK\n", "x\n1\n"]);
  const groups = await id(page, "group").evaluateAll((all) => all.map((it) => it.dataset.nodes));
  const fromLeader = (...offsets) => offsets.map((it) => ((first - 1 + it) % 7) + 1).sort().join("-");
  assert.deepEqual(groups.sort(), [fromLeader(0, 1, 2, 3), fromLeader(4, 5, 6)].sort());
  const controls = ["write", "read", "partition", "heal-network", "pause"];
  const wanted = [[css.NODE_BODY], [css.LOG_NODE], ...controls.map((it) => [css.testId(it)])];
  for (const [kind, window] of Object.entries(SMALL_WINDOWS)) {
    await arrange(page, window);
    assert.deepEqual(await clarity(page, `${kind}-laboratory`), []);
    // A compact window has the speed in Settings, and the terminal behind a tab.
    const others = window.width < SMALL_WINDOWS.laptop.width ? ["settings", "view-client"] : ["speed", "terminal-input"];
    assert.deepEqual(await hidden(page, [...wanted, ...others.map((it) => [css.testId(it)])]), [], kind);
    assert.deepEqual(await violations(page), [], kind);
  }
  await id(page, "heal-network").click();
  await advance(page, 100);
  assert.deepEqual((await lab(page).state()).links, []);
});

test("the legibility check finds each kind of problem", async (t) => {
  const page = await openSite(t, "#lesson=raft&step=commit", { reducedMotion: "reduce" });
  await settled(page);
  await page.addStyleTag({ content: `${css.NODE_ROLE} { translate: 30px 0; }
    ${css.STORY_NOTE} { font-size: 11px; }
    ${css.STORY_NAVIGATION}::after { content: ""; position: fixed; inset: 75% 0 0; }` });
  const found = (await clarity(page, "broken")).join("\n");
  for (const kind of [/overlaps “leader”/, /has 11.0 px/, /“Next” is covered/]) assert.match(found, kind);
});
