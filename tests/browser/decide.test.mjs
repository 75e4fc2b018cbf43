// "You are the node" in the page. `lab/lessons/tests/course/decide.rs` tries many more.
import { test } from "node:test";
import { button, isClear, openClass } from "./class.mjs";
import { firefox } from "./firefox.mjs";
import { LONG, assert, browser, lab, newTab, ready, until } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { blankTab } from "./tabs.mjs";
import { id } from "./visitor.mjs";

/// In the page: the button that Figure 2 selects, from nothing but the visible numbers.
function byThePaper() {
  const all = (selector) => [...document.querySelectorAll(selector)];
  const field = (name) => all("dt").find((it) => it.innerText === name)?.nextElementSibling.innerText;
  const number = (name) => Number(field(name));
  const [indexes, terms, ...others] = all(".log-rows tr").map((row) => [...row.cells].map((it) => it.innerText));
  const termAt = (index) => Number(terms[indexes.indexOf(String(index))]);
  const last = Number(indexes[terms.findLastIndex(Boolean)]);
  const sender = /node \d/.exec(all(".arrival h3")[0].innerText)[0];
  if (field("commitIndex")) {
    const matched = others.map(([label]) =>
      label.toLowerCase().startsWith(sender) ? number("up to index") : Number(/\d+$/.exec(label)));
    const [, index] = matched.sort((one, other) => other - one);
    const commits = index > number("commitIndex") && termAt(index) === number("currentTerm");
    return `Up to ${commits ? index : field("commitIndex")}`;
  }
  if (number("term") < number("currentTerm")) return "Reject";
  if (field("entries")) return termAt(field("prevLogIndex")) === number("prevLogTerm") ? "Accept" : "Reject";
  const isFree = number("term") > number("currentTerm") || ["none", sender].includes(field("votedFor"));
  const lead = number("lastLogTerm") - termAt(last) || number("lastLogIndex") - last;
  return isFree && lead >= 0 ? "Grant" : "Reject";
}

const asked = (page) => page.locator("h3#decide-focus:focus").waitFor();

test("what the page shows is enough to answer as the real node does", async (t) => {
  const page = await openClass(await blankTab(t, { realTime: true }));
  const count = process.env.CORACLE_LONG ? 20 : 2;
  for (const question of ["vote", "append", "commit"]) {
    await page.evaluate((address) => (location.hash = address), `node=${question}&seed=1`);
    for (let after = 0; after < count; after += 1) {
      await asked(page);
      assert.ok(page.url().endsWith(`#node=${question}&seed=1${after ? `&after=${after}` : ""}`));
      assert.doesNotMatch(await page.locator(css.MAIN).innerHTML(), /Figure|afterwards|#run=/);
      if (after === 0) await isClear(page, `${question}-asked`);
      await button(page, await page.evaluate(byThePaper)).press("Enter");
      assert.match(await page.locator(".node-answer:focus").innerText(), /Right\. The real node.*Figure 2, /s);
      if (after === count - 1) await isClear(page, `${question}-answered`);
      else for (const key of ["Tab", "Enter"]) await page.keyboard.press(key);
    }
  }
  assert.equal(await id(page, "score").innerText(), `${3 * count} of ${3 * count} right`);
});

test("a wrong answer is corrected, and the laboratory shows the same moment", async (t) => {
  const page = await openClass(await blankTab(t), "#node=vote&seed=1");
  await asked(page);
  await button(page, (await page.evaluate(byThePaper)) === "Grant" ? "Reject" : "Grant").click();
  assert.match(await page.locator(".node-answer").innerText(), /You chose.*RequestVote, receiver's rule/s);
  assert.equal(await id(page, "score").innerText(), "0 of 1 right");
  const [, from, to, term] = /from node (\d).*You: node (\d).*currentTerm\s+(\d+)/s
    .exec(await page.locator(".arrival").innerText()).map(Number);
  await page.goto(await page.getByRole("link", { name: "Open this moment" }).evaluate((it) => it.href));
  await ready(page);
  assert.equal(Number((await lab(page).state()).nodes[to - 1].term), term);
  const messages = await lab(page).messages();
  assert.ok(messages.some((it) => it.kind === "vote" && it.from === from && it.to === to));
});

test("the questions work offline after one visit", LONG, async (t) => {
  const context = await browser(t, { serviceWorkers: "allow" });
  const page = await openClass(await newTab(context), "#node=vote&seed=1");
  await until("the copy", () => page.evaluate(async () =>
    Boolean(await caches.match(`${(await import("./exercises.js")).folder}class.wasm`))));
  await context.route("**", (route) => route.abort());
  await context.setOffline(true);
  await page.reload();
  await asked(page);
});

test("a question is answered in Firefox", LONG, async (t) => {
  const tab = await firefox(t);
  await tab.visit(`${process.env.CORACLE_URL}class.html#node=vote&seed=1`);
  await tab.until("Boolean(document.querySelector('.decisions button'))");
  await tab.click(".decisions button");
  assert.match(await tab.until("document.querySelector('.node-answer')?.innerText"), /Figure 2, /);
});
