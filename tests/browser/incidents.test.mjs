// Steps whose cause is hidden. `lab/lessons/tests/course` plays all of them, without a page.
import { test } from "node:test";
import { assert, lab, violations } from "./harness.mjs";
import { LAYOUTS, arrange, hidden } from "./layouts.mjs";
import { prepared, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { advance, comes, sees } from "./time.mjs";
import { id } from "./visitor.mjs";

/// Types a command, lets time pass, and returns its output.
async function type(page, line, millis = 300) {
  await id(page, "terminal-input").fill(line);
  await id(page, "terminal-input").press("Enter");
  const run = id(page, "run").filter({ hasText: line }).last();
  await advance(page, millis);
  await comes(run.and(page.locator(css.ENDED)));
  return run.locator("pre").innerText();
}

test("an incident hides its cause, is solved by typing, and then shows the cause", async (t) => {
  const page = await openSite(t, "#lesson=outages&step=sixth&seed=7", { viewport: LAYOUTS.laptop });
  await prepared(page, "sixth");
  assert.equal(await id(page, "variant").innerText(), "Variant 7");
  await comes(id(page, "application").getByText("getting errors"));
  const telling = [...["open-laboratory", "situation", "heal"].map(css.testId), css.NODE_BODY, ".log-table"].join();
  assert.equal(await page.locator(telling).count(), 0);
  await page.keyboard.press("Alt+h");
  assert.equal((await lab(page).state()).links.length, 1, "a key has repaired the link");
  assert.deepEqual(await violations(page, [css.CLASSROOM, css.STAGE]), []);
  for (const layout of [LAYOUTS.phone, LAYOUTS.frame, LAYOUTS.laptop]) {
    await arrange(page, layout);
    const wanted = [[".application"], [css.CURRENT_GOAL], [css.TERMINAL_INPUT]];
    assert.deepEqual(await hidden(page, wanted), [], JSON.stringify(layout));
  }

  const [, node] = /shop +running, uses (node\d)/.exec(await type(page, "ps"));
  assert.match(await type(page, `metrics ${node} has_leader`), /has_leader 0/);
  const [, leader] = /from node(\d)/.exec(await type(page, `firewall ${node}`));
  await type(page, `firewall ${node} --flush`, 15_000);
  await comes(state(page, "done"));
  assert.match(await id(page, "lesson-after").innerText(), new RegExp(`leader, node ${leader}`));
  await sees(id(page, "reveal").getByText("as you found it"));
  await sees(id(page, "situation"));
  await type(page, "ls");
  await sees(id(page, "reveal").getByText("The cluster now"));

  // A link contains the seed, and so leads to the same details.
  const other = await openSite(t, "#course");
  await other.evaluate((hash) => (location.hash = hash), new URL(await lab(page).link()).hash);
  await id(other, "variant").getByText("Variant 7").waitFor();
});

test("a repair that loses orders is named, and the backup is not downloaded", async (t) => {
  const page = await openSite(t, "#course");
  page.on("download", () => assert.fail("the preparation has saved a file"));
  await page.evaluate(() => (location.hash = "lesson=outages&step=fifth&seed=1"));
  await prepared(page, "fifth");
  for (const verb of ["stop", "wipe"]) await type(page, `${verb} node1 node2 node3`);
  await type(page, "etcdutl snapshot restore nightly.db");
  await type(page, "start node1 node2 node3", 10_000);
  await comes(id(page, "advice").getByText("orders have been lost"));
  assert.equal(await state(page, "done").count(), 0);
});

test("a restore raises the revision, and the lesson explains it", async (t) => {
  const page = await openSite(t, "#lesson=operations&step=restore", { viewport: LAYOUTS.laptop });
  await prepared(page, "restore");
  await type(page, "etcdutl snapshot restore monday.db");
  await type(page, "start node1 node2 node3", 3_000);
  assert.match(await type(page, "get /orders/ --prefix -w fields"), /"Revision" : 2000000000/);
  await comes(state(page, "done"));
  assert.match(await id(page, "lesson-after").innerText(), /raises the revision/);
});
