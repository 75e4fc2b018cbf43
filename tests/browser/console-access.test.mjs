// The console with authentication: what it offers to each kind of user, and logging out.
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { LONG, VIEWPORT, assert, until } from "./harness.mjs";
import { cluster } from "./members.mjs";
import { base64, operator } from "./operator.mjs";
import { blankTab } from "./tabs.mjs";

/// The labels of the buttons and links that change something.
const CHANGES = /^(New key|Import|Edit|Delete|Bring|Grant|Renew|Attach|Revoke|Add|Change p|Disc)/;

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {Awaited<ReturnType<typeof cluster>>[number]} Member */

/**
 * Adds root, a reader of all keys, and a writer of `/app/`, and enables authentication.
 * @type {(member: Member) => Promise<void>}
 */
async function enableAuth({ ctl }) {
  const lines = [
    ...["root", "reader", "writer"].flatMap((name) => [
      `user add ${name}:secret`,
      `role add ${name}`,
      `user grant-role ${name} ${name}`,
    ]),
    "role grant-permission reader read / --prefix",
    "role grant-permission writer write /app/ --prefix",
    "user grant-role writer reader",
    "auth enable",
  ];
  for (const line of lines) await ctl(line.split(" "));
}

/** @type {(members: Member[]) => Promise<boolean>} */
const canRevokeTokens = (members) =>
  until("the cluster uses the newest protocol", () =>
    members.every(({ child }) => child.output.includes("all members know a newer protocol")));

/**
 * Logs in, and returns the tab's token.
 * @type {(page: Page, member: Member, name: string) => Promise<string>}
 */
async function logIn(page, { url }, name) {
  await page.goto(`${url}/?console#keys`);
  await page.getByTestId("login").getByLabel("User").fill(name);
  await page.getByLabel("Password").fill("secret");
  await page.keyboard.press("Enter");
  await page.getByTestId("user").waitFor({ state: "attached" });
  return page.evaluate(() => sessionStorage.getItem("coracle-user-token"));
}

/** @type {(member: Member, token: string) => Promise<boolean>} */
async function accepts({ client }, authorization) {
  const request = { method: "POST", headers: { authorization } };
  const body = JSON.stringify({ key: base64("/a") });
  return (await fetch(`${client}/v3/kv/range`, { ...request, body })).ok;
}

/** @type {(page: Page, hasText: string | RegExp) => Promise<void>} */
async function isLoggedOut(page, hasText) {
  await page.getByTestId("login").waitFor();
  await page.getByTestId("logged-out").filter({ hasText }).waitFor();
}

test("the console offers each user only the changes that it may make", async (t) => {
  const tools = await operator(t);
  const { page, ctl, put, go, shows, click } = tools;
  for (const prefix of ["/app/", "/other/"]) {
    const [, lease] = (await ctl(["lease", "grant", "600"])).split(" ");
    await ctl(["put", `${prefix}leased`, "x", `--lease=${lease}`]);
    for (const key of ["a", "a", "gone/1", "gone/2"]) await put(prefix + key, "x");
    await ctl(["del", "--prefix", `${prefix}gone/`]);
  }
  await enableAuth(tools);
  const offers = async () => {
    const labels = await page.locator("main :is(a, button)").allTextContents();
    return labels.flatMap((label) => CHANGES.exec(label.trim())?.[0] ?? []).join();
  };
  const all = "New key,Import,Edit,Delete,Bring";
  const lease = "Renew,Attach,Revoke";
  const views = [
    { place: "keys&prefix=/app/&key=/app/a", id: "difference", writer: all, root: all },
    { place: "keys&prefix=/other/&key=/other/a", id: "difference", writer: "Import", root: all },
    { place: "history", id: "deletions", writer: "Bring,Bring", root: "Bring,Bring,Bring" },
    { place: "leases", id: "leases", writer: `${lease},Grant`, root: `${lease},${lease},Grant` },
    { place: "clients", id: "connected", writer: "" },
    { place: "users", id: "list-roles", writer: "" },
  ];
  for (const name of ["reader", "writer", "root"]) {
    await Promise.all([page.waitForResponse(/console\/rights/), logIn(page, tools, name)]);
    for (const { place, id, ...expected } of views) {
      const wanted = { reader: "", ...expected }[name];
      if (wanted === undefined) continue;
      await go(place);
      await shows(id);
      await until(`${name} is offered "${wanted}" in ${place}`, async () => {
        assert.equal(await offers(), wanted);
        return true;
      });
    }
    if (name === "writer") {
      await go("keys");
      await click("new-key");
      await page.getByTestId("edit-key").fill("/other/b");
      await shows("withheld", "write a key with this name");
      assert.ok(await page.getByTestId("save").isDisabled());
      await page.getByTestId("edit-key").fill("/app/b");
      await click("save");
      await shows("key-name", "/app/b");
    }
    if (name !== "root") await click("log-out");
  }
  await click("to-users");
  await page.getByRole("button", { name: "Delete the user reader" }).waitFor();
  assert.equal(await page.getByRole("button", { name: /^(Delete|Revoke).* root/ }).count(), 0);
});

test("logging out revokes the token of every tab, also of one that was elsewhere", async (t) => {
  const tools = await operator(t, []);
  const { page, click, isUsable } = tools;
  await enableAuth(tools);
  await canRevokeTokens([tools]);
  const [other, away] = [await page.context().newPage(), await page.context().newPage()];
  const tokens = [];
  for (const tab of [page, other, away]) tokens.push(await logIn(tab, tools, "reader"));
  await away.goto("about:blank");
  await click("log-out");
  for (const tab of [page, other]) await isLoggedOut(tab, "your token is revoked");
  await isUsable();
  await away.goBack();
  await isLoggedOut(away, "your token is revoked");
  for (const token of tokens) assert.equal(await accepts(tools, token), false);

  // A later login survives a reload, and the tab logs out even if its request is lost.
  const token = await logIn(page, tools, "root");
  await page.reload();
  await page.route("**/console/logout", (route) => route.abort());
  await page.getByTestId("user").waitFor();
  await click("log-out");
  await isLoggedOut(page, "did not confirm that your token is revoked");
  assert.ok(await accepts(tools, token));
});

test("logging out ends the session of a duplicated tab, and its edit is not saved", async (t) => {
  const tools = await operator(t);
  const { page, ctl, put, url } = tools;
  await put("/a", "old");
  await enableAuth(tools);
  await canRevokeTokens([tools]);
  const token = await logIn(page, tools, "root");
  // As with "Duplicate tab", a tab that a page opens starts with a copy of its session storage.
  const [copy] = await Promise.all([
    page.context().waitForEvent("page"),
    page.evaluate((address) => void open(address), `${url}/?console#keys&key=/a`),
  ]);
  await copy.setViewportSize(VIEWPORT);
  await copy.getByTestId("edit").click();
  await copy.getByTestId("edit-value").fill("new");
  await tools.click("log-out");
  await isLoggedOut(copy, /^You are logged out(, and your token is revoked)?\.$/);
  assert.equal(await accepts(tools, token), false);
  const body = JSON.stringify({ key: base64("/a"), value: base64("new"), mod_revision: 2 });
  const headers = { authorization: token, "content-type": "application/json" };
  assert.equal((await fetch(`${url}/console/edit`, { method: "POST", headers, body })).status, 401);
  assert.equal(await ctl(["--user=root:secret", "get", "/a"]), "/a\nold\n");
});

test("the login form says why it is back", async (t) => {
  const tools = await operator(t);
  await enableAuth(tools);
  await logIn(tools.page, tools, "reader");
  await tools.ctl("--user=root:secret user passwd reader --interactive=false".split(" "), "new\n");
  await isLoggedOut(tools.page, "Your token is no longer accepted");
});

test("logging out says that a JWT stays valid until the password changes", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "coracle-jwt-"));
  t.after(() => rm(directory, { recursive: true }));
  const key = join(directory, "key");
  await writeFile(key, "k".repeat(32));
  const tools = await operator(t, [`--auth-token=jwt,priv-key=${key},sign-method=HS256`]);
  await enableAuth(tools);
  const token = await logIn(tools.page, tools, "reader");
  await tools.click("log-out");
  await isLoggedOut(tools.page, "your token is a JWT");
  assert.ok(await accepts(tools, token));
  await tools.ctl("--user=root:secret user passwd reader --interactive=false".split(" "), "new\n");
  assert.equal(await accepts(tools, token), false);
});

test("a logout reaches every member, and without a quorum the tab says so", LONG, async (t) => {
  const members = await cluster(t, ["ada", "bob", "cy"], ["--bcrypt-cost=4"]);
  const [own, ...others] = members;
  await enableAuth(own);
  await canRevokeTokens(members);
  const page = await blankTab(t, {}, /Failed to load resource/);
  const token = await logIn(page, own, "reader");
  for (const member of members) assert.ok(await accepts(member, token));
  await page.getByTestId("log-out").click();
  await isLoggedOut(page, "your token is revoked");
  for (const member of members) assert.equal(await accepts(member, token), false);

  await logIn(page, own, "reader");
  await Promise.all(others.map(({ child }) => child.end()));
  await page.getByTestId("log-out").click();
  await isLoggedOut(page, "did not confirm that your token is revoked");
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});
