// Tests the panels that compare the logs and the keys of the nodes.
import { test } from "node:test";
import { choose, openEvents, showView } from "./controls.mjs";
import { assert, lab, ready, violations } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { openSite, visitor } from "./tabs.mjs";
import { advance, comes, sees, settled } from "./time.mjs";
import { id, node, numbersBut, press, shown, succeeds } from "./visitor.mjs";

const viewport = { width: 1280, height: 720 };
const overflow = (page) =>
  page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);

/// The cells in the log of a node that contain `text` and have this state.
const entry = (page, node, text, fate = "") =>
  page.locator(`${fate} [id^="entry-${node}-"]`).filter({ hasText: text });

test("the logs of all nodes show what stays, and what will be overwritten", async (t) => {
  const { page, first, rest } = await visitor(t, { viewport });
  await succeeds(page, "put /stays 1");
  for (const node of [first, ...rest]) {
    await comes(entry(page, node, "/stays=1", ".is-applied"));
  }

  // A leader without a majority appends an entry that will not be committed.
  const coracle = lab(page);
  await coracle.act({ isolate: first });
  await coracle.exec("put /goes 1 --command-timeout=200ms", { node: first });
  await comes(entry(page, first, "/goes=1", ".is-waiting"));
  await coracle.until({ state: { nodes: [{ id: { not: first }, role: "leader" }] } });
  await coracle.exec("put /instead 1", { node: rest[0] });
  const lost = entry(page, first, "/goes=1", ".is-overwritten");
  await comes(lost);
  await lost.hover();
  const about = id(page, "log-about");
  await sees(about.getByText(/put \/goes\. It was never committed/));
  assert.deepEqual(await violations(page), []);
  assert.equal(await overflow(page), 0);

  // The same with the keyboard.
  await lost.focus();
  const row = numbersBut(await coracle.state()).indexOf(first);
  await page.keyboard.press(row === 0 ? "ArrowDown" : "ArrowUp");
  await sees(about.getByText(/has applied it/));
  await page.keyboard.press("ArrowLeft");
  const place = await page.evaluate(() => document.activeElement.id);
  assert.match(place, new RegExp(`^entry-[${rest}]-\\d+$`));

  await coracle.act({ heal: true });
  await advance(page, 5_000);
  await comes(entry(page, first, "/instead=1"));
  await sees(lost, "detached");
});

test("a snapshot stands for the entries that it replaced, and a finger explains it", async (t) => {
  const page = await openSite(t, "#laboratory", {
    viewport: { width: 360, height: 640 }, hasTouch: true, isMobile: true,
  });
  const coracle = lab(page);
  await coracle.start({ storage: "memory", snapshot_count: 20 });
  await coracle.until({ state: { nodes: [{ role: "leader" }] } });
  for (let put = 0; put < 45; put += 1) await coracle.exec(`put /a ${put}`);
  await advance(page, 1_000);
  await page.locator(".is-snapshot button").first().tap();
  await comes(id(page, "log-about").getByText(/keeps a snapshot of the resulting state instead/));
  assert.equal(await overflow(page), 0);
  assert.deepEqual(await violations(page), []);
});

test("keys are compared between nodes, at any revision, with their leases and watches", async (t) => {
  const { page, first, rest } = await visitor(t, { viewport });
  await showView(page, "keys");
  const coracle = lab(page);
  await coracle.exec("put /colour blue");
  const lease = (await coracle.exec("lease grant 60")).stdout.split(" ")[1];
  await coracle.exec(`put /web up --lease=${lease}`);
  await coracle.act({ add_client: { does: { watch: { prefix: "/c" } } } });
  await coracle.until({ clients: [{ id: 11, status: "watching" }] });
  await coracle.act({ isolate: first });
  await coracle.until({ state: { nodes: [{ id: { not: first }, role: "leader" }] } });
  await coracle.exec("put /colour green", { node: rest[0] });

  const old = page.locator(".is-different button");
  await comes(old.first().getByText("blue"));
  // The other follower gets the new value a moment after the answer.
  await comes(old.nth(1), "detached");
  assert.equal(await old.count(), 1, "one node has old data");
  await old.hover();
  await sees(id(page, "key-about").getByText(`Node ${first} has the value "blue" for "/colour"`));
  assert.deepEqual(await violations(page), []);
  await showView(page, "leases");
  await sees(id(page, "picture-leases").getByText(lease.replace(/^0+/, "")));
  await showView(page, "watchers");
  await sees(id(page, "picture-watchers").locator(".watcher").filter({ hasText: "/c" }));
  await showView(page, "keys");
  await comes(old.first());

  // There is no difference at the previous revision. The arrow keys select the key with the lease.
  await id(page, "keys-revision").focus();
  await page.keyboard.press("ArrowLeft");
  await sees(old.first(), "detached");
  await page.keyboard.press("Tab");
  await page.keyboard.press("ArrowDown");
  await sees(id(page, "key-about").getByText(`is attached to lease ${lease.replace(/^0+/, "")}`));
  await coracle.act({ crash: first });
  await comes(id(page, "keys").getByText(`Node ${first} is not running`));
  assert.equal(await overflow(page), 0);
});

test("a command tells who answered it, and its way through the cluster can be followed", async (t) => {
  const { page, first, rest } = await visitor(t, { viewport });
  await succeeds(page, "put /a 1", rest[0]);
  await id(page, "follow").click();
  await sees(id(page, "command-summary").getByText(new RegExp(`^node ${rest[0]} · \\d+ ms$`)));
  const panel = id(page, "command-panel");
  for (const step of [
    `Node ${rest[0]} forwards it to the leader, node ${first}.`,
    `Node ${first} appends it to its log as entry`,
    `Node ${first} syncs the entry to disk.`,
    `Node ${first} receives an acknowledgement from node`,
    `Node ${first} learns that the entry is committed`,
    `Node ${rest[0]} applies the entry`,
    "The client receives the response.",
  ]) await comes(panel.getByText(step).first());

  // While a write waits, the panel shows the reason.
  await lab(page).act({ isolate: first });
  await id(page, "terminal-node").selectOption(String(first));
  await id(page, "terminal-input").fill("put /a 2");
  await id(page, "terminal-input").press("Enter");
  await advance(page, 100);
  await id(page, "follow").nth(1).click();
  await comes(id(page, "command-waits").getByText("Still waiting for"));
  assert.deepEqual(await violations(page), []);
});

test("words explain themselves to a pointer, to the keyboard and to a finger", async (t) => {
  const { page } = await visitor(t, { viewport });
  const explanation = id(page, "explanation");
  const word = id(page, "situation").locator("[data-word=term]");
  await word.hover();
  await sees(explanation.getByText("A term is a numbered period"));
  await page.mouse.move(640, 700);
  await sees(explanation, "hidden");
  await word.focus();
  await sees(explanation.getByText("A term is a numbered period"));
  assert.deepEqual(await violations(page), []);
  await page.keyboard.press("Escape");
  await sees(explanation, "hidden");
  // An explanation never covers a node.
  await word.hover();
  const { y, height } = await explanation.boundingBox();
  assert.ok(y + height < (await node(page, 1).boundingBox()).y);
  await page.locator(css.NODE_ROLE).first().hover();
  await sees(explanation, "hidden");
  // The list of events also explains words.
  await (await openEvents(page)).locator("[data-word=leader]").first().hover();
  await sees(explanation.getByText("The leader is the one node"));

  const phone = await openSite(t, "#laboratory", {
    viewport: { width: 360, height: 640 }, hasTouch: true, isMobile: true,
  });
  await lab(phone).until({ state: { nodes: [{ role: "leader" }] } });
  await settled(phone);
  await id(phone, "situation").locator("[data-word=term]").tap();
  await sees(id(phone, "explanation").getByText("A term is a numbered period"));
  assert.equal(await overflow(phone), 0);
});

test("a link shows the moment in another browser, whose Back button returns to its own cluster", async (t) => {
  const { page } = await visitor(t, { isNewTab: true });
  const coracle = lab(page);
  await coracle.start({ storage: "memory", seed: "9" });
  await coracle.until({ state: { nodes: [{ role: "leader" }] } });
  await succeeds(page, "put /a 1");
  await choose(page, "share", "copy-link");
  await id(page, "notice").first().waitFor();
  const link = page.url();
  assert.match(link, /#run=[\w-]+$/);
  assert.equal(await coracle.link(), link);
  const [hash, { time_ms: time }] = [await coracle.trace_hash(), await coracle.state()];
  await coracle.act({ crash: 1 });
  await advance(page, 3_000);
  await choose(page, "share", "copy-link");
  await page.waitForFunction((link) => location.href !== link, link);

  const isThere = async (at) => {
    await ready(at);
    const end = await lab(at).state();
    assert.deepEqual([end.paused, end.time_ms], [true, time]);
    assert.equal(await lab(at).trace_hash(), hash);
    await sees(id(at, "run").getByText("put /a 1").first(), "attached");
  };
  // The tab has created this address itself, and keeps its cluster. A pasted link replays the run.
  const later = await coracle.trace_hash();
  await page.goBack();
  await ready(page);
  assert.deepEqual([page.url(), await coracle.trace_hash()], [link, later]);
  await page.goForward();
  await page.goto(link);
  await isThere(page);

  const other = await openSite(t, "", { viewport: { width: 360, height: 640 } });
  await lab(other).pause();
  await lab(other).exec("put /mine 1");
  await other.goto(link);
  await isThere(other);
  assert.deepEqual(await violations(other), []);
  // Without the link, the page returns to the visitor's own cluster.
  await other.goBack();
  await ready(other);
  await lab(other).until({ keys: { key: "/mine", count: 1 } });

  await other.goto(`${link.slice(0, -20)}`);
  await id(other, "notice").getByText("This link does not work").waitFor();
});

test("the timeline leads back to an event, and the run goes on differently from there", async (t) => {
  const { page, first } = await visitor(t, { viewport });
  await succeeds(page, "put /a 1");
  const range = id(page, "timeline-range");
  const beforeCrash = Number(await range.getAttribute("max"));
  await advance(page, 100);
  await node(page, first).focus();
  await page.keyboard.press("Enter");
  await page.keyboard.press("Alt+c");
  await comes(page.locator(`[data-node="${first}"][data-condition=down]`));
  const isUp = page.locator(`[data-testid=node-${first}][data-condition=up]`);
  await comes(shown(page, "leader"));

  // Goes back event by event with the keyboard, to a moment before the crash.
  for (let step = 0; step < 40 && !(await isUp.isVisible()); step += 1) {
    await press(page, "[");
  }
  await sees(isUp);
  await sees(id(page, "past").getByText("In the past"));
  assert.equal((await lab(page).state()).nodes[first - 1].up, false, "the cluster itself stays");
  assert.deepEqual(await violations(page), []);
  await page.keyboard.press("Alt+p");
  await sees(id(page, "notice").getByText("cannot change the past"));
  await choose(page, "past", "to-now");
  await sees(isUp, "detached");

  // Goes back with the mouse, to a moment long before the crash.
  const [begin, end] = [await range.getAttribute("min"), await range.getAttribute("max")];
  const share = (beforeCrash / 2 - Number(begin)) / (Number(end) - Number(begin));
  const track = await range.boundingBox();
  await page.mouse.click(track.x + track.width * share, track.y + track.height / 2);
  await choose(page, "past", "continue-here");
  await sees(id(page, "past"), "detached");
  await lab(page).until({ state: { nodes: [{ id: first, up: true }] } });
  await succeeds(page, "put /b 1");
  assert.equal(await overflow(page), 0);
});
