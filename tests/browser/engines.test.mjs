// The story and a challenge in Firefox and WebKitGTK, in real time and with the keyboard alone.
import { test } from "node:test";
import { firefox } from "./firefox.mjs";
import { LONG, assert } from "./harness.mjs";
import { webkit } from "./webkit.mjs";

const { CORACLE_URL } = process.env;

for (const start of [firefox, webkit]) {
  test(`${start.name} plays the story and a challenge`, LONG, async (t) => {
    const tab = await start(t);
    const shows = (selector) => tab.until(`Boolean(document.querySelector("${selector}"))`);
    const { steps } = await (await fetch(`${CORACLE_URL}lessons/en/raft.json`)).json();
    await tab.visit(`${CORACLE_URL}#lesson=raft`);
    for (const { id } of steps) {
      await shows(`[data-step=${id}][data-state=ready]`);
      await tab.press("ArrowRight");
    }
    assert.equal(await tab.evaluate("coracle.keys().then(({ keys }) => keys[0].value)"), "3");
    await tab.evaluate("location.hash = 'lesson=challenges&step=stale-read'");
    for (const move of ["isolate-3", "write-1", "peek-3"]) {
      await shows("[data-step=stale-read][data-state=ready]");
      const isReached = () => tab.evaluate(`document.activeElement.dataset.testid === "move-${move}"`);
      for (let tabs = 0; !(await isReached()); tabs += 1) {
        assert.ok(tabs < 40, `Tab does not reach ${move}`);
        await tab.press("Tab");
      }
      await tab.press("Enter");
    }
    await shows("[data-state=done]");
    await shows("[data-linearizable=false]");
  });
}
