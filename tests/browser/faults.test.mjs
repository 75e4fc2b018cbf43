// Tests every fault that a visitor can click, and every key: their effects on the page and on the
// cluster.
import { test } from "node:test";
import { choose, inMenu, openEvents, openForm } from "./controls.mjs";
import { assert, lab, leader, violations } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { visitor } from "./tabs.mjs";
import { advance, comes, eventually, sees, settled } from "./time.mjs";
import { agree, id, node, numbersBut, openPanel, press, shown, succeeds, type, untilTwoLeaders } from "./visitor.mjs";

const is = (page, number, condition) =>
  comes(node(page, number).and(page.locator(css.condition(condition))));
const link = (page, a, b) => id(page, `link-${Math.min(a, b)}-${Math.max(a, b)}`);
/// Playwright considers a horizontal line hidden, because its height is 0.
const isLink = (page, a, b, condition) =>
  comes(link(page, a, b).and(page.locator(css.condition(condition))), "attached");
const of = (state, number) => state.nodes.find((node) => node.id === number);
const healed = (state) => state.links.length === 0 && agree(state);

test("a node's log, disk and clock by its buttons", async (t) => {
  const { page, rest: [victim] } = await visitor(t);
  const act = (name) => id(page, `action-${name}`).click();
  const troubles = (text) => comes(node(page, victim).getByText(text));
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put a 1");
  await openPanel(page, victim);

  await act("slow-disk");
  await troubles("disk 80 ms");
  await act("clock-fast");
  await troubles("clock ×1.5");
  const slow = await eventually(page, "both are told", (state) => of(state, victim).clock_rate > 1);
  assert.deepEqual([of(slow, victim).disk_latency_ms, of(slow, victim).clock_rate], [80, 1.5]);
  await act("fast-disk");
  await act("clock-slow");
  await troubles("clock ×0.5");
  await act("clock-right");
  await eventually(page, "all is right", (state) =>
    of(state, victim).disk_latency_ms === 0.5 && of(state, victim).clock_rate === 1);

  await act("tear-log");
  await is(page, victim, "down");
  await act("restart");
  await eventually(page, "what was torn off is sent again", agree);

  await act("corrupt-log");
  await is(page, victim, "down");
  await act("restart");
  await is(page, victim, "stopped");
  await sees(id(page, "node-panel").getByText(/It has stopped: .*(corrupt|damaged)/));
  assert.equal(of(await lab(page).state(), victim).condition, "stopped");
  await act("lose-disk");
  // A learner cannot answer commands of the terminal.
  await eventually(page, "a new member in its place, with a vote", (state) =>
    agree(state) && of(state, victim).role === "follower");

  await act("fill-disk");
  await troubles("disk full");
  assert.equal(of(await lab(page).state(), victim).disk_full, true);
  await page.keyboard.press("Alt+t");
  // The node with the full disk closes its connections when it stops.
  const asked = leader(await eventually(page, "a leader", leader)).id;
  assert.notEqual(asked, victim);
  await succeeds(page, `put b 2 --endpoints=node${asked}:2379`);
  await is(page, victim, "stopped");
  await page.locator(css.TITLE).click();
  await page.keyboard.press("Alt+h");
  await eventually(page, "room again, and all data", (state) => agree(state) &&
    state.nodes.every((node) => node.revision === "3" && !node.disk_full));
});

test("a node with a damaged disk heals under its own ID", async (t) => {
  const { page, rest: [victim] } = await visitor(t);
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put a 1");
  const members = await succeeds(page, "member list");
  await openPanel(page, victim);
  await id(page, "action-damage-disk").click();
  await comes(id(page, "feed").getByText(/replaced its log and database/));
  await eventually(page, "it has the data again", (state) =>
    agree(state) && of(state, victim).revision === "2");
  await page.keyboard.press("Alt+t");
  assert.deepEqual(await succeeds(page, "member list"), members);
});

test("leadership and links of a node by its buttons", async (t) => {
  const { page, rest: [one, other] } = await visitor(t);
  const leads = async (number) => {
    await comes(node(page, number).and(page.locator(css.role("leader"))));
    return eventually(page, `node ${number} leads`, (state) => leader(state)?.id === number);
  };
  const { term } = of(await lab(page).state(), one);
  await openPanel(page, one);
  await id(page, "action-elect").click();
  // The node stands for election. It may lose.
  const newer = await eventually(page, "a newer term has a leader", (state) =>
    Number(leader(state)?.term) > Number(term));
  const target = leader(newer).id === other ? one : other;
  await openPanel(page, target);
  await id(page, "action-transfer").click();
  await leads(target);

  await id(page, "action-isolate").click();
  for (const peer of numbersBut(await lab(page).state(), target)) {
    await isLink(page, target, peer, "cut");
  }
  const cut = await eventually(page, "four ways are cut", (state) => state.links.length === 4);
  assert.ok(cut.links.every((way) => way.cut && [way.from, way.to].includes(target)));
  const lost = await eventually(page, "the others have another leader", (state) =>
    state.nodes.some((node) => node.role === "leader" && node.id !== target));
  assert.equal(of(lost, target).up, true, "it runs, and hears no other node");
  await page.keyboard.press("Alt+h");
  await eventually(page, "three stores alike", healed);
});

test("a client in the picture by its buttons, and its name is text", async (t) => {
  const { page, rest: [served] } = await visitor(t);
  const name = "<b>w</b>";
  const does = { register: { key: "/web", ttl: 3 } };
  await lab(page).act({ add_client: { name, node: served, does } });
  const shape = id(page, "client-11");
  const says = (text) => comes(shape.getByText(text));
  await says(`11 ${name}`);
  await says("registered");
  assert.deepEqual(await violations(page), []);
  const panel = id(page, "client-details");
  await shape.locator("rect").click();
  await sees(panel);
  await page.keyboard.press("Escape");
  await sees(panel, "detached");
  await shape.focus();
  await page.keyboard.press("Enter");
  const click = (label) => panel.getByRole("button", { name: `${label} ${name}` }).click();
  const holds = async (count) => {
    await lab(page).until({ keys: { key: "/web", count } }, 60_000);
    await settled(page);
  };
  await click("Pause");
  await says("paused");
  await holds(0);
  await click("Resume");
  await holds(1);
  await click("Isolate");
  await holds(0);
  await click("Reconnect");
  await holds(1);
  await click("Crash");
  await says("crashed");
  await click("Restart");
  await says("registered");
  await click("Remove");
  await comes(shape, "detached");
  await sees(id(page, "side-panel"), "detached");
});

test("a link by its buttons: cut, one way, slow, lossy, whole", async (t) => {
  const { page } = await visitor(t);
  await page.keyboard.press("Alt+b");
  await settled(page);
  const box = await link(page, 2, 3).locator(css.LINK_TARGET).boundingBox();
  await page.mouse.click(box.x + box.width * 0.5, box.y + box.height * 0.5);
  await sees(id(page, "link-panel"));
  // Each action closes the menu.
  const reopen = () => link(page, 2, 3).press("Enter");
  const act = async (name, condition, wanted) => {
    await id(page, `action-${name}`).click();
    await isLink(page, 2, 3, condition);
    await eventually(page, name, ({ links }) => wanted(links));
    await reopen();
  };
  const ways = (links) => links.filter((way) => way.cut).map((way) => `${way.from}>${way.to}`);
  await act("cut", "cut", (links) => ways(links).join() === "2>3,3>2");
  await act("mend", "whole", (links) => links.length === 0);
  await act("cut-there", "one-way", (links) => ways(links).join() === "2>3");
  await sees(id(page, "link-panel").getByText("From 2 to 3: cut."));
  await act("mend", "whole", (links) => links.length === 0);
  await act("cut-back", "one-way", (links) => ways(links).join() === "3>2");
  await act("mend", "whole", (links) => links.length === 0);
  const all = (links, what) => links.length === 2 && links.every(({ network }) => what(network));
  await act("slow-link", "whole", (links) => all(links, (own) => own?.delay_ms === 200));
  await act("lossy-link", "whole", (links) => all(links, (own) => own?.loss === 0.3));
  await sees(id(page, "link-panel").getByText("Both directions: 200 ms latency"));
  await act("mend", "whole", (links) => links.length === 0);
});

test("presets and sliders of the network", async (t) => {
  const { page } = await visitor(t);
  await openEvents(page);
  await inMenu(page, "network", async () => {
    await id(page, "network-loss").fill("20");
    await comes(id(page, "feed").getByText("The network now has 20 % message loss."));
    await id(page, "network-loss").fill("0");
  });

  const { id: first, term } = leader(await lab(page).state());
  await choose(page, "scenarios", "preset-minority");
  const cut = await eventually(page, "the leader is alone", (state) => state.links.length === 4);
  assert.ok(cut.links.every((way) => way.cut && [way.from, way.to].includes(first)));
  const newer = (node) => Number(node.term) > Number(term) && node.role === "leader";
  await untilTwoLeaders(page);
  await eventually(page, "two leaders, in two terms", (state) =>
    state.nodes.some(newer) && of(state, first).role === "leader");
  await comes(shown(page, "leader").nth(1));
  assert.equal(await shown(page, "leader").count(), 2);
  const caption = `Node ${first} still thinks it leads`;
  await comes(id(page, "situation").getByText(caption));
  await choose(page, "network", "heal");
  await eventually(page, "one cluster again", (state) => healed(state) && leader(state));

  await choose(page, "scenarios", "preset-majority");
  await eventually(page, "a follower is alone", (state) => state.links.length === 4);
  await eventually(page, "the leader has a majority", leader);
  await choose(page, "network", "heal");
  await eventually(page, "one cluster again", (state) => healed(state) && leader(state));

  for (const [preset, words] of [["flapping", "You isolate"], ["rolling", "You crash"]]) {
    await choose(page, "scenarios", `preset-${preset}`);
    await comes(id(page, "feed").getByText(words).first());
    const over = page.locator(`[data-testid=preset-${preset}][aria-pressed=false]`);
    await inMenu(page, "scenarios", () => comes(over));
    await eventually(page, `${preset} is over`, (state) => healed(state) && leader(state));
  }
  assert.deepEqual((await lab(page).state()).violations, []);
});

test("every key does what the list of keys says", async (t) => {
  const { page, rest: [one] } = await visitor(t);
  const chosen = (label) => comes(id(page, "speed").getByText(label, { exact: true }));
  await lab(page).play();
  await press(page, "-");
  await chosen("¼×");
  await press(page, "+");
  await chosen("1×");
  await press(page, " ");
  await sees(page.locator(css.PAUSED));
  await press(page, "Alt+b");
  await inMenu(page, "speed", () => sees(page.locator("[data-testid=heartbeats]:not(:checked)")));

  await press(page, "Alt+r");
  await sees(id(page, "notice").getByText("Select a node first"));
  await press(page, one);
  const { term } = of(await lab(page).state(), one);
  await press(page, "Alt+a");
  const stood = await eventually(page, "it stood", (state) =>
    Number(leader(state)?.term) > Number(term));
  const [next] = numbersBut(stood, leader(stood).id);
  await press(page, next);
  await press(page, "Alt+l");
  await eventually(page, "it takes over", (state) => leader(state)?.id === next);
  await press(page, "Alt+i");
  await eventually(page, "it is isolated", (state) => state.links.length === 4);
  await press(page, "Alt+h");
  await eventually(page, "it is back", (state) => healed(state) && leader(state));
  await press(page, "Alt+u");
  await eventually(page, "its disk is full", (state) => of(state, next).disk_full);
  await press(page, "Alt+h");
  await eventually(page, "it has room", (state) => !of(state, next).disk_full && healed(state));
  await press(page, "Alt+n");
  await is(page, 4, "up");
  await eventually(page, "a voter more", (state) => of(state, 4)?.role === "follower");

  await press(page, "Enter");
  await page.waitForFunction(() => document.activeElement.id === "details");
  await press(page, "Tab");
  // The panel's first button. Which one it is depends on the node's role.
  await page.waitForFunction(() => document.activeElement.matches("#details button"));
  await press(page, "Escape");
  await sees(id(page, "side-panel"), "detached");
  await press(page, "Alt+w");
  await page.waitForFunction(() => document.activeElement.id === "put-key");
  await press(page, "Escape");
  await press(page, "Alt+t");
  await page.waitForFunction(() => document.activeElement.id === "terminal-input");
  await press(page, "Escape");
  const still = await lab(page).state();
  assert.ok(still.paused);
  await press(page, ".");
  assert.ok((await lab(page).state()).time_ms > still.time_ms, "no event later");
});

test("the client's forms write, read, watch, lease and compare", async (t) => {
  const { page, rest: [follower] } = await visitor(t);
  const run = async (form, fields = {}, ended = true) => {
    await openForm(page, form);
    for (const [name, value] of Object.entries(fields)) {
      await id(page, `${form}-${name}`).fill(value);
    }
    await id(page, `${form}-run`).click();
    const output = id(page, `${form}-output`);
    await advance(page, 100);
    if (!ended) return output;
    await comes(output.and(page.locator(css.ENDED)));
    return output.innerText();
  };
  await page.keyboard.press("Alt+w");
  const watch = await run("watch", { key: "k" }, false);
  assert.match(await run("put", { key: "k", value: "1" }), /OK/);
  await run("put", { key: "k", value: "2" });
  await openForm(page, "watch");
  await comes(watch.getByText("PUT\nk\n1\nPUT\nk\n2"));
  assert.equal(await run("get", { key: "k" }), "k\n2\n");
  assert.equal(await run("get", { key: "k", rev: "2" }), "k\n1\n");
  await id(page, "terminal-node").selectOption(String(follower));
  await id(page, "get-consistency").selectOption("s");
  assert.equal(await run("get", { key: "k", rev: "" }), "k\n2\n");
  await eventually(page, "revision 3 everywhere", ({ nodes }) =>
    nodes.every((node) => node.revision === "3"));

  const txn = { key: "k", value: "2", "then-key": "k", "then-value": "3", "else-key": "k" };
  assert.match(await run("txn", txn), /SUCCESS\n\nOK/);
  assert.match(await run("txn"), /FAILURE\n\nk\n3/);
  const [, lease] = /lease ([0-9a-f]+) granted/.exec(await run("grant", { ttl: "60" }));
  assert.match(await run("put", { key: "leased", value: "1", lease }), /OK/);
  await openForm(page, "keep-alive");
  await id(page, "keep-alive-once").check();
  assert.match(await run("keep-alive", { lease }), /keepalived with TTL\(60\)/);
  assert.match(await run("revoke", { lease }), /revoked/);
  assert.equal(await run("get", { key: "leased" }), "");
  assert.equal(await run("delete", { key: "k" }), "1\n");
  await openForm(page, "watch");
  await comes(watch.getByText("DELETE"));
  await id(page, "watch-stop").click();
  await comes(watch.and(page.locator(css.ENDED)));
  await eventually(page, "three stores alike", agree);
});

test("the terminal remembers and completes", async (t) => {
  const { page } = await visitor(t);
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put a 1");
  const prompt = id(page, "terminal-input");
  await prompt.press("ArrowUp");
  assert.equal(await prompt.inputValue(), "put a 1");
  await prompt.fill("endpoint sta");
  await prompt.press("Tab");
  assert.equal((await prompt.inputValue()).trim(), "endpoint status");
  assert.equal((await type(page, "get --bogus")).code, "1");
});
