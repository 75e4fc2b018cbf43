// Uses the programming exercises in the page. `solutions.test.mjs` tests their verdicts.
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { clarity } from "./clarity.mjs";
import { firefox } from "./firefox.mjs";
import { LONG, assert, browser, open, until, violations } from "./harness.mjs";
import { exercises, judge, solutions } from "./search.mjs";
import { openSite } from "./tabs.mjs";
import { id } from "./visitor.mjs";

const COUNTER = "#lesson=exercises&step=counter";
const [{ code: RIGHT }] = await solutions("counter", "right");
/** One call of a built-in function that takes days, and counts as one step. */
const SLOW = "export function increment() { [].indexOf.call({ length: 2 ** 50 }, 1); }";

const editor = (page) => page.getByRole("textbox", { name: "Your code" });
const inState = (state) => `[data-testid=exercise-verdict][data-state=${state}]`;
const verdict = (page, state) => page.locator(inState(state)).innerText();
const solved = (page) => page.evaluate(() => localStorage.getItem("coracle-lessons"));

async function submit(page, code) {
  await editor(page).press("Control+a");
  await page.keyboard.insertText(code);
  await page.keyboard.press("Control+Enter");
}

/** What does not fit the window's width, and texts below 12 px. */
function misfits() {
  const area = document.querySelector(".exercise");
  const isSmall = (it) => it.textContent && Number.parseFloat(getComputedStyle(it).fontSize) < 12;
  const found = [...area.querySelectorAll("*")].filter(isSmall).map((it) => it.outerHTML);
  return area.scrollWidth > innerWidth ? [...found, "too wide"] : found;
}

test("a student watches a counterexample, repairs the code, and finds it again later", async (t) => {
  const page = await openSite(t, COUNTER, { viewport: { width: 1280, height: 720 } });
  await id(page, "exercise-run").press("Enter");
  assert.match(await verdict(page, "failed"), /2 calls have returned, but \/counter is 1/);
  assert.equal(await solved(page), null);
  const marked = (text) => page.locator(".cm-line.is-marked", { hasText: text }).waitFor();
  await marked("etcd.put");
  await page.locator(".run-tie path[d^=M]").waitFor({ state: "attached" });
  await page.getByRole("option", { name: "ada: get /counter (line 2)" }).click();
  await marked("etcd.get");
  await page.getByRole("button", { name: "Later" }).click();
  await page.getByRole("option", { name: 'Response to ada: get /counter → "0"', selected: true }).waitFor();
  await page.getByRole("listbox").press("Home");
  const { events } = await judge(exercises.counter, exercises.counter.code);
  for (const { text } of events) {
    assert.ok((await page.getByRole("option", { selected: true }).innerText()).startsWith(text), text);
    await page.keyboard.press("ArrowDown");
  }
  await page.getByRole("button", { name: "Reference" }).click();
  await page.getByRole("region", { name: "Reference" }).getByText("etcd.list(prefix)").waitFor();
  await page.getByRole("button", { name: "Reference" }).click();
  await page.getByRole("option", { name: "The check fails", selected: true }).waitFor();
  for (const { colorScheme, ...size } of [
    { colorScheme: "dark", width: 390, height: 844 },
    { colorScheme: "light", width: 1280, height: 720 },
  ]) {
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await page.setViewportSize(size);
    assert.deepEqual(await violations(page), []);
    assert.deepEqual(await page.evaluate(misfits), []);
  }

  await submit(page, "\nconst = 1;");
  await id(page, "exercise-verdict").getByText(/Line 2: .*SyntaxError/).waitFor();
  await submit(page, `${RIGHT}console.log("<b>text</b>");`);
  assert.match(await verdict(page, "passed"), /all 35 runs.*not a proof/s);
  await page.getByRole("option", { name: "ada logs: <b>text</b>" }).waitFor();
  assert.equal(await solved(page), "exercises/counter");

  // These letters are shortcuts in the laboratory.
  await page.keyboard.type(" // the end?");
  await id(page, "exercise-verdict").getByText("You have changed").waitFor();
  await page.reload();
  await editor(page).getByText("// the end?").waitFor();
  await id(page, "lesson-after").waitFor();
  await id(page, "exercise-reset").click();
  await editor(page).getByText("// the end?").waitFor({ state: "detached" });
  await editor(page).press("Control+z");
  await editor(page).getByText("// the end?").waitFor();
  await id(page, "next").click();
  await editor(page).getByText("outcomeUnknown").first().waitFor();
});

test("the manual's exercise loads its files on demand, and runs only after a click", async (t) => {
  const manual = await readFile(new URL("../../docs/lessons.md", import.meta.url), "utf8");
  const [, step] = /^## Programming exercises.*?````markdown\n(.*?)````/ms.exec(manual);
  const context = await browser(t);
  const loaded = [];
  context.on("request", (request) => request.url().includes("/exercises") && loaded.push(request.url()));
  const page = await open(context, "#course");
  const workers = () => page.workers().filter((worker) => worker.url().includes("/exercises/"));
  await page.getByRole("link", { name: "Eight programming exercises" }).waitFor();
  assert.deepEqual(loaded, []);
  const buffer = Buffer.from(`---\ntitle: Own\nminutes: 1\nabout: A test.\n---\n${step}`);
  await id(page, "lesson-file").setInputFiles({ name: "own.md", mimeType: "text/plain", buffer });
  await verdict(page, "untested");
  assert.deepEqual(workers(), []);
  await id(page, "exercise-run").click();
  assert.match(await verdict(page, "failed"), /The total is wrong/);
  await until("the worker ends", () => workers().length === 0);

  await submit(page, SLOW.replace("increment", "transfer"));
  await page.getByRole("progressbar").waitFor();
  await until("a worker runs", () => workers().length === 1);
  await page.getByRole("button", { name: "Stop" }).click();
  await verdict(page, "untested");
  await until("the worker ends", () => workers().length === 0);

  await page.getByRole("link", { name: "Course", exact: true }).click();
  const other = Buffer.from(String(buffer).replace("title: Own", "title: Other"));
  await id(page, "lesson-file").setInputFiles({ name: "other.md", mimeType: "text/plain", buffer: other });
  assert.match(await editor(page).innerText(), /source\.value/);
});

test("no labels overlap in a run with a resource and a crash", async (t) => {
  const page = await openSite(t, "#lesson=exercises&step=queue", { viewport: { width: 1280, height: 720 } });
  await id(page, "exercise-run").click();
  await verdict(page, "failed");
  assert.deepEqual(await page.locator(".run-heads b").allInnerTexts(), ["ada", "bob", "store", "run"]);
  for (const key of ["Home", "End"]) {
    await page.getByRole("listbox").press(key);
    assert.deepEqual(await clarity(page, `queue-${key}`), []);
    const hint = await page.locator(".run-area")
      .evaluate((it) => getComputedStyle(it, "::after").content);
    assert.equal(hint.includes("the check fails"), key === "Home", hint);
    const first = page.locator(".run-event.is-request > .run-face").first();
    const opacity = await first.evaluate((it) => getComputedStyle(it).opacity);
    assert.equal(opacity, key === "Home" ? "1" : "0");
  }
});

test("an older tab does not overwrite newer code", async (t) => {
  const context = await browser(t);
  const older = await open(context, COUNTER);
  await editor(older).waitFor();
  const newer = await open(context, COUNTER);
  await submit(newer, "// newer");
  await verdict(newer, "failed");
  await editor(older).click();
  await editor(older).getByText("// newer").waitFor();
});

test("a worker that no longer answers is ended with a sentence", LONG, async (t) => {
  const page = await openSite(t, COUNTER);
  await submit(page, SLOW);
  assert.match(await verdict(page, "failed"), /one run took too long/);
});

test("Firefox finds the same counterexample as Node, and passes a solution", LONG, async (t) => {
  const tab = await firefox(t);
  await tab.visit(`${process.env.CORACLE_URL}#lesson=exercises&step=fencing`);
  await tab.click("[data-testid=exercise-run]");
  await tab.until("document.querySelector('#exercise-diagram [role=option]') !== null");
  const { events } = await judge(exercises.fencing, exercises.fencing.code);
  const listed = "[...document.querySelectorAll('[role=option] > span')].map((it) => it.textContent)";
  assert.deepEqual(await tab.evaluate(listed), events.map(({ text, line }) => (line ? `${text} (line ${line})` : text)));

  await tab.evaluate(`localStorage.setItem("coracle-code exercises/counter", ${JSON.stringify(RIGHT)})`);
  await tab.evaluate(`location.hash = "${COUNTER}"`);
  await tab.until(`document.querySelector("${inState("untested")}") !== null`);
  await tab.click("[data-testid=exercise-run]");
  await tab.until(`document.querySelector("${inState("passed")}") !== null`);
});
