// The demo's console with authentication: who may inject faults, and logins that outlive members.
import { test } from "node:test";

import { assert, until } from "./harness.mjs";
import { demo, exists } from "./members.mjs";
import { blankTab } from "./tabs.mjs";

/** @typedef {import("playwright-core").Page} Page */

const LEADER = ".node[data-role=leader][data-condition=up]";

/** @type {(page: Page, id: string, hasText: string | RegExp) => Promise<void>} */
const shows = (page, id, hasText) => page.getByTestId(id).filter({ hasText }).first().waitFor();

/**
 * Starts a demo with root and a reader of `/shop/`, and logs in as `name`.
 * @param {import("node:test").TestContext} t
 * @param {string} name
 */
async function loggedIn(t, name) {
  const started = await demo(t, ["--bcrypt-cost=4"]);
  for (const line of [
    "put /shop/a 1",
    "user add root:secret",
    "user grant-role root root",
    "user add reader:secret",
    "role add shop",
    "role grant-permission shop read /shop/ --prefix",
    "user grant-role reader shop",
    "auth enable",
  ]) {
    await started.ctl(line.split(" "));
  }
  const page = await blankTab(t, {}, /Failed to load resource/);
  await page.goto(started.url);
  await page.getByTestId("login").getByLabel("User").fill(name);
  await page.getByLabel("Password").fill("secret");
  await page.keyboard.press("Enter");
  await shows(page, "situation", /^Writes work\. .*all 3 members/);
  const token = await page.evaluate(() => sessionStorage.getItem("coracle-user-token"));
  /** @type {(path: string, body: unknown, authorization?: string) => Promise<number>} */
  const status = async (path, body, authorization = token) => {
    const headers = {
      authorization,
      "content-type": "application/json",
      "coracle-demo-token": started.url.split("token=")[1],
    };
    const request = { method: "POST", headers, body: JSON.stringify(body) };
    return (await fetch(new URL(path, started.url), request)).status;
  };
  return { ...started, page, status };
}

/**
 * Opens the leader's panel, and returns its number and its process ID.
 * @param {Page} page
 */
async function selectLeader(page) {
  const number = Number(await page.locator(LEADER).getAttribute("data-node"));
  await page.getByTestId(`node-${number}`).locator(".node-member").click();
  return { number, id: Number(await page.locator("[data-fact=process]").textContent()) };
}

test("a user without the root role is offered no fault, and the demo rejects each", async (t) => {
  const { page, url, output, status } = await loggedIn(t, "reader");
  const { number, id } = await selectLeader(page);
  const controls = "[data-testid^=action-], [data-testid=heal], [data-testid=try-write]";
  assert.equal(await page.locator(controls).count(), 0);
  await page.getByText("Only the root role can inject faults.").waitFor();

  const faults = [{ crash: number }, { pause: number }, { isolate: number }, { cut: [1, 2] }];
  for (const fault of faults) {
    assert.equal(await status("/console/fault", fault), 403);
    assert.equal(await status("/console/fault", fault, ""), 400);
  }
  const leader = { member: "leader", wait: false };
  assert.equal(await status("/faults/crash", leader, `Bearer ${url.split("token=")[1]}`), 401);
  assert.ok(exists(id));

  // Whoever started the demo still can, and her role counts even if no member can confirm it.
  const owner = `Bearer ${/--token (\w+)/.exec(output)?.[1]}`;
  for (const member of ["member-1", "member-2", "member-3"]) {
    assert.equal(await status("/faults/crash", { member, wait: false }, owner), 200);
  }
  await until("the process is gone", () => !exists(id));
  assert.equal(await status("/console/fault", { restart: number }), 403);
  await page.getByTestId("log-out").click();
  await shows(page, "logged-out", "your token is revoked");
  assert.equal(await status("/console/cluster", {}), 200);
  assert.equal(await status("/console/fault", { restart: number }), 403);
  await page.getByTestId("login").getByTestId("heal").click();
  await until("the members demand a login", async () => (await status("/console/cluster", {})) === 401);
});

test("a login survives the crash and the repair of members, but not a new password", async (t) => {
  const { page, ctl, status } = await loggedIn(t, "root");
  const { number } = await selectLeader(page);
  await page.getByTestId("action-crash").click();
  await shows(page, "warning-down", "was killed");
  for (const other of [1, 2, 3].filter((it) => it !== number)) {
    assert.equal(await status("/console/fault", { crash: other }), 200);
    await shows(page, `member-${other}`, "killed");
  }
  await page.getByTestId("heal").click();
  const repaired = page.getByTestId("situation").filter({ hasText: /^Writes work\. .*all 3/ });
  await repaired.or(page.getByTestId("login")).waitFor();
  assert.equal(await page.getByTestId("login").count(), 0);
  await page.getByTestId("to-keys").click();
  await shows(page, "keys", "/shop/");
  await shows(page, "user", "root");

  await ctl("--user=root:secret user passwd root --interactive=false".split(" "), "new\n");
  await shows(page, "logged-out", "Your token is no longer accepted");
  assert.equal(await status("/console/keys", {}), 401);
});
