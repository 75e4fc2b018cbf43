// The space-time diagram.
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { openMenu } from "./controls.mjs";
import { assert, lab, leader } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { visitor } from "./tabs.mjs";
import { advance, sees, settled } from "./time.mjs";
import { id, node, press } from "./visitor.mjs";

const NODE_COUNTS = process.env.CORACLE_LONG ? [1, 2, 3, 4, 5, 6, 7, 8, 9] : [1, 9];

const openDiagram = (page) => id(page, "view-diagram").click();

async function chooseFrom(page, millis) {
  await id(page, "diagram-tools").click();
  await id(page, "diagram-from").fill(String(millis / 1000));
  await id(page, "diagram-from").blur();
}

/// Runs in the page: draws the current run at several sizes, zooms and scroll positions, and returns
/// the labels that are cut off, or overlap another label or an arrow.
async function collisions() {
  const [{ Layout }, { Drawing }] = await Promise.all([import("./diagram-layout.js"), import("./diagram-svg.js")]);
  const run = { ...(await coracle.diagram()), clients: await coracle.clients() };
  const theme = { color: () => "black", text: '"Inter Variable"', mono: '"JetBrains Mono"' };
  const found = new Set();
  const crosses = (box, [x1, y1, x2, y2]) => {
    const ends = [Math.max(Math.min(y1, y2), box.top), Math.min(Math.max(y1, y2), box.bottom)];
    const places = ends.map((y) => x1 + ((x2 - x1) * (y - y1)) / (y2 - y1));
    return ends[0] < ends[1] && Math.max(...places) > box.left && Math.min(...places) < box.right;
  };
  for (const [width, height, zoom] of [[806, 410, 0], [806, 410, 1], [455, 410, 3], [346, 174, 0.5]]) {
    const layout = new Layout(run, { from: run.messages_from_ms, to: run.time_ms, width, height, zoom });
    for (const offset of new Set([0, 0.5, 1].map((part) => part * layout.overflow))) {
      const { svg, left, right } = new Drawing(layout, theme, { offset, cursor: layout.time(offset + width / 2) });
      const numbers = (element, ...names) => names.map((name) => Number(element.getAttribute(name)));
      const arrows = [...svg.querySelectorAll("line[stroke-opacity]")].map((it) => numbers(it, "x1", "y1", "x2", "y2"));
      const lanes = [...layout.lanes.values()].map((it) => it.y);
      const boxes = [...svg.querySelectorAll("text")].map((it) => {
        const [x, y, length] = numbers(it, "x", "y", "textLength");
        return { text: it.textContent, left: x, right: x + length, top: y - 10, bottom: y + 2 };
      });
      for (const [at, box] of boxes.entries()) {
        const report = (problem) => found.add(`“${box.text}” ${problem} at ${width} px, zoom ${zoom}`);
        const other = boxes.slice(0, at).find((it) =>
          it.left < box.right && it.right > box.left && it.top < box.bottom && it.bottom > box.top);
        // Arrows pass behind the bars and pills on a lane, and end at the edges of the plot.
        const isOnLane = lanes.some((y) => y > box.top && y < box.bottom);
        const inPlot = { ...box, left: Math.max(box.left, left), right: Math.min(box.right, right) };
        if (other) report(`overlaps “${other.text}”`);
        if (!(box.left >= 0 && box.right <= width && box.top >= 0 && box.bottom <= layout.height)) report("is cut off");
        if (isOnLane || inPlot.left >= inPlot.right) continue;
        if (arrows.some((it) => crosses(inPlot, it))) report("covers an arrow");
      }
    }
  }
  return [...found];
}

/// Runs in the page: what the diagram says about a partition and a wrong read.
function marks(area) {
  const texts = [...area.querySelectorAll("text")];
  const lane = (name) => texts.find((it) => it.textContent === name).previousElementSibling.cy.baseVal.value;
  const lost = [...area.querySelectorAll("line")]
    .filter((it) => /node 1 to node 3.*is lost/s.test(it.parentElement.textContent));
  return {
    endsBefore3: [...new Set(lost.map(({ y2 }) => y2.baseVal.value > lane("2") && y2.baseVal.value < lane("3")))],
    broken: [...new Set([...area.querySelectorAll("[data-broken]")].map((it) => it.dataset.broken))],
    marked: texts.flatMap((it) => it.textContent.match(/^(✗|evidence:) \w+/g) ?? []),
  };
}

// The subtests share a page, because loading it costs more than any of them.
test("the space-time diagram", async (t) => {
  const { page, first, rest } = await visitor(t, { reducedMotion: "reduce" });
  const coracle = lab(page);
  const label = (text) => id(page, "diagram-area").locator("text").getByText(text, { exact: true }).last();
  await openDiagram(page);

  await t.test("labels a write's round, and names a stale read", async () => {
    await coracle.exec("put <b> 1");
    await coracle.run(200);
    await coracle.act({ isolate: rest[0] });
    await coracle.exec("put <b> 2", { node: first });
    await advance(page, 10);
    for (const text of ["<b>=2", "2 of 3 stored", "commit", "Log replication"]) await label(text).waitFor();
    await id(page, "diagram-verdict").getByText("✓ Linearizable").waitFor();
    await coracle.exec("get <b> --consistency=s", { node: rest[0] });
    await settled(page);
    await id(page, "diagram-verdict").getByText(/“get <b>.*began after “put <b> 2/).waitFor();
  });

  await t.test("scrolls back to the election, and goes to a message", async () => {
    await id(page, "diagram-area").evaluate((area) => area.scrollTo(0, 0));
    for (const text of ["Leader election", /times out/, "for term 1", "2 of 3 votes"]) await label(text).waitFor();
    const vote = page.locator("[data-item]").filter({ hasText: "RequestVote from" }).last();
    for (const event of ["pointerdown", "pointerup"]) await vote.dispatchEvent(event);
    await id(page, "diagram-about").getByText(/lastLogIndex.*says yes/).waitFor();
    await sees(node(page, first).and(page.locator(css.role("candidate"))));
    await openMenu(page, "speed");
    await page.locator("[data-testid=message][data-kind=vote]").first().click();
    await id(page, "message-inspect").click();
    await sees(id(page, "message-reason").getByText("not voted for another node"));
    await press(page, "Escape");
    // Whichever of the two requests is selected, two steps lead to one of the two replies.
    await id(page, "diagram-area").press("ArrowRight");
    await id(page, "diagram-area").press("ArrowRight");
    await id(page, "diagram-about").getByText("RequestVote reply").waitFor();
    await id(page, "diagram-now").click();
  });

  await t.test("saves a range as a self-contained file", async () => {
    const { operations } = await page.evaluate(() => window.coracle.diagram());
    await chooseFrom(page, operations[1].begun_ms - 1);
    await id(page, "diagram-all").waitFor();
    const [download] = await Promise.all([page.waitForEvent("download"), id(page, "diagram-save").click()]);
    const file = await readFile(await download.path(), "utf8");
    assert.match(file, /^<svg xmlns.*put &lt;b&gt; 2.*Not linearizable/s);
    assert.doesNotMatch(file, /var\(|RequestVote/);
  });

  await t.test("has no colliding labels", async () => {
    await id(page, "diagram-all").click();
    const does = { lock: { name: "file", ttl: 3, writes: "/file" } };
    await coracle.act({ heal: true, add_client: { name: "WWWWWWWWWWWW", does } });
    await Promise.all([1, 2, 3, 4].map((it) => coracle.exec(`put /${"W".repeat(60)} 長い値${it}`)));
    await coracle.act({ crash: first, elect: rest[0] });
    await coracle.act({ elect: rest[1] });
    await coracle.run(1500);
    assert.deepEqual(await page.evaluate(collisions), []);
    for (const nodes of NODE_COUNTS) {
      await coracle.start({ nodes, storage: "memory" });
      await coracle.run(420);
      assert.deepEqual(await page.evaluate(collisions), [], `${nodes} nodes`);
    }
  });

  await t.test("folds the repeated campaigns of a minority", async () => {
    for (const [pre_vote, name, millis] of [[true, "PreVote", 60_000], [false, "RequestVote", 120_000]]) {
      await coracle.start({ seed: "1", nodes: 5, storage: "memory", tuning: { pre_vote } });
      await coracle.run(3000);
      const old = leader(await coracle.state()).id;
      const others = [1, 2, 3, 4, 5].filter((it) => it !== old);
      await coracle.act({ partition: [others.slice(1), [old, others[0]]] });
      await coracle.run(4000);
      await coracle.exec("put x 1", { node: others[1] });
      await coracle.run(millis);
      await settled(page);
      for (const text of ["put x 1", `${name}s`]) await label(text).waitFor();
    }
  });

  await t.test("folds a leader's retries to an isolated follower", async () => {
    await coracle.start({ seed: "1", storage: "memory", tuning: { pre_vote: false } });
    await coracle.run(3000);
    const isolated = leader(await coracle.state()).id;
    await coracle.act({ isolate: isolated });
    await coracle.run(4000);
    await coracle.exec("put x 1", { node: (isolated % 3) + 1 });
    await coracle.run(10_000);
    await settled(page);
    for (const text of ["put x 1", "10.0 s"]) await label(text).waitFor();
  });

  await t.test("marks the isolated node and the wrong read in a lesson", async () => {
    await page.evaluate(() => (location.hash = "lesson=challenges&step=stale-read&moves=isolate-3,write-1,peek-3"));
    await page.locator(css.step("stale-read", "done")).waitFor();
    await id(page, "diagram-verdict").getByText(/“get x.*began after/).waitFor();
    const expected = { endsBefore3: [true], broken: ["3"], marked: ["✗ get", "evidence: put"] };
    assert.deepEqual(await id(page, "diagram-area").evaluate(marks), expected);
    const { operations } = await page.evaluate(() => window.coracle.diagram());
    await chooseFrom(page, operations.at(-1).begun_ms + 1);
    await id(page, "diagram-verdict").getByText("outside this range").waitFor();
  });

  await t.test("is not drawn if it is removed while it waits for the run", async () => {
    const isRedrawn = await id(page, "picture-diagram").evaluate(async (diagram) => {
      while (diagram.ariaBusy === "true") await new Promise((go) => setTimeout(go));
      const [{ layout }, refreshed] = [diagram, diagram.refresh()];
      await Promise.resolve();
      diagram.remove();
      await refreshed;
      return diagram.layout !== layout;
    });
    assert.equal(isRedrawn, false);
  });
});
