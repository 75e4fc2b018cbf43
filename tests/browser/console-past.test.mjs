// The console's view of the past: changes around a time, keys as they were, and their undo.
import { test } from "node:test";

import { assert } from "./harness.mjs";
import { operator } from "./operator.mjs";

test("the console's first screen leads to a deleted prefix, and brings it back", async (t) => {
  const phone = { viewport: { width: 360, height: 740 } };
  const { page, put, ctl, go, shows, click, stored, isUsable } = await operator(
    t,
    undefined,
    phone,
  );
  const follow = (name) => page.getByRole("link", { name, exact: true }).press("Enter");
  const [, lease] = (await ctl(["lease", "grant", "600"])).split(" ");
  await ctl(["put", "/shop/lock", "x", `--lease=${lease}`]);
  for (const name of ["a", "b", "c"]) await put(`/shop/${name}`, `name: ${name}`);
  await ctl(["del", "--prefix", "/shop/"]);
  await ctl(["lease", "revoke", lease]);
  await put("/shop/new", "kept");
  await go("");
  await shows("deletions", /4 keys with the prefix \/shop\/ were deleted.*:\d\d, revision 6/);
  await follow("Show them");
  await page.getByText("/shop/b").click();
  await shows("value", "name: b");
  await isUsable();
  await follow("Bring back…");
  await shows("plan", /create 3 keys\. .*Delete 1 key affected by other changes/);
  await shows("skipped", "/shop/lock: its lease has ended");
  const lines = await page.getByTestId("plan").getByText("/shop/b").first().evaluate(
    (key) => key.offsetHeight / Number.parseFloat(getComputedStyle(key).fontSize));
  assert.ok(lines < 2, "the preview breaks a short key");
  await isUsable();
  await put("/shop/c", "newer");
  await click("apply");
  await shows("past", /changed 2 keys.*Skipped 1 key.*\/shop\/c/);
  assert.deepEqual(Object.values(await stored()), ["name: a", "name: b", "newer", "kept"]);
});

test("bringing back a deletion selects none of the other changes under its prefix", async (t) => {
  const { page, put, ctl, go, shows, click, stored } = await operator(t);
  for (const name of ["a", "b", "edited", "retired"]) await put(`/shop/${name}`, "old");
  await ctl(["del", "/shop/a", "/shop/c"]);
  await put("/shop/edited", "new");
  await ctl(["del", "/shop/retired"]);
  await go("history");
  await page.getByText("deleted 2 keys").click();
  await page.getByRole("link", { name: "Bring back the previous state" }).click();
  await shows("plan", "This would create 2 keys. ");
  await go("");
  await page.getByTestId("deletions").getByRole("link", { name: "Bring back" }).click();
  await shows("plan", /create 2 keys\. .*Create 1 key affected.*retired.*Change 1 key affected/);
  await click("apply");
  await shows("status", "Done: changed 2 keys");
  assert.deepEqual(await stored(), { "/shop/a": "old", "/shop/b": "old", "/shop/edited": "new" });
});

test("a deletion without a shared prefix has no link to an undo of the whole store", async (t) => {
  const { page, put, ctl, go, shows } = await operator(t);
  for (const key of ["m1", "m2", "n1", "n2"]) await put(key, "x");
  await ctl(["del", "m", "o"]);
  await go("");
  await shows("deletions", "4 keys were deleted");
  const links = page.getByTestId("deletions").getByRole("link");
  assert.deepEqual(await links.allTextContents(), ["Show them"]);
  await links.click();
  await page.getByText("deleted 4 keys", { exact: true }).click();
  await shows("past-changes", /m1.*m2.*n1.*n2/);
});

test("the console shows the changes around a moment, and brings one key back", async (t) => {
  const zone = { timezoneId: "Asia/Kolkata", colorScheme: "dark" };
  const { page, put, ctl, go, shows, click, stored, isUsable } = await operator(t, undefined, zone);
  for (let size = 2; size <= 70; size++) await put("a", `size: ${size}`);
  await put("ab", "other");
  await go("history");
  const [last] = /^\S+ \S+/.exec(await page.locator("summary").first().textContent());
  const later = new Date(Date.parse(`${last}Z`) + 2_000).toISOString().slice(0, 19);
  await page.getByTestId("past-time").fill(later.replace(/:00$/, ""));
  await page.getByRole("button", { name: "Show", exact: true }).click();
  await shows(
    "past-changes",
    new RegExp(`^Selected: ${later.replace("T", " ")}${last} · revision 71`),
  );

  await page.getByTestId("past-revision").fill("30");
  await page.keyboard.press("Enter");
  await shows("past-changes", /^[^r]*revision 40 .*revision 31 put aSelected.*revision 11 put a$/);
  await click("earlier");
  await shows("past-changes", /^[^r]*revision 10 .*revision 2 put a$/);
  await click("later");
  await page.getByText("revision 12").click();
  await shows("past-changes", /size: 11\s+size: 12/);
  await isUsable();
  await page.getByRole("link", { name: "Bring back its previous state" }).click();
  await click("apply");
  await shows("status", "Done");
  assert.deepEqual(await stored(), { a: "size: 11", ab: "other" });
  await ctl(["compact", "50"]);
  await page.reload();
  await shows("past", "That point in time has been compacted");
  await go("history&key=a&revision=9000&show=undo");
  await shows("past", /has not reached revision 9000 yet\. Its latest is \d+\.$/);
  await go("history&time=1000");
  await shows("past", /oldest changes.*revision 51 /);
});
