// What the tests of class.html share.
import { readFile } from "node:fs/promises";
import { clarity } from "./clarity.mjs";
import { assert, violations } from "./harness.mjs";

/// Loads class.html in a tab, and returns the tab.
export async function openClass(page, fragment = "") {
  await page.goto(`${process.env.CORACLE_URL}class.html${fragment}`);
  await page.getByRole("heading", { name: "Coracle" }).waitFor();
  return page;
}

export const button = (page, name) => page.getByRole("button", { name, exact: true });

/// Presses a button, and returns the text of the file that it saves.
export async function saved(page, name) {
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, name).press("Enter")]);
  return readFile(await download.path(), "utf8");
}

/// Drops files onto the page. They are given as texts by their names.
export const drop = (page, files) =>
  page.evaluate((files) => {
    const dataTransfer = new DataTransfer();
    for (const [name, text] of Object.entries(files)) dataTransfer.items.add(new File([text], name));
    document.body.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true }));
  }, files);

/// Asserts that the view can be read on a dark phone and on a light laptop.
export async function isClear(page, name) {
  for (const { colorScheme, ...size } of [
    { colorScheme: "dark", width: 390, height: 844 },
    { colorScheme: "light", width: 1280, height: 720 },
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    assert.deepEqual([...(await clarity(page, `${size.width}-${name}`)), ...(await violations(page))], []);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is too wide`);
  }
}
