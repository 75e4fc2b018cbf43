// Tests details: scrolling of lists, consent before data is deleted, lost disks, touch, small
// windows, the system's colours, and accessibility according to axe-core.
import { test } from "node:test";
import { choose, openEvents, openForm, openMenu, toggleTopic } from "./controls.mjs";
import { assert, lab, ready, violations } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { visitor } from "./tabs.mjs";
import { comes, eventually, passUntil, sees, settled } from "./time.mjs";
import { agree, id, node, numbersBut, openPanel, place, succeeds, swipe, type, untilTwoLeaders } from "./visitor.mjs";

/// Fails if axe-core reports a problem in this state of the page.
const isAccessible = async (page, state) => assert.deepEqual(await violations(page), [], state);

/// Waits until the list of events shows the newest line and no longer changes.
const follows = (page) => page.waitForFunction(() =>
  document.querySelector("[data-testid=feed]").scrollTop === 0 && !document.querySelector("[data-testid=feed-newest]"));

test("events are followed, long values cut, and data is deleted after a question only", async (t) => {
  const { page } = await visitor(t, { usesWheel: true });
  await openEvents(page);
  await toggleTopic(page, "messages");
  await page.keyboard.press("Alt+t");
  for (let put = 0; put < 7; put += 1) {
    await id(page, "terminal-input").fill(`put a ${put}`);
    await id(page, "terminal-input").press("Enter");
  }
  await page.keyboard.press("Escape");
  await eventually(page, "all are written", ({ nodes }) => nodes[0].revision === "8");
  await follows(page);
  assert.ok(!(await id(page, "feed-newest").isVisible()));

  // A visitor who has scrolled down can read without interruption, and can filter.
  await id(page, "feed").hover();
  await page.mouse.wheel(0, 300);
  await id(page, "feed-newest").waitFor();
  await toggleTopic(page, "messages");
  await sees(id(page, "feed").locator("[data-topic=messages]").first(), "detached");
  await follows(page);

  await succeeds(page, `put long ${"v".repeat(200_000)}`);
  const { text } = await type(page, "get long");
  assert.ok(text.length < 2000, `${text.length} characters are shown`);
  assert.match(text, /… \(\d+ more characters\)/);
  await succeeds(page, "endpoint health --cluster");
  await toggleTopic(page, "log");
  await sees(id(page, "feed").getByText("a client lists the alarms").first());

  await choose(page, "settings", "restart-new");
  await sees(id(page, "consent"));
  await isAccessible(page, "a question");
  await id(page, "consent-close").click();
  assert.match(await succeeds(page, "get a"), /a\n6/);
  await page.locator(css.TITLE).click();
  await page.keyboard.press("?");
  for (let tab = 0; tab < 12; tab += 1) {
    await page.keyboard.press("Tab");
    const isOutside = await page.evaluate(() =>
      document.activeElement !== document.body && !document.activeElement.closest("dialog"));
    assert.ok(!isOutside, "Tab leaves the dialog");
  }
  await page.keyboard.press("Escape");
});

test("disks that are lost stay lost, and a watch goes on at another node", async (t) => {
  const { page } = await visitor(t, { isNewTab: true });
  await page.keyboard.press("Alt+t");
  await succeeds(page, "put a 1");
  await id(page, "terminal-input").fill("watch a --rev=2");
  await id(page, "terminal-input").press("Enter");
  const watch = id(page, "run").nth(1);
  await comes(watch.getByText("PUT"));
  await page.keyboard.press("Escape");
  // The first node is asked.
  await page.keyboard.press("1");
  await page.keyboard.press("Alt+z");
  await eventually(page, "it is back with all data and a vote", (state) =>
    agree(state) && state.nodes.every(({ role }) => role !== "learner"));
  await succeeds(page, "put a 2");
  await passUntil(page, "the event", async () => (await watch.innerText()).includes("PUT\na\n2"));
  assert.equal(await watch.getAttribute("data-state"), "running");

  const [one, other] = numbersBut(await lab(page).state(), 1);
  await lab(page).act({ lose_disk: one });
  await lab(page).act({ lose_disk: other });
  await sees(node(page, one).getByText("disk lost"));
  await sees(id(page, "situation").getByText("The disks of 2 of 3 voting nodes are lost."));
  await page.keyboard.press("Escape");
  await page.keyboard.press("Alt+h");
  await sees(id(page, "notice").getByText("it has to start over"));
  await page.reload();
  await ready(page);
  await comes(id(page, "situation").getByText("The disks of 2 of 3"));
  const { nodes } = await lab(page).state();
  assert.deepEqual(nodes.map((node) => node.up), [true, false, false]);
});

test("fingers cut links, and nothing overlaps in small windows", async (t) => {
  const { page } = await visitor(t, {
    viewport: { width: 320, height: 640 }, hasTouch: true, isMobile: true,
  });
  const overflow = () =>
    page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
  assert.equal(await overflow(), 0, "the page scrolls sideways");
  for (const [width, height] of [[667, 375], [640, 360], [1280, 720]]) {
    await page.setViewportSize({ width, height });
    await page.waitForFunction(([css, width]) => {
      const ring = document.querySelector(css.RING);
      const { width: across, height: down } = ring.viewBox.baseVal;
      const isFitted = Math.abs((across / down) * ring.clientHeight - ring.clientWidth) < 2;
      return isFitted && innerWidth === width;
    }, [css.inPage, width]);
    assert.equal(await overflow(), 0);
    const places = await Promise.all([1, 2, 3].map((number) => place(page, number)));
    for (const [index, one] of places.entries()) {
      for (const other of places.slice(index + 1)) {
        const distance = Math.hypot(one.x - other.x, one.y - other.y);
        assert.ok(distance > one.radius + other.radius + 10, `nodes overlap at ${width}×${height}`);
      }
    }
    const hint = await id(page, "leader-hint").boundingBox();
    const covers = ({ x, y, radius }) => hint.x < x + radius && hint.x + hint.width > x - radius &&
      hint.y < y + radius && hint.y + hint.height > y - radius;
    assert.ok(!places.some(covers), `"Click the leader" covers a node at ${width}×${height}`);
  }

  // The first action ends the invitation.
  await page.setViewportSize({ width: 320, height: 640 });
  await settled(page);
  for (const [from, to] of [[1, 2], [3, 1]]) {
    await swipe(page, from, to);
    await eventually(page, `${from} to ${to} is cut`, ({ links }) =>
      links.some((way) => way.cut && way.from === from && way.to === to));
  }
  await isAccessible(page, "a phone");
});

test("what is chosen shows in the system's colours, and axe-core finds nothing", async (t) => {
  const { page, first } = await visitor(t, { forcedColors: "active" });
  const style = (name, property) => id(page, name).evaluate((it, property) => getComputedStyle(it)[property], property);
  const color = (name) => style(name, "backgroundColor");
  await openPanel(page, first);
  assert.notEqual(await color("action-clock-right"), await color("action-clock-fast"));
  assert.notEqual(await color("view-logs"), await color("view-keys"));
  await openMenu(page, "feed-filter");
  const isChecked = (topic) => id(page, `feed-filter-${topic}`).isChecked();
  assert.deepEqual([await isChecked("elections"), await isChecked("log")], [true, false]);
  await page.emulateMedia({ forcedColors: "none" });

  await isAccessible(page, "a node, and the filter of events");
  await openForm(page, "put");
  await isAccessible(page, "a form");
  await id(page, "side-close").click();
  await isAccessible(page, "a new cluster");
  await page.locator(css.TITLE).click();
  await page.keyboard.press(String(first));
  await page.keyboard.press("Alt+i");
  await eventually(page, "it is cut off", (state) => state.links.length === 4);
  await untilTwoLeaders(page);
  await comes(id(page, "situation").getByText("still thinks it leads"));
  await sees(page.locator("[data-testid=group]").nth(1), "attached");
  await isAccessible(page, "a divided cluster");
  await page.emulateMedia({ colorScheme: "dark" });
  await isAccessible(page, "in the dark");

  // For a projector, everything is large and can still be clicked.
  await page.setViewportSize({ width: 1920, height: 1080 });
  await page.keyboard.press("Alt+x");
  await page.waitForFunction((css) =>
    document.querySelector(css.NODE_ROLE).getBoundingClientRect().height > 26, css.inPage);
  await openPanel(page, numbersBut(await lab(page).state(), first)[0]);
  await isAccessible(page, "for a projector");
});
