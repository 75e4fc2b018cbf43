// The ready-made scenarios: at each stop the page says what `tests/data/scenarios` says, which the tests
// of coracle-web compare with a cluster outside of a browser.
import { readFile, readdir } from "node:fs/promises";
import { test } from "node:test";
import { choose, chooseSpeed, inMenu, openEvents, storesIn } from "./controls.mjs";
import { assert, lab, violations } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { settled } from "./time.mjs";
import { id } from "./visitor.mjs";

const FOLDER = new URL("../data/scenarios/", import.meta.url);

/// A line of the texts that is an event.
const EVENT = /^ {2}\d+:\d\d\.\d+ {2}.*\n/gm;

/// What stands at the present stop, in the form of the texts.
const stop = (page, number) =>
  id(page, "guide").evaluate((guide, number) => {
    const source = (it) => (it.nodeName === "CODE" ? `\`${it.textContent}\`` : it.textContent);
    const text = [...guide.querySelector(".guide-text p").childNodes].map(source).join("");
    return `\n${number}. ${guide.querySelector("h2").textContent}\n${text}\n`;
  }, number);

/// Those of the wanted lines that are not among the events. At full speed, the list in the side panel
/// omits some events of the logs, which scripts still get.
async function missingEvents(page, wanted) {
  const listed = await id(page, "feed").locator("li").evaluateAll((lines) =>
    lines.map(({ children: [time, text] }) => `  ${time.textContent}  ${text.textContent}\n`));
  const missing = wanted.filter((line) => !listed.includes(line));
  if (missing.length === 0) return [];
  const { events } = await lab(page).events({ limit: 5_000 });
  const clock = (millis) => new Date(Math.floor(millis)).toISOString().slice(15, -1);
  const recorded = events.map(({ time_ms: time, text }) => `  ${clock(time)}  ${text}\n`);
  return missing.filter((line) => !recorded.includes(line));
}

/// All that stands in the terminal.
const terminal = (page) =>
  page.evaluate((css) => {
    const run = (run) => {
      const node = run.querySelector(".run-node")?.textContent.match(/\d+/) ?? "any";
      return `${node} $ ${run.querySelector(css.COMMAND).textContent}\n${run.querySelector("pre").textContent}`;
    };
    return [...document.querySelectorAll("[data-testid=run]")].map(run).join("");
  }, css.inPage);

test("every scenario stops where it is explained, and says the same as natively", async (t) => {
  const page = await openSite(t, "#laboratory");
  await chooseSpeed(page, "full");
  const reached = (number) => page.locator(css.scenarioStop(number)).waitFor();
  const files = (await readdir(FOLDER)).sort();
  assert.ok(files.length > 0, "no scenario found");
  for (const file of files) {
    const expected = await readFile(new URL(file, FOLDER), "utf8");
    await choose(page, "scenarios", `scenario-${file.replace(".txt", "")}`);
    await reached(1);
    await openEvents(page);
    await inMenu(page, "feed-filter", () => id(page, "feed-filter-log").check());
    const stops = expected.split(/^\d+\. /m).slice(1);
    let told = expected.slice(0, expected.indexOf("\n\n") + 1);
    for (let number = 1; number <= stops.length; number += 1) {
      if (number > 1) await id(page, "guide-next").click();
      await reached(number);
      await settled(page);
      told += await stop(page, number);
      const events = stops[number - 1].match(EVENT) ?? [];
      assert.deepEqual(await missingEvents(page, events), [], `${file}, stop ${number}`);
    }
    assert.equal(`${told}\nTerminal\n${await terminal(page)}`, expected.replaceAll(EVENT, ""), file);
  }
  assert.deepEqual(await violations(page), []);
  // The visitor's own cluster comes back.
  await id(page, "guide-close").click();
  await storesIn(page, "browser");
});

test("a new speed applies at once on the way to a stop, from the menu and from a script", async (t) => {
  const page = await openSite(t, "#laboratory");
  await chooseSpeed(page, "full");
  await choose(page, "scenarios", "scenario-lease");
  const choices = [() => chooseSpeed(page, "full"), () => page.evaluate(() => window.coracle.speed("full"))];
  for (const [index, hurry] of choices.entries()) {
    await page.locator(css.scenarioStop(index + 1)).waitFor();
    // The test's clock stands still, so only full speed reaches the next stop.
    await chooseSpeed(page, "1");
    await id(page, "guide-next").click();
    await settled(page);
    assert.equal(await id(page, "guide").getAttribute("data-state"), "moving");
    await hurry();
    await page.locator(css.scenarioStop(index + 2)).waitFor();
  }
});
