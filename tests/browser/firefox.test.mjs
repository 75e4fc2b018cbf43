// The main jobs of a visitor, a student, a teacher and an operator in Firefox.
import { test } from "node:test";
import { firefox } from "./firefox.mjs";
import { assert } from "./harness.mjs";
import { cluster } from "./members.mjs";
import { testId } from "./selectors.mjs";

const { CORACLE_URL, CORACLE_LONG } = process.env;
const skip = !CORACLE_LONG && "needs Firefox: cargo xtask test --long browser";
const led = "(state) => state.nodes.some((node) => node.up && node.role === 'leader')";

const found = (selector) => `document.querySelector(${JSON.stringify(selector)})`;
/// Waits until an element has this text.
const shows = (tab, selector, text = "") => tab.until(`${found(selector)}?.textContent.includes(${JSON.stringify(text)})`);
const hasLeader = (tab) => tab.until(`window.coracle?.state().then(${led})`);
const keys = (tab) => tab.evaluate("coracle.keys().then(({ keys }) => keys.map(({ key }) => key))");

/// Types a command, and returns its exit code followed by its output.
async function run(tab, line) {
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
}

test("Firefox runs the cluster, and repeats a run from a link", { skip }, async (t) => {
  const tab = await firefox(t);
  await tab.visit(`${CORACLE_URL}#laboratory`);
  await tab.until("window.coracle?.ready.then(() => true)");
  const leader = await tab.until(
    "document.querySelector('[data-testid^=node-][data-role=leader]')?.dataset.testid.slice(5)",
  );
  assert.match(await run(tab, "put colour blue"), /^0OK/);

  await tab.click(`[data-testid=node-${leader}] .node-body`);
  await tab.click("[data-testid=action-crash]");
  await tab.until(`coracle.state().then(${led})`);
  assert.match(await run(tab, "get colour"), /^0colour\nblue/);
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

test("Firefox keeps the cluster across a scenario and a reload, and rewinds it", { skip }, async (t) => {
  const tab = await firefox(t);
  await tab.visit(CORACLE_URL);
  await hasLeader(tab);
  await tab.click('.ways a[href="#laboratory"]');
  assert.match(await run(tab, "put kept 1"), /^0OK/);
  await tab.click(testId("scenarios"));
  await tab.click(testId("scenario-stale-read"));
  const stop = (number) => shows(tab, `${testId("guide")}[data-state=stopped][data-stop="${number}"]`);
  await stop(1);
  const text = await tab.evaluate(`${found(".guide-text")}.textContent`);
  await tab.click(testId("guide-next"));
  await stop(2);
  await tab.click(testId("guide-back"));
  await stop(1);
  assert.equal(await tab.evaluate(`${found(".guide-text")}.textContent`), text);
  await tab.evaluate("history.back()");
  await shows(tab, testId("run"), "put kept 1");
  assert.deepEqual(await keys(tab), ["kept"]);

  await tab.send("browsingContext.reload", { context: tab.context, wait: "complete" });
  await hasLeader(tab);
  await shows(tab, testId("run"), "put kept 1");
  assert.match(await run(tab, "get kept"), /^0kept\n1/);
  await tab.evaluate("coracle.run(500).then(() => coracle.act({ crash: 3 })).then(() => coracle.settled())");
  await tab.click(testId("view-keys"));
  await shows(tab, testId("keys"), "not running");
  await tab.click(testId("step-back"));
  await tab.until(`document.querySelectorAll("[data-testid=keys] td:not(.is-unknown)").length === 3`);
});

test("Firefox records a solved step in homework, and finds and plays a question", { skip }, async (t) => {
  const tab = await firefox(t);
  await tab.visit(`${CORACLE_URL}class.html#set&seed=7&task=keys/first-key&homework=1`);
  await tab.visit(await tab.until(`[...document.querySelectorAll("input, textarea")].find((it) => it.value.startsWith("http"))?.value`));
  await tab.click("main form input");
  await tab.press(..."Ada", "Enter");
  await tab.click('.tasks a[href$="step=first-key"]');
  await shows(tab, `${testId("lesson")}[data-state=ready]`);
  assert.match(await run(tab, "put greeting hello"), /^0OK/);
  assert.match(await run(tab, "get greeting"), /^0greeting/);
  await shows(tab, `${testId("lesson")}[data-state=done]`);
  await tab.click(testId("to-homework"));
  await shows(tab, "main", "Ada: 1 of 1 solved");

  await tab.visit(`${CORACLE_URL}questions/index.html`);
  await tab.click("input[type=search]");
  await tab.press(..."two leaders");
  await tab.until(`[...document.querySelectorAll(".topic li")].find((it) => it.checkVisibility())?.dataset.name === "split-brain"`);
  await tab.visit(`${CORACLE_URL}questions/split-brain.html`);
  await tab.click(".stepper button");
  await shows(tab, "figure.is-live[data-state=stopped]");
});

test("Firefox edits a key in the console", { skip }, async (t) => {
  const [{ url, ctl }] = await cluster(t, ["ada"], ["--console-write"]);
  await ctl(["put", "config", "a"]);
  const tab = await firefox(t);
  await tab.visit(`${url}/?console#keys&key=config`);
  await shows(tab, testId("value"), "a");
  await tab.until("document.fonts.ready.then(() => true)");
  await tab.click(`${testId("edit")}:enabled`);
  await tab.click(testId("edit-value"));
  await tab.press("b");
  await tab.click(testId("save"));
  await shows(tab, testId("value"), "ab");
  assert.equal(await ctl(["get", "config", "--print-value-only"]), "ab\n");
});
