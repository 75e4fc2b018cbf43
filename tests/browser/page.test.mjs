// Tests actions with the mouse and the keyboard, and their effects on the page.
import { test } from "node:test";
import { choose, inMenu, openEvents, openMenu, startOver, storesIn } from "./controls.mjs";
import { assert, browser, lab, leader, open, ready } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { blankTab, openSite, visitor } from "./tabs.mjs";
import { advance, comes, eventually, passUntil, sees } from "./time.mjs";
import { agree, dots, drag, elected, id, node, numbersBut, press, succeeds, type } from "./visitor.mjs";

test("a visitor sees a leader and crashes it with a click", async (t) => {
  const { page, first } = await visitor(t);
  await node(page, first).locator(css.NODE_BODY).click();
  await sees(id(page, "node-panel").and(page.locator(css.ofNode(first))));
  await id(page, "action-crash").click();
  await comes(node(page, first).and(page.locator(css.condition("down"))));
  const state = await eventually(page, "another leader", (state) => {
    const second = leader(state);
    return second && second.id !== first;
  });
  await comes(node(page, leader(state).id).and(page.locator(css.role("leader"))));
  await page.keyboard.press("Alt+t");
  assert.match(await succeeds(page, "put greeting hello"), /OK/);
  await id(page, "action-restart").click();
  await eventually(page, "three stores alike", agree);
});

test("a partition by dragging: the minority serves the past only", async (t) => {
  const { page, first, rest } = await visitor(t);
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put a old");
  for (const other of rest) await drag(page, first, other);
  const cut = (state) => state.links.filter((link) => link.cut).length;
  await eventually(page, "four cut ways", (state) => cut(state) === 4);
  await eventually(page, "a leader of the majority", (state) => {
    const second = state.nodes.find((node) => node.role === "leader" && node.id !== first);
    return second !== undefined;
  });
  await succeeds(page, "put a new", rest[0]);
  const refused = await type(page, "get a --command-timeout=2s", first);
  assert.equal(refused.code, "1");
  assert.match(await succeeds(page, "get a --consistency=s", first), /a\nold/);
  await page.locator(css.TITLE).click();
  await page.keyboard.press("Alt+h");
  await eventually(page, "three stores alike", (state) => state.links.length === 0 && agree(state));
});

test("keys: pause and resume a leader, lose a disk", async (t) => {
  const { page, first } = await visitor(t);
  await page.keyboard.press(String(first));
  await page.keyboard.press("Alt+p");
  await comes(node(page, first).and(page.locator(css.condition("paused"))));
  const state = await eventually(page, "another leader", (state) => {
    const second = state.nodes.find((node) => node.role === "leader" && node.up);
    return second && second.id !== first;
  });
  await page.keyboard.press("Alt+p");
  await comes(node(page, first).and(page.locator(css.condition("up"))));
  await eventually(page, "it follows", (state) => state.nodes[first - 1].role === "follower");

  const [victim] = numbersBut(state, first, leader(state)?.id ?? first);
  await page.keyboard.press(String(victim));
  await page.keyboard.press("Alt+z");
  await eventually(page, "it is back with all data", agree);
});

test("a whole round by keys alone: elect, crash, cut, read, heal, step back, share", async (t) => {
  const { page, rest: [one] } = await visitor(t);
  const typed = async (line) => {
    await press(page, "Alt+t");
    await page.waitForFunction(() => document.activeElement.id === "terminal-input");
    const before = await id(page, "run").count();
    await page.keyboard.type(line);
    await press(page, "Enter");
    const run = id(page, "run").nth(before);
    await comes(run.and(page.locator("[data-state=ended][data-code='0']")));
    await press(page, "Escape");
    return run.locator("pre").innerText();
  };
  const next = (what, { nodes }) => {
    const term = Math.max(...nodes.map((node) => Number(node.term)));
    return eventually(page, what, (state) => Number(leader(state)?.term) > term);
  };
  await typed("put colour red");

  const begun = await lab(page).state();
  await press(page, one);
  await press(page, "Alt+a");
  const elected = await next("an election", begun);
  await press(page, leader(elected).id);
  await press(page, "Alt+c");
  const crashed = await next("another leader", elected);
  await press(page, "Alt+c");
  await eventually(page, "three stores alike", agree);

  const [cut] = numbersBut(crashed, leader(crashed).id);
  await press(page, cut);
  await press(page, "Alt+i");
  await eventually(page, "it is cut off", (state) => state.links.length === 4);
  await typed(`put colour blue --endpoints=node${leader(crashed).id}:2379`);
  const old = await typed(`get colour --consistency=s --endpoints=node${cut}:2379`);
  assert.match(old, /colour\nred/);
  await press(page, "Alt+h");
  await eventually(page, "it is back", (state) => state.links.length === 0 && agree(state));

  // Back to before the read: the terminal shows what it showed then.
  const all = await id(page, "run").count();
  for (let step = 0; step < 60 && (await id(page, "run").count()) === all; step += 1) {
    await press(page, "[");
  }
  assert.equal(await id(page, "run").count(), all - 1);
  const before = page.url();
  await press(page, "Alt+s");
  await page.waitForFunction((before) => location.href !== before, before);
  const other = await blankTab(t);
  await other.goto(page.url());
  await ready(other);
  await sees(other.locator(css.PAUSED));
  await sees(id(other, "run").nth(all - 2), "attached");
  assert.equal(await id(other, "run").count(), all - 1);
});

test("a learner joins by a click, is promoted by a key, and a voter is removed", async (t) => {
  const { page, rest } = await visitor(t);
  await choose(page, "add", "add-learner");
  await comes(node(page, 4).and(page.locator(css.role("learner"))));
  await eventually(page, "it has caught up", ({ nodes }) => nodes[3]?.applied === nodes[0].applied);
  await page.keyboard.press("4");
  await page.keyboard.press("Alt+v");
  await comes(node(page, 4).and(page.locator(css.role("follower"))));
  await page.keyboard.press(String(rest[0]));
  await page.keyboard.press("Alt+r");
  const up = (state) => state.nodes.filter((node) => node.up).length;
  await eventually(page, "three are left", (state) => up(state) === 3);
});

test("a message is stopped on its way by clicking its dot", async (t) => {
  const { page } = await visitor(t);
  // Time advances until a heartbeat is between two nodes.
  await lab(page).act({ network: { delay_ms: 40 } });
  let dot;
  for (let step = 0; step < 20 && !dot; step += 1) {
    await advance(page, 15);
    [dot] = await dots(page);
  }
  await page.mouse.click(dot.x, dot.y);
  const panel = id(page, "message-panel");
  const number = await panel.getAttribute("data-id");
  const listed = page.locator(css.message(number));
  await inMenu(page, "speed", () => sees(listed));
  await id(page, "message-drop").click();
  await inMenu(page, "speed", () => sees(listed, "detached"));
  await sees(panel.getByText("It is no longer in flight"));
  await sees((await openEvents(page)).getByText("You drop a message."));
  await id(page, "events").blur();
  const { actions } = JSON.parse(await lab(page).save());
  assert.deepEqual(actions.at(-1)[1], { drop_message: number });
  await page.keyboard.press(" ");
  await eventually(page, "time goes on", (state) => !state.paused);
});

test("a message is delayed by keys alone", async (t) => {
  const { page } = await visitor(t);
  await press(page, ",", "Alt+m");
  const number = await id(page, "message-panel").getAttribute("data-id");
  await page.keyboard.press("Enter");
  await page.waitForFunction(() => document.activeElement.id === "panel-inspect");
  // Browsers also move the focus to elements that can be scrolled.
  const reached = [];
  while (reached.at(-1) !== "message-delay-long") {
    assert.ok(reached.length < 8, `Tab reached ${reached}`);
    await page.keyboard.press("Tab");
    reached.push(await page.evaluate(() => document.activeElement.dataset.testid));
  }
  await page.keyboard.press("Enter");
  await sees(id(page, "message-panel").getByText(/It arrives in 1?\d{3}\.?\d* ms/));
  const { actions } = JSON.parse(await lab(page).save());
  assert.deepEqual(actions.at(-1)[1], { delay_message: [number, 1000] });
});

test("a crashed node and a reloaded page: the data is back from the browser's files", async (t) => {
  const { page, rest } = await visitor(t, { isNewTab: true });
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put kept forever");
  await page.locator(css.TITLE).click();
  await page.keyboard.press(String(rest[0]));
  await page.keyboard.press("Alt+c");
  await comes(node(page, rest[0]).and(page.locator(css.condition("down"))));
  await page.reload();
  await storesIn(page, "browser");
  await elected(page);
  await eventually(page, "three stores alike", agree);
  await page.keyboard.press("Alt+t");
  assert.equal(await succeeds(page, "get kept"), "kept\nforever\n");
  assert.equal(await succeeds(page, "get kept --consistency=s", rest[0]), "kept\nforever\n");
});

test("an experiment is saved and loaded by its buttons, in another browser", async (t) => {
  const { page, first } = await visitor(t);
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put a 1");
  await page.locator(css.TITLE).click();
  await page.keyboard.press(String(first));
  await page.keyboard.press("Alt+c");
  await comes(node(page, first).and(page.locator(css.condition("down"))));
  await openMenu(page, "share");
  const [download] = await Promise.all([page.waitForEvent("download"), id(page, "save").click()]);
  assert.match(download.suggestedFilename(), /^coracle-\d+\.json$/);
  const [hash, { time_ms: time }] = [await lab(page).trace_hash(), await lab(page).state()];

  const other = await openSite(t, "#laboratory");
  await openMenu(other, "share");
  const button = other.locator("label", { hasText: "Open a file" });
  const [chooser] = await Promise.all([other.waitForEvent("filechooser"), button.click()]);
  await chooser.setFiles(await download.path());
  // The page pauses time when it has read the file.
  await other.locator(css.PAUSED).waitFor();
  await sees(node(other, first).and(other.locator(css.condition("down"))));
  const end = await lab(other).state();
  assert.deepEqual([end.paused, end.time_ms], [true, time]);
  assert.equal(await lab(other).trace_hash(), hash);
  await sees(other.locator(css.PAUSED));

  await startOver(other, 5, "7");
  await id(other, "consent-yes").click();
  await comes(node(other, 5).and(other.locator(css.condition("up"))));
  assert.equal(await inMenu(other, "settings", () => id(other, "seed-input").inputValue()), "7");
});

test("the terminal streams a watch from the past until it is stopped", async (t) => {
  const { page } = await visitor(t);
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put a 1");
  await id(page, "terminal-input").fill("watch a --rev=2");
  await id(page, "terminal-input").press("Enter");
  const watch = id(page, "run").nth(1);
  await comes(watch.getByText("PUT"));
  await succeeds(page, "put a 2");
  await passUntil(page, "the event", async () => (await watch.innerText()).includes("PUT\na\n2"));
  await watch.getByTestId("interrupt").click();
  await comes(watch.and(page.locator(css.ENDED)));
});

test("etcd's words in the terminal: lease, compaction, a failing condition", async (t) => {
  const { page } = await visitor(t);
  await page.keyboard.press("Alt+t");
  const [, lease] = /lease ([0-9a-f]+) granted/.exec(await succeeds(page, "lease grant 2"));
  await succeeds(page, `put --lease=${lease} a 1`);
  const gone = (state) => agree(state) && state.nodes.every((node) => node.revision === "3");
  await eventually(page, "the key is gone everywhere", gone);
  await succeeds(page, "put b 1");
  assert.match(await succeeds(page, "compaction 3"), /compacted revision 3/);
  const past = await type(page, "get b --rev=2");
  assert.match(past.text, /Error: etcdserver: mvcc: required revision has been compacted/);

  await id(page, "terminal-input").fill("txn");
  await id(page, "terminal-input").press("Enter");
  const run = id(page, "run").nth(5);
  for (const line of ['value("b") = "2"', "", "put b never", "", "get b", ""]) {
    await id(page, "terminal-input").fill(line);
    await id(page, "terminal-input").press("Enter");
  }
  await comes(run.and(page.locator(css.ENDED)));
  assert.match(await run.locator("pre").innerText(), /FAILURE\n\nb\n1/);
});

test("a second tab says that it is one, and takes over by a click", async (t) => {
  const context = await browser(t);
  const [first, second] = [await open(context), await open(context, "#laboratory")];
  await id(second, "take-over-banner").waitFor();
  await id(second, "take-over").click();
  await id(first, "fatal").waitFor();
  await storesIn(second, "browser");
  await eventually(second, "a leader", leader);
  await assert.rejects(lab(first).state(), /Another tab is now using the data/);
});

test("the list of keys opens and closes", async (t) => {
  const { page } = await visitor(t);
  await page.keyboard.press("?");
  await sees(id(page, "help"));
  await page.keyboard.press("Escape");
  await sees(id(page, "help"), "hidden");
});
