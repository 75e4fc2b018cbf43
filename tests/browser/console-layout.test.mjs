// Each screen of the console holds on a laptop and on phones: no overlaps, and no covered controls.
import { test } from "node:test";

import { clarity } from "./clarity.mjs";
import { LONG, assert } from "./harness.mjs";
import { demo } from "./members.mjs";
import { blankTab } from "./tabs.mjs";

/** @typedef {import("playwright-core").Page} Page */

const WINDOWS = [
  ...(LONG.skip ? [] : [{ width: 1280, height: 800 }, { width: 390, height: 720 }]),
  { width: 320, height: 568 },
];

/**
 * The problems of the page in each window, from its top to its bottom.
 * @type {(page: Page, name: string) => Promise<string[]>}
 */
async function problems(page, name) {
  const found = [];
  for (const { width, height } of WINDOWS) {
    await page.setViewportSize({ width, height });
    const size = await page.evaluate(() => {
      const { scrollWidth, scrollHeight } = document.documentElement;
      return { scrollWidth, scrollHeight };
    });
    if (size.scrollWidth > width) found.push(`${name}-${width}: the page scrolls sideways`);
    for (let part = 0; part * height < size.scrollHeight; part++) {
      await page.evaluate((top) => scrollTo({ top, behavior: "instant" }), part * height);
      found.push(...(await clarity(page, `console-${name}-${width}-${part}`)));
    }
  }
  return found;
}

test("no screen of the console has overlapping text or a covered control", async (t) => {
  const { url, ctl } = await demo(t, ["--bcrypt-cost=4", "--warning-unary-request-duration=1ns"]);
  const key = "/registry/deployments/production/checkout-service";
  const [, lease] = (await ctl(["lease", "grant", "600"])).split(" ");
  const puts = Array.from({ length: 12 }, (_, number) => `put /shop/orders/${number} x\n`);
  await ctl(["txn"], `\n${puts.join("")}\n\n`);
  for (const line of [
    "del --prefix /shop/orders/",
    `put ${key} {"replicas":2}`,
    `put ${key} {"replicas":3}`,
    `put /locks/checkout/${lease} pod-1 --lease=${lease}`,
    "user add root:secret",
    "user grant-role root root",
    "role add shop",
    "role grant-permission shop readwrite /shop/ --prefix",
    "auth enable",
  ]) {
    await ctl(line.split(" "));
  }
  const page = await blankTab(t, {}, /Failed to load resource/);
  const id = (name) => page.getByTestId(name).first();
  const found = [];
  /** @type {(name: string, content: import("playwright-core").Locator) => Promise<void>} */
  const check = async (name, content) => {
    await content.first().waitFor({ state: "attached" });
    found.push(...(await problems(page, name)));
  };
  await page.goto(url);
  await check("login", id("login"));
  await id("login").getByLabel("User").fill("root");
  await page.getByLabel("Password").fill("secret");
  await page.keyboard.press("Enter");
  await id("more-findings").click();
  await check("overview", id("deletions"));
  await id("deletions").getByRole("link", { name: "Bring back" }).click();
  await check("undo", id("plan"));
  await id("to-changes").click();
  await id("no-changes").waitFor();
  await ctl(["--user=root:secret", "put", key, '{"replicas":4}']);
  await check("changes", id("changes"));
  await id("changes").getByRole("link").click();
  await check("key", id("difference").locator("ins"));
  await id("edit").click();
  await check("editor", id("editor"));
  const views = { charts: "chart", clients: "held", keys: "keys", history: "past-changes", leases: "leases", users: "list-roles" };
  for (const [view, content] of Object.entries(views)) {
    await id(`to-${view}`).click();
    await check(view, id(content));
  }
  await id("to-overview").click();
  await page.locator(".node[data-role=leader] .node-member").click();
  await id("action-crash").click();
  await check("crashed", id("warning-down"));
  await id("to-charts").click();
  await check("charts-crashed", id("missing").filter({ hasText: "not responding" }));
  await id("log-out").click();
  await check("logged-out", id("logged-out"));
  assert.deepEqual(found, []);
});
