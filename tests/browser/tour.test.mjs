// Tests the tour on the front page, and with it how a write and an election are shown.
import { test } from "node:test";
import { assert, lab, ready, violations, visit } from "./harness.mjs";
import { LAYOUTS, hidden } from "./layouts.mjs";
import * as css from "./selectors.mjs";
import { blankTab, openSite } from "./tabs.mjs";
import { advance, comes, sees, settled, tick } from "./time.mjs";
import { id, node } from "./visitor.mjs";

const reached = (page, count) => comes(page.locator(`[data-reached="${count}"]`));

/// Collects the labels of messages, the votes, and the states of an entry, in their order.
const collect = (page) =>
  page.evaluate((css) => {
    window.seen = new Set();
    new MutationObserver(() => {
      for (const shown of document.querySelectorAll(`${css.MESSAGE_LABEL}, .node-votes`))
        window.seen.add(shown.textContent.trim());
      for (const entry of document.querySelectorAll(css.LOG_ENTRY)) {
        if (entry.textContent.includes("=h")) window.seen.add(entry.dataset.state);
      }
    }).observe(document.querySelector(css.STAGE), {
      subtree: true,
      attributes: true,
      childList: true,
    });
  }, css.inPage);

async function assertSeen(page, wanted) {
  const seen = await page.evaluate(() => [...window.seen]);
  assert.deepEqual(
    seen.filter((it) => wanted.includes(it)),
    wanted,
    String(seen),
  );
}

for (const name of ["laptop", "phone"]) {
  test(`on a ${name}, the tour shows a write that survives the crash of the leader`, async (t) => {
    const page = await openSite(t, "", { viewport: LAYOUTS[name] });
    await page.evaluate(() => (window.isVisitor = true));
    await reached(page, 1);
    // The members write their names to the log. The labels of these messages fade in real time.
    for (let ticks = 0; ticks < 5; ticks += 1) await tick(page);
    await comes(page.locator(`${css.LOG_ENTRY}.is-uncommitted`), "detached");
    await page.waitForFunction((label) => !document.querySelector(label), css.MESSAGE_LABEL);
    await collect(page);
    // Without a click, the tour writes by itself.
    if (name === "phone") await id(page, "tour-write").click();
    await reached(page, 2);
    await assertSeen(page, [
      "put greeting=hello",
      "uncommitted",
      "greeting=hello",
      "stored",
      "committed",
    ]);
    const first = await id(page, "leader-hint").getAttribute("data-node");
    await page.evaluate(() => window.seen.clear());
    await node(page, first).click();
    assert.deepEqual(await violations(page), []);
    await id(page, "action-crash").click();
    await reached(page, 4);
    await assertSeen(page, [
      "would you vote?",
      "I would",
      "1 vote, needs 2",
      "yes",
    ]);
    assert.equal(await id(page, "votes").count(), 0);
    await sees(id(page, "you").getByText("greeting=hello"));
    assert.deepEqual(await hidden(page, [[".tour-now"], [".tour-ways a"], [css.NODE_BODY]]), []);
    const { width, height } = await id(page, "pictures").boundingBox();
    assert.ok(width * height >= (LAYOUTS[name].width * LAYOUTS[name].height) / 2);
    await page.getByRole("link", { name: "Open the laboratory" }).click();
    await id(page, "timeline").waitFor();
    assert.equal((await lab(page).keys()).count, 1);
  });
}

test("the tour leaves a script's cluster alone, and recovers from a wrong crash", async (t) => {
  const page = await openSite(t);
  await advance(page, 20_000);
  await sees(id(page, "tour-write"));
  await advance(page, 20_000);
  assert.equal((await lab(page).keys()).count, 0);
  await lab(page).exec("put greeting mine");

  // The data of the front page is saved, and the tour does not overwrite it by itself.
  await page.reload();
  await ready(page);
  await comes(id(page, "tour-write"));
  assert.equal((await lab(page).keys()).keys[0].value, "mine");
  await lab(page).pause();
  await id(page, "tour-write").click();
  await reached(page, 2);
  await page.locator(css.role("follower")).first().click();
  await id(page, "action-crash").click();
  await sees(id(page, "tour-repair"));
  assert.equal(await id(page, "leader-hint").count(), 0);
  await id(page, "tour-repair").click();
  await comes(id(page, "tour").getByText("choose “Crash”"));
});

test("only a link to the laboratory draws its tools while the page loads", async (t) => {
  const page = await blankTab(t);
  await page.addInitScript(() => {
    new MutationObserver(() => {
      window.hadTools ||= document.querySelector(".is-laboratory") !== null;
    }).observe(document, { subtree: true, attributes: true, childList: true });
  });
  for (const path of ["", "#course", "#lesson=keys&step=first-key", "#laboratory"]) {
    await visit(page, path);
    assert.equal(await page.evaluate(() => window.hadTools), path === "#laboratory", path);
    await page.goto("about:blank");
  }
});

test("no page scrolls beyond its content", async (t) => {
  const page = await blankTab(t, { viewport: LAYOUTS.laptop });
  for (const path of ["", "#course", "#lesson=keys&step=first-key", "#laboratory"]) {
    await visit(page, path);
    if (path === "#course") await id(page, "lesson-file").waitFor({ state: "attached" });
    await settled(page);
    const excess = () => document.documentElement.scrollHeight - document.body.scrollHeight;
    assert.equal(await page.evaluate(excess), 0, path);
    await page.goto("about:blank");
  }
});

test("the front page of a phone says that its data is not saved", async (t) => {
  const page = await blankTab(t, { viewport: { width: 390, height: 664 } });
  await page.route("**/worker.js", async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: `delete StorageManager.prototype.getDirectory;\n${await response.text()}` });
  });
  await visit(page);
  await sees(id(page, "unsaved").getByText("Not saved"));
  const wanted = [[css.testId("unsaved")], [".ways a"], [css.NODE_BODY]];
  assert.deepEqual(await hidden(page, wanted), []);
});

test("the tour does not write under a script that only reads", async (t) => {
  const page = await openSite(t);
  while ((await lab(page).state()).time_ms < 7_000) await tick(page);
  assert.equal((await lab(page).keys()).count, 0);
});
