// The ready-made scenarios: at each stop the page says what `tests/data/scenarios` says, which the tests
// of coracle-web compare with a cluster outside of a browser.
import { readFile, readdir } from "node:fs/promises";
import { test } from "node:test";
import { assert, violations } from "./harness.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { settled } from "./time.mjs";
import { id } from "./visitor.mjs";

const FOLDER = new URL("../data/scenarios/", import.meta.url);

/// What stands at the present stop, in the form of the texts.
const stop = (page, number) =>
  page.evaluate((number) => {
    const guide = document.querySelector("[data-testid=guide]");
    const text = (selector) => guide.querySelector(selector).textContent;
    const events = [...guide.querySelectorAll("li")].map(
      (line) => `  ${line.children[0].textContent}  ${line.children[1].textContent}\n`,
    );
    return `\n${number}. ${text("h2")}\n${text(".guide-text p")}\n${events.join("")}`;
  }, number);

/// All that stands in the terminal.
const terminal = (page) =>
  page.evaluate((css) => {
    const run = (run) => {
      const line = [".prompt", css.COMMAND].map((part) => run.querySelector(part).textContent);
      return `${line.join(" ")}\n${run.querySelector("pre").textContent}`;
    };
    return [...document.querySelectorAll("[data-testid=run]")].map(run).join("");
  }, css.inPage);

test("every scenario stops where it is explained, and says the same as natively", async (t) => {
  const page = await openSite(t, "#laboratory");
  await id(page, "tab-faults").click();
  await id(page, "speed-full").click();
  const reached = (number) =>
    page.locator(`[data-testid=guide][data-state=stopped][data-stop="${number}"]`).waitFor();
  const files = (await readdir(FOLDER)).sort();
  assert.ok(files.length > 0, "no scenario found");
  for (const file of files) {
    const expected = await readFile(new URL(file, FOLDER), "utf8");
    await id(page, "tab-faults").click();
    await id(page, `scenario-${file.replace(".txt", "")}`).click();
    const stops = expected.match(/^\d+\. /gm).length;
    let told = expected.slice(0, expected.indexOf("\n\n") + 1);
    for (let number = 1; number <= stops; number += 1) {
      if (number > 1) await id(page, "guide-next").click();
      await reached(number);
      await settled(page);
      told += await stop(page, number);
    }
    assert.equal(`${told}\nTerminal\n${await terminal(page)}`, expected, file);
  }
  assert.deepEqual(await violations(page), []);
  // The visitor's own cluster comes back.
  await Promise.all([page.waitForEvent("load"), id(page, "guide-close").click()]);
  await page.locator(css.storage("browser")).waitFor();
});
