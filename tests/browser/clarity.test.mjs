// Walks through every step of every lesson in four windows, and through a laboratory of seven nodes.
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { assert, browser, lab, open, violations } from "./harness.mjs";
import { LAYOUTS, arrange, hidden } from "./layouts.mjs";
import { advance, settled } from "./time.mjs";
import { elected, id } from "./visitor.mjs";

const WINDOWS = Object.entries({
  laptop: { width: 1280, height: 720 },
  projector: { width: 1280, height: 720, isProjected: true },
  // A phone's browser leaves this much to a page.
  phone: { ...LAYOUTS.phone, height: 664 },
  frame: { ...LAYOUTS.frame, width: 800 },
});
const read = async (name) => (await fetch(`${process.env.CORACLE_URL}lessons/en/${name}.json`)).json();

/// In the page: what keeps the question and the goal from being in view with a whole prediction.
function crowded() {
  const height = (selector) => document.querySelector(selector)?.getBoundingClientRect().height ?? 0;
  const lack = height(".lesson-pane > h2") + height(".prediction") - height(".lesson-pane");
  return lack > 0 ? [`the prediction needs ${lack} px more`] : [];
}

test("no step has overlapping labels, covered controls, or text under 12 px", async (t) => {
  const page = await open(await browser(t, { reducedMotion: "reduce" }), "#course");
  const problems = [];
  for (const { id: lesson } of await read("index")) {
    for (const [index, step] of (await read(lesson)).steps.entries()) {
      const name = `${lesson}-${String(index + 1).padStart(2, "0")}-${step.id}`;
      if (!name.match(process.env.LESSON)) continue;
      await page.evaluate((address) => (location.hash = address), `lesson=${lesson}&step=${step.id}`);
      await page.locator(`[data-step="${step.id}"][data-state=ready]`).waitFor();
      // The next step begins with the present window, which saves a change.
      for (const [kind, window] of WINDOWS.reverse()) {
        await arrange(page, window);
        await page.locator("space-time[aria-busy=true]").waitFor({ state: "detached" });
        problems.push(...(await clarity(page, `${kind}-${name}`)));
        if (window.width < 1280 || step.task.stop) continue;
        const wanted = [["#classroom-heading"], ...(step.task.goals.length ? [[".goals .is-current"]] : [])];
        const found = [...(await page.evaluate(crowded)), ...(await hidden(page, wanted))];
        problems.push(...found.map((problem) => `${kind}-${name}: ${problem}`));
      }
    }
  }
  assert.equal(problems.length, 0, problems.join("\n"));
});

test("a divided laboratory of seven nodes is clear, and shows its frequent commands", async (t) => {
  const page = await open(await browser(t, { reducedMotion: "reduce", isNewcomer: true }), "#laboratory");
  await id(page, "size-7").click();
  await lab(page).until({ state: { nodes: [{ id: 7, up: true }] } });
  await elected(page);
  for (const button of ["write", "read", "split"]) {
    await id(page, button).click();
    await advance(page, 3_000);
  }
  assert.deepEqual(await page.locator(".run pre").allInnerTexts(), ["OK\n", "x\n1\n"]);
  const groups = await id(page, "group").evaluateAll((all) => all.map((it) => it.dataset.nodes));
  assert.deepEqual(groups, ["1-2-3-4", "5-6-7"]);
  const controls = ["write", "read", "split", "heal", "pause", "speed-1", "terminal-input"];
  const wanted = [[".node-body"], [".log-node"], ...controls.map((it) => [`[data-testid=${it}]`])];
  for (const [kind, window] of WINDOWS) {
    await arrange(page, window);
    assert.deepEqual(await clarity(page, `${kind}-laboratory`), []);
    assert.deepEqual(await hidden(page, wanted), [], kind);
    assert.deepEqual(await violations(page), [], kind);
  }
  await id(page, "heal").click();
  await advance(page, 100);
  assert.deepEqual((await lab(page).state()).links, []);
});

test("the walk finds each kind of problem", async (t) => {
  const page = await open(await browser(t, { reducedMotion: "reduce" }), "#lesson=raft&step=commit");
  await settled(page);
  await page.addStyleTag({ content: `.node-role { translate: 30px 0; } .story-note { font-size: 11px; }
    .story nav::after { content: ""; position: fixed; inset: 75% 0 0; }` });
  const found = (await clarity(page, "broken")).join("\n");
  for (const kind of [/overlaps “leader”/, /has 11.0 px/, /“Next” is covered/]) assert.match(found, kind);
});
