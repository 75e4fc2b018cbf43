// Tests what the laboratory shows of replication, its partitions, its timeline, and the ways into it
// from scenarios and lessons.
import { test } from "node:test";
import { choose, inMenu, openEvents, openForm, showView } from "./controls.mjs";
import { EFFECT_MS, assert, lab, leader, violations } from "./harness.mjs";
import { LAYOUTS, SMALL_WINDOWS, arrange, hidden } from "./layouts.mjs";
import { begin, prepared, reach, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, visitor } from "./tabs.mjs";
import { advance, comes, sees, settled } from "./time.mjs";
import { dots, draw, drawByTouch, elected, id, node, openPanel, place, press, succeeds, type } from "./visitor.mjs";

const viewport = SMALL_WINDOWS.laptop;
const QUICK = { viewport, reducedMotion: "reduce" };

async function texts(page, elements) {
  await settled(page);
  return (await elements.allTextContents()).map((text) => text.replaceAll(/\s+/g, " ").trim());
}

/// The laboratory, paused with a leader in a cluster with these settings.
async function cluster(t, settings, options = QUICK) {
  const page = await openPage(t, "#laboratory", options);
  await lab(page).start({ storage: "memory", ...settings });
  return { page, coracle: lab(page), first: leader(await elected(page)).id };
}

/// The cut directions of all links, such as "1>2".
async function cuts(page) {
  await settled(page);
  const { links } = await lab(page).state();
  return links.filter(({ cut }) => cut).map(({ from, to }) => `${from}>${to}`).sort();
}

const between = (group, rest) => group.flatMap((a) => rest.flatMap((b) => [`${a}>${b}`, `${b}>${a}`])).sort();

/// A stroke from the middle of one link to that of another, and a little beyond both.
async function strokeAcross(page, ...links) {
  const middle = async (ends) => {
    const [a, b] = await Promise.all(ends.map((number) => place(page, number)));
    return { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 };
  };
  const [from, to] = await Promise.all(links.map(middle));
  return [-0.1, 1.1].map((part) => ({ x: from.x + (to.x - from.x) * part, y: from.y + (to.y - from.y) * part }));
}

test("each node shows the last write that it has applied", async (t) => {
  const { page, coracle, first } = await cluster(t, { snapshot_count: 10 });
  const values = () => texts(page, id(page, "node-value"));
  const shows = async (value) => {
    await advance(page, 300);
    assert.deepEqual(await values(), [value, value, value]);
  };
  await shows("empty");
  await id(page, "write").click();
  await shows("x = 1");
  const { time_ms: written } = await coracle.state();
  await id(page, "terminal-input").fill("txn <<END\n\nput y 2\n\n\nEND\n");
  await shows("y = 2");
  assert.equal((await coracle.exec("put y 3 --lease=1")).code, 1);
  await shows("y = 2");
  await coracle.exec("del y");
  await shows("del y");

  const behind = first === 1 ? 2 : 1;
  await coracle.act({ crash: behind });
  for (let value = 1; value <= 51; value += 1) await coracle.exec(`put z ${value}`, { node: first });
  await coracle.act({ restart: behind });
  await coracle.run(1_000);
  await shows("z = 51");
  const { events } = await coracle.events({ node: behind, limit: 1000 });
  assert.ok(events.some(({ text }) => /snapshot/.test(text)), "the node has received no snapshot");
  // On a phone, the middle of the snapshot has scrolled out of view.
  await arrange(page, SMALL_WINDOWS.phone);
  assert.deepEqual(await hidden(page, [[`${css.testId(`grid-${behind}`)} .is-snapshot .entry-label`]]), []);

  await id(page, "timeline-range").fill(String(Math.floor(written / 100) * 100));
  assert.deepEqual(await values(), ["x = 1", "x = 1", "x = 1"]);
});

test("a leader in the minority counts its copies, and its side serves a stale read", async (t) => {
  const { page, first } = await cluster(t, { nodes: 5 });
  await id(page, "write").click();
  await advance(page, 300);
  await sees(id(page, "tally"), "detached");
  await choose(page, "partition", "partition-leader");
  await id(page, "terminal-node").selectOption(String(first));
  await id(page, "write").click();
  await advance(page, 300);
  assert.deepEqual(await texts(page, id(page, "tally")), ["x=2 2 of 5 stored"]);
  assert.equal(await page.locator(`${css.LOG_ENTRY}[data-state=uncommitted]`).count(), 2);

  await advance(page, EFFECT_MS);
  await id(page, "terminal-node").selectOption(String(leader(await lab(page).state()).id));
  await id(page, "write").click();
  await advance(page, 300);
  await id(page, "read").click();
  await choose(page, "read-options", `read-serializable-${first}`);
  await advance(page, 300);
  assert.deepEqual((await texts(page, page.locator(css.COMMAND_OUTPUT))).slice(-2), ["x 3", "x 1"]);

  await id(page, "pause").click();
  await choose(page, "read-options", `read-serializable-${first}`);
  await comes(page.getByText(`at node ${first}, 1 revision behind`));
});

test("the preset partitions count only voters", async (t) => {
  const { page, first, rest } = await visitor(t, QUICK);
  for (let count = 0; count < 2; count += 1) {
    await lab(page).act({ add_learner: true });
    await advance(page, 500);
  }
  await choose(page, "partition", "partition-leader");
  assert.deepEqual(await cuts(page), between([first], [...rest, 4, 5]));
});

test("an entry of an earlier term is marked as such, although a majority stores it", async (t) => {
  const page = await openPage(t, "#course", QUICK);
  await begin(page, "raft-logs", "own-term");
  const [ring] = await texts(page, page.locator(css.RING));
  for (const words of [/3 of 5/, /earlier term/]) assert.match(ring, words);
});

test("the commit line survives a restart of all nodes, and each node has its own dashes", async (t) => {
  const { page, coracle, first } = await cluster(t, { network: { delay_us: 50_000, jitter_us: 0 } });
  const written = page.locator(css.LOG_ENTRY, { hasText: "x=1" });
  const isAfterWrite = async () => {
    await settled(page);
    const cells = page.locator(`${css.LOGS} tbody .ends-commit`);
    assert.deepEqual(await cells.locator(".entry-label").allTextContents(), ["x=1", "x=1", "x=1"]);
  };
  await coracle.run(1_000);
  await id(page, "write").click();
  await coracle.until({ state: { nodes: [{ id: first, revision: "2" }] } });
  await coracle.act({ isolate: first });
  await isAfterWrite();
  const states = await written.evaluateAll((all) => all.map((it) => it.dataset.state));
  assert.deepEqual(states, [1, 2, 3].map((number) => (number === first ? "committed" : "uncommitted")));
  for (const crash of [1, 2, 3]) await coracle.act({ crash });
  for (const restart of [1, 2, 3]) await coracle.act({ restart });
  await coracle.run(50);
  await isAfterWrite();
});

test("a drawn line partitions the ring, and lost messages end at it", async (t) => {
  const { page, coracle, first } = await cluster(t, { nodes: 5 }, { viewport });
  const rest = [1, 2, 3, 4].map((offset) => ((first - 1 + offset) % 5) + 1);
  await draw(page, ...(await strokeAcross(page, [1, 5], [3, 4])));
  assert.deepEqual(await cuts(page), between([1, 2, 3], [4, 5]));
  await id(page, "heal-network").click();
  await draw(page, ...(await strokeAcross(page, [first, rest[0]], [first, rest[3]])));
  assert.deepEqual(await cuts(page), between([first], rest));

  // Only the leader sends until an election timer expires.
  await coracle.act({ network: { delay_ms: 100, jitter_ms: 0 } });
  await advance(page, 200);
  const [a, b] = await page.locator(".cut-end").evaluateAll((ends) =>
    ends.map((end) => end.getBoundingClientRect()).map((it) => ({ x: it.x + it.width / 2, y: it.y + it.height / 2 })));
  const side = ({ x, y }) => ((b.x - a.x) * (y - a.y) - (b.y - a.y) * (x - a.x)) / Math.hypot(b.x - a.x, b.y - a.y);
  const own = Math.sign(side(await place(page, first)));
  const distances = [];
  for (let step = 0; step < 8; step += 1) {
    await advance(page, 15);
    distances.push(...(await dots(page)).map((dot) => side(dot) * own));
  }
  const nearest = Math.min(...distances);
  assert.ok(Math.abs(nearest) < 15, `the messages end ${nearest} px before the line`);
});

test("the keyboard partitions; Heal repairs only links, and Repair everything also nodes", async (t) => {
  const { page } = await visitor(t, QUICK);
  const isUp = async () => (await lab(page).state()).nodes[2].up;
  await lab(page).act({ crash: 3 });
  await id(page, "partition").press("Enter");
  for (const name of ["partition-2", "partition-chosen"]) {
    await reach(page, name);
    await press(page, "Enter");
  }
  assert.deepEqual(await cuts(page), between([2], [1, 3]));
  await sees(id(page, "partition").and(page.locator(":focus")));
  await press(page, "Tab", "Enter");
  assert.deepEqual([await cuts(page), await isUp()], [[], false]);
  await choose(page, "network", "heal");
  await advance(page, 100);
  assert.ok(await isUp());
});

test("a node that will not campaign shows no timer, and says why", async (t) => {
  const { page, first, rest: [other, crashed] } = await visitor(t, QUICK);
  await lab(page).act({ crash: crashed, isolate: first });
  await advance(page, 5_000);
  for (const [number, reason] of [[first, "stepped down"], [other, "awaits pre-votes"]]) {
    await comes(node(page, number).getByText(reason));
    assert.match(await node(page, number).locator(".node-arc").getAttribute("stroke-dasharray"), /^0 /);
  }
});

test("a put that waits for its value says so, outside of its output", async (t) => {
  const { page } = await visitor(t, QUICK);
  const input = id(page, "terminal-input");
  await input.fill("put x=1\n");
  await sees(id(page, "put-hint").getByText("waiting for its value"));
  assert.deepEqual(await texts(page, page.locator(css.COMMAND_OUTPUT)), [""]);
  await id(page, "put-instead").getByText("put x 1").click();
  await advance(page, 300);
  await input.fill("put y\n");
  await sees(id(page, "put-hint"));
  assert.equal(await id(page, "put-instead").count(), 0);
  await input.fill("2\n");
  await input.press("Control+d");
  await advance(page, 300);
  await sees(id(page, "put-hint"), "detached");
  // Typing the suggestion replaces the waiting command.
  for (const line of ["put z=3", "put z 3", "put w = 4"]) {
    await input.fill(`${line}\n`);
    await advance(page, 300);
  }
  await id(page, "put-instead").getByText("put w 4").click();
  await advance(page, 300);
  const { keys } = await lab(page).keys();
  assert.deepEqual(keys.map(({ key, value }) => `${key}=${value.trim()}`), ["w=4", "x=1", "y=2", "z=3"]);
});

test("Write and Read avoid an isolated node, and a command that fails there says why", async (t) => {
  const page = await openPage(t, "#laboratory", QUICK);
  await elected(page);
  await lab(page).act({ isolate: 1 });
  await advance(page, 3_000);
  const ended = (count) => page.locator("[data-testid=run][data-state=ended]").nth(count - 1);
  for (const [at, name] of ["write", "read"].entries()) {
    await id(page, name).click();
    await comes(ended(at + 1));
    assert.equal(await ended(at + 1).getAttribute("data-code"), "0");
  }
  const { actions } = JSON.parse(await lab(page).save());
  const asked = actions.flatMap(([, it]) => (it.exec ? [it.exec.node] : []));
  assert.deepEqual(asked, Array(2).fill(leader(await lab(page).state()).id));

  for (const [at, line] of ["put x 9", "get x", "get x --consistency=s", "get --wrong"].entries()) {
    await type(page, line, 1);
    await comes(ended(at + 3));
  }
  const cause = "Node 1 had no majority: it reached only 1 of 3 voters.";
  assert.deepEqual(await texts(page, id(page, "run-cause")), [cause, cause]);
  await openPanel(page, 1);
  assert.equal(await id(page, "feed").locator("[data-topic=faults]").count(), 1);
});

test("the timeline keeps its width, has marks, follows a drag, and its moment can be shared", async (t) => {
  const { page, rest } = await visitor(t, QUICK);
  await lab(page).run(1_000);
  await lab(page).exec("put x 1");
  await lab(page).run(1_000);
  await lab(page).act({ crash: rest[0] });
  // The site gets no snapshots during this run, as at full speed.
  await advance(page, 12_000);
  const kinds = await id(page, "mark").evaluateAll((all) => all.map((it) => it.dataset.kind));
  assert.deepEqual(kinds.sort(), ["election", "fault", "write"]);

  const track = await id(page, "timeline").boundingBox();
  const shown = async () => {
    await settled(page);
    return Number((await id(page, "clock").innerText()).replace("0:", "")) * 1000;
  };
  const moveTo = (millis) => page.mouse.move(track.x + (track.width * millis) / 30_000, track.y + track.height / 2);
  await moveTo(await shown());
  await page.mouse.down();
  for (const millis of [11_000, 8_000, 4_000, 6_000]) {
    await moveTo(millis);
    const time = await shown();
    assert.ok(Math.abs(time - millis) <= 500, `the pointer is at ${millis} ms, and the clock at ${time} ms`);
    assert.deepEqual(await id(page, "timeline").boundingBox(), track);
  }
  await page.mouse.up();

  const moment = await id(page, "clock").innerText();
  await choose(page, "share", "copy-link");
  await page.waitForURL(/#run=/);
  const other = await openPage(t, new URL(page.url()).hash, QUICK);
  await sees(id(other, "clock").getByText(moment));
  await id(other, "timeline-range").fill("2000");
  await settled(other);
  assert.notEqual(await id(other, "clock").innerText(), moment);
  assert.equal(await id(other, "replaying").count(), 0);
});

test("the timeline keeps its scale under the pointer, and gets the focus from the clock's menu", async (t) => {
  const { page } = await visitor(t, QUICK);
  const scale = () => texts(page, page.locator(".timeline-scale span"));
  await lab(page).start({ storage: "memory" });
  await advance(page, 1_200);
  assert.deepEqual(await scale(), ["0 s", "0.5 s", "1 s", "1.5 s"]);
  await advance(page, 20_000);
  const before = await scale();
  const track = await id(page, "timeline").boundingBox();
  await page.mouse.move(track.x + track.width / 2, track.y + track.height / 2);
  await page.mouse.down();
  await settled(page);
  await advance(page, 12_000);
  assert.deepEqual(await scale(), before);
  await page.mouse.up();
  assert.notDeepEqual(await scale(), before);

  await id(page, "timeline-range").fill("5000");
  await choose(page, "past", "to-now");
  await sees(id(page, "timeline-range").and(page.locator(":focus")));
});

test("a scenario highlights the rows that it mentions, and goes back", async (t) => {
  const page = await openPage(t, "#laboratory", QUICK);
  const stop = (number) => page.locator(css.scenarioStop(number));
  const highlighted = () =>
    page.locator(`${css.LOGS} .is-highlighted`).evaluateAll((rows) => rows.map((it) => it.dataset.testid));
  await choose(page, "scenarios", "scenario-log-conflict");
  await comes(stop(1));
  const told = async () => [await texts(page, page.locator(`.guide-text, ${css.LOGS} tbody`)), await highlighted()];
  const before = await told();
  assert.deepEqual(before[1], ["grid-3"]);
  const lowWindows = [{ width: 844, height: 390 }, { width: 360, height: 480 }, { width: 1000, height: 500 }];
  for (const window of [...lowWindows, SMALL_WINDOWS.phone, viewport]) {
    await arrange(page, window);
    assert.deepEqual(await hidden(page, [[css.LOG_NODE], [css.NODE_BODY], [css.testId("guide-next")]]), [], window);
    if (!lowWindows.includes(window)) assert.deepEqual(await violations(page), []);
  }
  await id(page, "guide-next").click();
  // The way to a stop continues after a pause.
  for (const isPaused of [true, false]) {
    await settled(page);
    await id(page, "pause").click();
    await settled(page);
    assert.equal((await lab(page).state()).paused, isPaused);
  }
  await comes(stop(2));
  assert.notDeepEqual(await told(), before);
  await id(page, "guide-back").click();
  await sees(stop(1));
  assert.deepEqual(await told(), before);
  await sees(id(page, "guide-back").and(page.locator(":focus")));

  // A text is only shown with the cluster that it describes.
  await id(page, "guide-next").click();
  await sees(stop(2));
  const second = await told();
  await lab(page).act({ heal: true, crash: 1 });
  await advance(page, 3_000);
  await sees(page.locator(".guide-text"), "detached");
  await id(page, "guide-resume").click();
  await sees(stop(2));
  assert.deepEqual(await told(), second);
  await id(page, "guide-next").click();
  await comes(stop(3));
  assert.ok((await lab(page).state()).nodes.every(({ up }) => up), "the scenario has kept the visitor's crash");
});

test("the side panel transfers leadership to a running voter, keeps the focus, and closes", async (t) => {
  const { page, first, rest: [running, crashed] } = await visitor(t, QUICK);
  await lab(page).act({ crash: crashed, add_learner: true });
  await advance(page, 500);
  await node(page, first).press("Enter");
  await id(page, "action-transfer-away").press("Enter");
  await comes(node(page, running).and(page.locator(css.role("leader"))));
  await sees(page.locator("#details:focus, #details :focus"));
  await id(page, "side-close").click();
  await openEvents(page);
  await id(page, "side-close").click();
  await sees(id(page, "side-panel"), "detached");
});

test("nine rows fit a low window, and a row that is far behind says where it ends", async (t) => {
  const { page, coracle, first } = await cluster(t, { nodes: 9 }, { ...QUICK, viewport: { width: 1366, height: 625 } });
  const behind = (first % 9) + 1;
  await coracle.exec("put x 0", { node: first });
  await coracle.act({ isolate: behind });
  for (let value = 1; value <= 8; value += 1) await coracle.exec(`put x ${value}`, { node: first });
  await sees(id(page, `grid-${behind}`).getByText(/ends at index/));
  assert.deepEqual(await hidden(page, [[css.LOG_NODE], [".log-remark > span"]]), []);
});

test("a step that is solved in the laboratory counts, also in a frame", async (t) => {
  const page = await openPage(t, "#course", QUICK);
  await arrange(page, LAYOUTS.frame);
  await begin(page, "keys", "prefixes");
  const [goal] = await texts(page, page.locator(css.CURRENT_GOAL));
  await id(page, "open-laboratory").click();
  assert.deepEqual(await texts(page, id(page, "goal-bar").locator(css.CURRENT_GOAL)), [goal]);
  assert.deepEqual(await hidden(page, [[`.goal-bar ${css.CURRENT_GOAL}`], [css.testId("back-to-lesson")]]), []);
  await showView(page, "client");
  await succeeds(page, "get /services/api/ --prefix");
  await id(page, "back-to-lesson").click();
  await comes(state(page, "done"));
  assert.equal(await page.evaluate(() => localStorage["coracle-lessons"]), "keys/prefixes");
});

test("a story and a challenge open in the laboratory, and an exercise does not", async (t) => {
  const page = await openPage(t, "#lesson=raft&step=log", QUICK);
  await prepared(page, "log", { pause: false });
  assert.deepEqual(await texts(page, page.locator(css.LOG_ENTRY).filter({ hasText: /\S/ })), Array(3).fill(["t1 no-op", "t3 no-op"]).flat());
  assert.match(await page.locator(`${css.LOGS} thead`).innerText(), /\b1\s+2\b/);
  await id(page, "open-laboratory").click();
  await id(page, "write").click();
  await comes(id(page, "node-value").getByText("x = 1").nth(2));
  await id(page, "back-to-lesson").click();
  await sees(page.locator(css.step("log", "disturbed")));

  await begin(page, "challenges", "stale-read", { pause: false });
  await id(page, "open-laboratory").click();
  const hash = await lab(page).trace_hash();
  await id(page, "write").click();
  await id(page, "heal-network").click();
  await choose(page, "settings", "restart-new");
  await sees(id(page, "notice").getByText("only the listed moves"));
  await sees(id(page, "goal-bar").locator(".moves"));
  assert.equal(await lab(page).trace_hash(), hash);
  await node(page, 3).locator(css.NODE_BODY).click();
  await id(page, "pick-isolate-3").click();
  await comes(id(page, "goal-bar").getByText("1 move"));

  await begin(page, "exercises", "counter", { pause: false });
  assert.equal(await id(page, "open-laboratory").count(), 0);
});

test("axe-core finds nothing in any menu or in the side panel", async (t) => {
  const { page, first } = await visitor(t, QUICK);
  await id(page, "write").click();
  await advance(page, 5);
  const check = async (menus) => {
    for (const menu of menus) {
      await inMenu(page, menu, async () => {
        assert.deepEqual(await violations(page, [`#${menu}-dropdown`]), [], menu);
        assert.deepEqual(await hidden(page, [[css.testId(`${menu}-menu`)]]), [], menu);
      });
    }
  };
  const everywhere = ["scenarios", "share", "settings", "partition", "more-views", "read-options", "more-requests"];
  await check([...everywhere, "network", "add", "speed"]);
  await openEvents(page);
  await openPanel(page, first);
  await check(["feed-filter"]);
  assert.deepEqual(await violations(page), []);
  await openForm(page, "txn");
  await press(page, "Escape", "[");
  await check(["past"]);

  await arrange(page, SMALL_WINDOWS.phone);
  await showView(page, "client");
  await check([...everywhere, "past"]);
  assert.deepEqual(await violations(page), []);
  await openPanel(page, first);
  assert.deepEqual(await violations(page), []);
});

test("a finger draws a partition, also vertically", async (t) => {
  const { page } = await cluster(t, { nodes: 5 }, { viewport: LAYOUTS.phone, hasTouch: true, isMobile: true });
  await drawByTouch(page, ...(await strokeAcross(page, [1, 5], [3, 4])));
  assert.deepEqual(await cuts(page), between([1, 2, 3], [4, 5]));
});
