// Everyday work in the console: reading values, editing, search, export and import, users, leases.
import { test } from "node:test";

import { assert } from "./harness.mjs";
import { field, object, operator } from "./operator.mjs";

const DARK_PHONE = { colorScheme: "dark", viewport: { width: 360, height: 740 } };

test("the console decodes values on demand, and shows secrets only on request", async (t) => {
  const { page, put, go, shows, click, isUsable } = await operator(t, [], DARK_PHONE);
  const loaded = [];
  page.on("request", (request) => loaded.push(request.url()));
  for (const size of [10, 12]) await put("json", JSON.stringify({ "<img>": "<img src=x>", size }));
  await go("keys&key=json");
  await shows("value", '"<img>": "<img src=x>"');
  await shows("difference", "size");
  assert.deepEqual(await page.locator(".difference mark, img").allTextContents(), ["0", "2"]);
  assert.doesNotMatch(loaded.join(), /kubernetes|yaml|coracle\.wasm/);
  await isUsable();

  const isHidden = async () => assert.doesNotMatch(await page.content(), /hunter|aHVudGVy/);
  await click("to-changes");
  await shows("no-changes");
  await put("db-password", "hunter");
  await put("manifest", JSON.stringify({ data: { a: "aHVudGVy".repeat(30) }, kind: "Secret" }));
  await put("url", "postgres://app:hunter@db");
  for (const word of ["hunter1", "hunter2"]) {
    await put("s", object("Secret", field(2, field(1, "a"), field(2, word))));
  }
  await shows("changes", "(Kubernetes Secret)");
  await isHidden();
  await go("keys&key=s");
  for (const id of ["value", "difference"]) await shows(id, "a: •••••• hidden");
  await isHidden();
  for (const box of await page.getByLabel("As stored").all()) await box.check();
  await isHidden();
  await page.getByTestId("reveal").first().press("Enter");
  await shows("value", "hunter2");
  await put("s", object("Secret", field(2, field(1, "b"), field(2, "hunter3"))));
  await shows("value", "b: •••••• hidden");
  await isHidden();

  await put("large", JSON.stringify(["x".repeat(100_000), "end"]));
  await go("keys&key=large");
  await shows("value", /x$/);
  await click("show-all");
  await shows("value", '"end"');
});

test("the console asks before it loses an edit or breaks JSON", async (t) => {
  const { page, put, go, shows, click, answer, stored } = await operator(t);
  await put("a", '{"size":1}');
  await go("keys");
  await page.getByTestId("keys").getByRole("link").click();
  await click("edit");
  await page.getByTestId("edit-value").fill('{"size":2');
  const back = () => page.evaluate(() => history.back());
  for (const way of [back, "cancel", "new-key", "to-leases"]) {
    assert.match(await answer(false, way), /not saved/);
    await page.waitForURL(/key=a/);
  }
  assert.equal(await answer(false, () => page.evaluate(() => location.reload())), "beforeunload");
  assert.match(await answer(false, "save"), /valid JSON.*line 1 column 9/);
  assert.deepEqual(await stored(), { a: '{"size":1}' });
  await answer(true, "save");
  await shows("value", '{"size":2');
  await click("edit");
  await page.getByTestId("edit-value").fill("discarded");
  await answer(true, "to-leases");
  await shows("grant-lease");
  await back();
  await shows("value", '{"size":2');
});

test("the console searches, exports and imports any keys", async (t) => {
  const { page, put, ctl, go, shows, click, stored, isUsable } = await operator(t);
  await Promise.all(Array.from({ length: 150 }, (_, number) => put(`/a/Item/${number}`, "")));
  await put(Buffer.from("/a/\xff\0", "latin1"), [0, 255, 13]);
  await put("/b/item", "outside");
  const before = await stored();
  await go("keys&prefix=/a/");
  await page.getByTestId("search").fill("item");
  await click("next-found");
  await shows("status", "50 keys on page 2");
  await page.getByTestId("search").fill("\\xff");
  await page.getByRole("link", { name: "/a/\\xff\\x00" }).click();
  await shows("value", "\\x00\\xff\\r");
  const [download] = await Promise.all([page.waitForEvent("download"), click("export")]);
  await shows("status", "Exported 151 keys");

  await ctl(["del", "--prefix", "/a/"]);
  await put("/a/Item/1", "older");
  const file = page.getByTestId("import-file");
  await file.setInputFiles(await download.path());
  await shows("plan", /Create 150 keys.*Empty 1 key/);
  await isUsable();
  await put("/a/Item/2", "newer");
  await click("apply");
  await shows("status", "Done: changed 150 keys");
  assert.deepEqual(await stored(), { ...before, "/a/Item/2": "newer" });
  const choose = (text) =>
    file.setInputFiles({ name: "a.json", mimeType: "application/json", buffer: Buffer.from(text) });
  await choose('{"kvs":[{"key":"YQ=="},{"key":"?"}]}');
  await shows("problem", "entry 2 needs a key and a value in base64");
  await choose(await ctl(["get", "--prefix", "/", "-w", "json"]));
  await shows("status", "nothing to change");
  await choose(await ctl(["get", "--prefix", "/b/", "--keys-only", "-w", "json"]));
  await shows("skipped", /\/b\/item: the file has no value for it/);
  assert.equal(await page.getByTestId("apply").count(), 0);
  await choose(JSON.stringify({ kvs: [{ key: btoa("marker") }] }));
  await shows("plan", /would change no keys.*Create 1 key with an empty value.*--keys-only/);
  await choose(await ctl(["get", "--prefix", "/", "--limit=2", "-w", "json"]));
  await shows("problem", "truncated by --limit");
  const kvs = [{ key: btoa("huge"), value: btoa("x".repeat(1_600_000)) }, { key: btoa("next") }];
  await choose(JSON.stringify({ kvs }));
  await shows("plan", /would create 1 key.*skips 1 key larger than --max-request-bytes.*huge/);
  await choose('{"kvs":[{"key":"L2IvaXRlbQ==","value":"MQ=="}]}');
  await shows("plan", "This would change 1 key");
});

test("an import restores a registration with its lease, but no lock or held key", async (t) => {
  const { page, ctl, go, shows, click, stored } = await operator(t);
  const grant = async () => (await ctl(["lease", "grant", "600"])).split(" ")[1];
  const [first, second, expired] = [await grant(), await grant(), await grant()];
  for (const key of [`jobs/${first}`, "leader", "service"]) {
    await ctl(["put", key, "first", `--lease=${first}`]);
  }
  await ctl(["put", "stale", "x", `--lease=${expired}`]);
  await go("keys");
  const [download] = await Promise.all([page.waitForEvent("download"), click("export")]);
  await ctl(["del", "a", "z"]);
  await ctl(["lease", "revoke", expired]);
  await ctl(["put", "leader", "second", `--lease=${second}`]);
  await page.getByTestId("import-file").setInputFiles(await download.path());
  await shows("plan", /would create 1 key\. .*service.*Create 1 key permanently.*stale/);
  await shows("skipped", /jobs.*belongs to a lock.*leader: another lease/);
  await click("apply");
  await shows("status", "Done: changed 1 key");
  assert.deepEqual(await stored(), { leader: "second", service: "first" });
  assert.match(await ctl(["lease", "timetolive", "--keys", first]), /\[service\]/);
});

test("the console manages leases, users and roles with the caller's rights", async (t) => {
  const tools = await operator(t, undefined, DARK_PHONE);
  const { page, put, ctl, go, shows, click, answer, stored, logIn, isUsable } = tools;
  const submit = async (id, ...texts) => {
    const inputs = page.getByTestId(id).locator("input");
    for (const [place, text] of texts.entries()) await inputs.nth(place).fill(text);
    await page.keyboard.press("Enter");
  };
  await put("held", "x");
  await go("leases");
  await submit("grant-lease", "900");
  await click("choose-key");
  await submit("attach-key", "held");
  await shows("leases", "held");
  const [renewal] = await Promise.all([page.waitForResponse(/manage/), click("renew-lease")]);
  assert.ok(renewal.ok());
  await isUsable();
  assert.match(await answer(true, "revoke-lease"), /deletes its 1 key/);
  await page.getByText("0 leases").waitFor();
  assert.deepEqual(await stored(), {});

  await click("to-users");
  for (const [opener, id, texts, result] of [
    ["", "add-user", ["eve", "old"], "Added eve"],
    ["", "add-role", ["app"], "Added app"],
    ["Change password", "set-password", ["e"], "Password set"],
    ["Grant a role", "grant-role", ["app"], "Granted the role"],
    ["Grant a permission", "grant-permission", ["/app/"], "Granted the permission"],
  ]) {
    if (opener) await page.getByRole("button", { name: opener }).click();
    await submit(id, ...texts);
    await shows("status", result);
  }
  await isUsable();
  assert.match(await ctl(["role", "get", "app"]), /Read:\s+\[\/app\/, \/app0\).*\sKV Write:\s*$/);
  for (const line of ["user add root:r", "user grant-role root root", "auth enable"]) {
    await ctl(line.split(" "));
  }
  await logIn("eve", "e");
  await shows("list-users", /^Usersevehas the role app$/);
  await shows("list-roles", /^Rolesappmay read the prefix \/app\/$/);

  // A new password ends the user's tokens. The edit is there again after the next login.
  await ctl("--user=root:r role grant-permission app readwrite /app/ --prefix".split(" "));
  await click("to-keys");
  await click("new-key");
  await page.getByTestId("edit-value").fill("draft");
  await ctl(["--user=root:r", "user", "passwd", "eve", "--interactive=false"], "f\n");
  await logIn("eve", "f");
  assert.equal(await page.getByTestId("edit-value").inputValue(), "draft");
  await answer(true, "log-out");
  await logIn("root", "r");
  await click("to-users");
  for (const name of ["the permission of app", "the role app of eve", "the role app", "the user eve"]) {
    const button = page.getByRole("button", { name });
    await answer(true, () => button.click());
    await button.waitFor({ state: "detached" });
  }
  assert.equal(await ctl(["--user=root:r", "user", "list"]), "root\n");
});

test("typed text, the focus and the scroll position survive the console's polls", async (t) => {
  const { page, put, ctl, go, shows, click } = await operator(t);
  const focusedText = () => page.locator("input:focus").inputValue();
  const [, lease] = (await ctl(["lease", "grant", "600"])).split(" ");
  await go("leases");
  await click("choose-key");
  await page.keyboard.type("half");
  await ctl(["put", "held", "x", `--lease=${lease}`]);
  await shows("leases", "held");
  assert.equal(await focusedText(), "half");

  await click("to-clients");
  await page.getByRole("searchbox", { name: "Prefix", exact: true }).pressSequentially("/\\x61/");
  await put("/a/b/c", "x");
  await shows("prefixes", "/a/b/");
  assert.equal(await focusedText(), "/\\x61/");
  assert.match(page.url(), /#clients&prefix=\/a\/$/);

  const list = (word) => JSON.stringify(Array(200).fill(word));
  await put("list", list("old"));
  await go("keys&key=list");
  await page.getByTestId("search").fill("li");
  await page.getByTestId("value").evaluate((it) => it.scrollTo(0, 500));
  await put("list", list("new"));
  await shows("value", "new");
  assert.equal(await page.getByTestId("value").evaluate((it) => it.scrollTop), 500);
  assert.equal(await focusedText(), "li");
});

test("the console moves the focus to what replaces the pressed button", async (t) => {
  const { page, put, go } = await operator(t);
  const press = (id) => page.getByTestId(id).press("Enter");
  const hasFocus = (tag, hasText) => page.locator(`${tag}:focus`, { hasText }).waitFor();
  for (let number = 100; number < 210; number++) await put(`k${number}`, "x");
  await go("history&revision=110");
  await press("earlier");
  await hasFocus("summary", "revision 90");
  await page.getByRole("link", { name: "Keys as they were" }).press("Enter");
  await hasFocus("h2", "History");
  await press("next-found");
  await hasFocus("ul", "k208");
  await page.getByRole("link", { name: "Bring back…" }).press("Enter");
  await press("apply");
  await hasFocus("p", "Done: changed 1 key.");
  await press("to-users");
  await page.getByTestId("add-role").getByLabel("Name").fill("app");
  await page.keyboard.press("Enter");
  await hasFocus("h2", "Roles");
});

test("a discarded form closes, and a late save leaves the next draft alone", async (t) => {
  const { page, put, go, shows, click, answer } = await operator(t);
  await put("d", "stored");
  await go("keys");
  await click("new-key");
  await page.getByTestId("edit-value").fill("discarded");
  await answer(true, () => page.getByTestId("keys").getByRole("link").click());
  await shows("value", "stored");

  await go("keys&prefix=n");
  await click("new-key");
  await page.getByTestId("edit-value").fill("1");
  let hold;
  const held = new Promise((resolve) => (hold = resolve));
  await page.route("**/console/edit", hold);
  await click("save");
  const save = await held;
  await answer(true, "to-leases");
  await go("keys&key=d");
  await click("edit");
  await page.getByTestId("edit-value").fill("unsaved");
  await save.continue();
  await (await save.request().response()).finished();
  await shows("keys", "n");
  assert.equal(await page.getByTestId("edit-value").inputValue(), "unsaved");
});
