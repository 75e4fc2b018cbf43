// The terminal runs what a visitor pastes from a manual.
import { test } from "node:test";
import { assert } from "./harness.mjs";
import { begin } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { openPage, openSite } from "./tabs.mjs";
import { comes, sees } from "./time.mjs";
import { id, type } from "./visitor.mjs";

test("pasted commands run one after the other, or not at all", async (t) => {
  const page = await openSite(t, "#course", { permissions: ["clipboard-read", "clipboard-write"] });
  await begin(page, "keys", "no-folders");
  const [input, output] = [id(page, "terminal-input"), id(page, "terminal-output")];
  const prints = (text) => comes(id(page, "run").filter({ hasText: text }).first());

  const manual = "$ etcdctl watch w &\r\n$ ETCDCTL_API=3 etcdctl put w \\\r\n “a b”\r\nOK\r\n";
  await page.evaluate((text) => navigator.clipboard.writeText(text), manual);
  await input.press("ControlOrMeta+v");
  await input.press("Enter");
  await prints(/PUT\s+w\s+a b/);

  await input.fill("etcdctl txn <<'END'\nvalue(\"w\") = \"a b\"\n\nput t 1\n\n\nEND\nget t");
  await prints(/get t\s*t\s+1/);
  await input.fill("-w json txn");
  await input.press("Enter");
  await page.keyboard.insertText("\nput t 2\n\n\nget t\n");
  await prints(/get t\s*t\s+2/);

  await input.fill("put t 3\nget t | jq .");
  await prints("only into grep");
  await input.fill("get t --rev=999 && put t 4");
  await input.press("Enter");
  await comes(id(page, "notice").getByText("&&"));

  // While time is paused, the first command cannot end.
  for (const end of [() => input.press("Control+c"), () => begin(page, "keys", "first-key")]) {
    await input.fill("get t\nput t 5\nput t 6");
    await sees(output.getByText("2 more commands"));
    await end();
    assert.doesNotMatch((await type(page, "get t")).text, /[3-6]/);
    assert.doesNotMatch(await output.innerText(), /more commands|put t 5/);
  }
});

test("a line that is typed before the page is drawn again starts empty", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "keys", "no-folders");
  // The page cannot draw while this script runs.
  await id(page, "terminal-input").evaluate((field) => {
    for (const line of ["put a 1", "put b 2"]) {
      field.value += line;
      field.dispatchEvent(new InputEvent("input", { bubbles: true }));
      field.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", bubbles: true }));
    }
  });
  await comes(id(page, "run").nth(1));
  assert.deepEqual(await page.locator(css.COMMAND).allInnerTexts(), ["put a 1", "put b 2"]);
});

test("a runbook's variables, substitutions and pipes work", async (t) => {
  const page = await openPage(t, "#course");
  await begin(page, "keys", "no-folders");
  const runs = async (text, printed) => {
    await id(page, "terminal-input").fill(`${text}\n`);
    await comes(id(page, "run").filter({ hasText: printed }).first());
  };
  await runs(`rev=$(ETCDCTL_API=3 etcdctl --endpoints=:2379 endpoint status --write-out="json" \\
    | egrep -o '"revision":[0-9]*' | egrep -o '[0-9].*')\netcdctl compact $rev`, "compacted revision");
  await runs(`V='a"; $(b)'; L=$(lease grant 600 | awk '{print $2}')`, "export L=");
  await runs(`put k "$V" --lease=$L && echo "is $(get k | tail -1)."`, 'is a"; $(b).');
  await runs(`del "$(get nothing | grep x)" --prefix`, "was not run");
  await runs("watch k | head -1 &\nput k 2", /head -1\s*PUT\s*$/);
  await runs("logs node1 | grep elected", /"level":"info".*"msg":"raft.node: \w+ elected leader/);
});
