// The console of a standby: while it follows, without its primary, and after a failover.
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

import { assert } from "./harness.mjs";
import { cluster } from "./members.mjs";
import { operator } from "./operator.mjs";

test("the console shows a standby, the loss of its primary, and the fence", async (t) => {
  const [primary] = await cluster(t, ["east"], ["--unsafe-no-fsync"]);
  const [, lease] = (await primary.ctl(["lease", "grant", "600"])).split(" ");
  await primary.ctl(["put", "/shop/cart", "full", `--lease=${lease}`]);
  const { page, client, go, shows, isUsable } = await operator(t, [`--standby-of=${primary.client}`]);
  const fact = (name, hasText) => page.locator(`[data-fact="${name}"]`, { hasText }).waitFor();

  await go("leases");
  await shows("leases", "/shop/cart");
  await go("history");
  await shows("past-changes", "/shop/cart");
  await go("");
  await fact("Role", /Standby\s*following/);
  await fact("Primary", primary.client);
  await fact("Lag", "None");
  await fact("Last verified", "at revision 2");
  await shows("first-screen", "Writes go to the primary.");
  await isUsable();

  await primary.child.end();
  await shows("standby-problem", primary.client);
  await shows("first-screen", /Writes fail\..*not connected to its primary/);
  await go("keys");
  await page.getByRole("alert").filter({ hasText: "does not follow its primary" }).waitFor();

  const failover = ["ctl", `--endpoints=${client}`, "standby", "failover"];
  assert.match((await promisify(execFile)(process.env.CORACLE_BIN, failover)).stdout, /primary now/);
  await go("");
  await fact("Role", "since a failover");
  await fact("Fence", "Not raised yet");
  primary.start();
  await fact("Fence", /Raised$/);
  await page.goto(`${primary.url}/?console`);
  await shows("first-screen", /Clients are rejected\.\s*A standby has fenced this cluster/);
});
