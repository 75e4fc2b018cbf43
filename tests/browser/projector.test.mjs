// A lecture hall's projector has 1280 × 720 pixels, and its audience cannot scroll.
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { LONG, assert } from "./harness.mjs";
import { hidden } from "./layouts.mjs";
import { begin, course, solve, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { comes } from "./time.mjs";

const PROJECTOR = { reducedMotion: "reduce", viewport: { width: 1280, height: 720 } };

test("each step shows its questions without scrolling", LONG, async (t) => {
  const page = await openSite(t, "?projector#course", PROJECTOR);
  const problems = [];
  for (const { name, steps } of await course()) {
    for (const step of steps.filter(({ task }) => task.predict)) {
      await begin(page, name, step.id, { pause: false });
      const missing = await hidden(page, [[css.HEADING], [`${css.PREDICTION} legend`]]);
      problems.push(...missing.map((it) => `${name}/${step.id}: ${it}`));
    }
  }
  assert.deepEqual(problems, []);
});

/// Solves a step in a window of the same size, but without the projector's large text.
async function solved(t, lesson, step) {
  const page = await openSite(t, "#course", PROJECTOR);
  const { steps } = (await course()).find(({ name }) => name === lesson);
  await begin(page, lesson, step);
  await solve(page, steps.find(({ id }) => id === step));
  await comes(state(page, "done"));
  return page;
}

test("in a small window, the time controls do not cover a violated guarantee", LONG, async (t) => {
  const page = await solved(t, "broken-rules", "two-entries");
  const banner = await page.locator(".pictures > .banner").boundingBox();
  const controls = await page.locator(".step-controls .time").boundingBox();
  assert.ok(banner.x + banner.width <= controls.x, JSON.stringify([banner, controls]));
});

test("in a small window, two pictures keep their margin, and flags stay whole", LONG, async (t) => {
  const page = await solved(t, "leases", "who-notices");
  const right = (selector) => page.locator(selector).last().evaluate((it) => it.getBoundingClientRect().right);
  assert.ok((await right(".picture")) <= (await right(".panel-terminal")) + 1);
  const lines = await page.getByText("--prefix", { exact: true })
    .evaluateAll((flags) => flags.map((it) => it.getClientRects().length));
  assert.deepEqual(new Set(lines.filter(Boolean)), new Set([1]));
});

test("solved steps about logs keep their question, and their entries fit", LONG, async (t) => {
  const page = await openSite(t, "?projector#course", PROJECTOR);
  const { name, steps } = (await course()).find(({ name }) => name === "writes");
  for (const step of steps) {
    await begin(page, name, step.id);
    await solve(page, step);
    await comes(state(page, "done"));
    // The text has scrolled behind the heading, which `clarity` takes for an overlap.
    const overflows = (await clarity(page, `solved-${step.id}`)).filter((it) => it.endsWith("its log entry"));
    assert.deepEqual([...overflows, ...(await hidden(page, [[css.HEADING]]))], []);
  }
});
