// The main path in Firefox: watch, write, crash the leader, read, repair, share. All other tests use
// Chromium.
import { test } from "node:test";
import { firefox } from "./firefox.mjs";
import { assert } from "./harness.mjs";

const { CORACLE_URL, CORACLE_LONG } = process.env;
const skip = !CORACLE_LONG && "needs Firefox: cargo xtask test --long browser";
const led = "(state) => state.nodes.some((node) => node.up && node.role === 'leader')";

test("Firefox runs the cluster, and repeats a run from a link", { skip }, async (t) => {
  const tab = await firefox(t);
  await tab.visit(`${CORACLE_URL}#laboratory`);
  await tab.until("window.coracle?.ready.then(() => true)");
  const leader = await tab.until(
    "document.querySelector('[data-testid^=node-][data-role=leader]')?.dataset.testid.slice(5)",
  );
  const run = async (line) => {
    await tab.press("Alt+t");
    await tab.until("document.activeElement.id === 'terminal-input'");
    const before = await tab.evaluate("document.querySelectorAll('[data-testid=run]').length");
    await tab.press(...line, "Enter");
    const printed = await tab.until(`(() => {
      const run = document.querySelectorAll('[data-testid=run]')[${before}];
      return run?.dataset.state === 'ended' && run.dataset.code + run.querySelector('pre').innerText;
    })()`);
    await tab.press("Escape");
    return printed;
  };
  assert.match(await run("put colour blue"), /^0OK/);

  await tab.click(`[data-testid=node-${leader}] .node-body`);
  await tab.click("[data-testid=action-crash]");
  await tab.until(`coracle.state().then(${led})`);
  assert.match(await run("get colour"), /^0colour\nblue/);
  await tab.press("Alt+h");
  await tab.until("coracle.state().then(({ nodes }) => nodes.every((node) => node.up))");

  await tab.evaluate("coracle.start({ storage: 'memory', seed: '7' }).then(() => coracle.pause())");
  await tab.evaluate("coracle.until({ state: { nodes: [{ role: 'leader' }] } })");
  await tab.evaluate("coracle.exec('put /a 1')");
  const hash = await tab.evaluate("coracle.trace_hash()");
  const link = await tab.evaluate("coracle.link()");
  await tab.visit("about:blank");
  await tab.visit(link);
  await tab.until("window.coracle?.ready.then(() => true)");
  await tab.until(`coracle.trace_hash().then((hash) => hash === '${hash}')`);
});
