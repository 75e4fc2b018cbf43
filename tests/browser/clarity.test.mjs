// Walks through every step of every lesson in three windows.
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { assert, browser, open } from "./harness.mjs";
import { LAYOUTS, arrange } from "./layouts.mjs";
import { settled } from "./time.mjs";

const WINDOWS = [{ width: 1280, height: 720 }, LAYOUTS.phone, { ...LAYOUTS.frame, width: 800 }];
const read = async (name) => (await fetch(`${process.env.CORACLE_URL}lessons/en/${name}.json`)).json();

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
      for (const window of WINDOWS.reverse()) {
        await arrange(page, window);
        await page.locator("space-time[aria-busy=true]").waitFor({ state: "detached" });
        problems.push(...(await clarity(page, `${window.width}-${name}`)));
      }
    }
  }
  assert.equal(problems.length, 0, problems.join("\n"));
});

test("the walk finds each kind of problem", async (t) => {
  const page = await open(await browser(t, { reducedMotion: "reduce" }), "#lesson=raft&step=commit");
  await settled(page);
  await page.addStyleTag({ content: `.node-role { translate: 0 -55px; } .story-note { font-size: 11px; }
    .story nav::after { content: ""; position: fixed; inset: 90% 0 0; }` });
  const found = (await clarity(page, "broken")).join("\n");
  for (const kind of [/“leader” overlaps/, /has 11.0 px/, /“Next” is covered/]) assert.match(found, kind);
});
