// The marks that a teacher or a learning platform gets, and that the teacher's tab keeps them.
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { button, drop, openClass, saved } from "./class.mjs";
import { assert, lab, ready, until, visit } from "./harness.mjs";
import { course, prepared, solve, solveAlone, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { blankTab } from "./tabs.mjs";
import { comes } from "./time.mjs";
import { id, succeeds } from "./visitor.mjs";

const { CORACLE_URL } = process.env;
const [STEP, OTHER_STEP, TRANSACTION, EXERCISE] =
  ["keys/first-key", "keys/ranges", "transactions/compare-and-swap", "exercises/counter"];
const LESSONS = await course();
const QUICK = { reducedMotion: "reduce" };

const homeworkOf = (...tasks) => `seed=7&${tasks.map((it) => `task=${it}&`).join("")}homework=1`;
const submission = (name, homework, tasks) => JSON.stringify({ coracle_homework: 1, name, homework, tasks });
const marks = (page) => page.locator(".grades [data-mark]").evaluateAll((all) => all.map((it) => it.dataset.mark));

async function enrol(t, homework) {
  const page = await openClass(await blankTab(t, QUICK), `#${homework}`);
  await page.getByLabel("Your name").fill("Bob");
  await page.keyboard.press("Enter");
  return page;
}

/// Opens a task from the student's list, and returns its step.
async function openTask(page, task) {
  const [lesson, step] = task.split("/");
  await page.locator(`.tasks a[href$="step=${step}"]`).click();
  await ready(page);
  await prepared(page, step, { pause: task !== EXERCISE });
  return LESSONS.find(({ name }) => name === lesson).steps.find((it) => it.id === step);
}

/// Saves the student's file, and adds it to the teacher's table.
async function handIn(page, homework) {
  await id(page, "to-homework").click();
  const file = await saved(page, "Save the file to hand in");
  await page.evaluate((homework) => location.assign(`#grade&${homework}`), homework);
  await page.getByText("No files yet.").waitFor();
  await drop(page, { "bob.json": file });
}

test("a step with the solution shown and tested starter code are failed attempts", async (t) => {
  const homework = homeworkOf(STEP, OTHER_STEP, EXERCISE, TRANSACTION);
  const page = await enrol(t, homework);
  await solve(page, await openTask(page, STEP));
  await comes(state(page, "done"));
  await id(page, "to-homework").click();
  const { task } = await openTask(page, OTHER_STEP);
  for (let hint = 0; hint <= task.hints.length; hint += 1) await id(page, "hint").click();
  await comes(id(page, "solution"));
  await id(page, "to-homework").click();
  await openTask(page, EXERCISE);
  await id(page, "exercise-run").click();
  await page.locator(`${css.testId("exercise-verdict")}[data-state=failed]`).waitFor();
  await handIn(page, homework);
  await page.locator(".grades td").nth(3).waitFor();
  assert.deepEqual(await marks(page), ["failed", "failed", "failed", "not done"]);
  assert.match(await saved(page, "Export CSV"), /("failed".*solution was shown.*){2}"failed".*not passed.*"not done"/);
});

test("in a file of an older release, a step that ended without credit is failed", async (t) => {
  const homework = homeworkOf(STEP, OTHER_STEP);
  const ended = { solved: false, release: "", prediction: null, answer: null };
  const tasks = { [STEP]: ended, [OTHER_STEP]: { ...ended, prediction: 0, is_prediction_open: true } };
  const page = await openClass(await blankTab(t), `#grade&${homework}`);
  await drop(page, { "bob.json": submission("Bob", homework, tasks) });
  await page.locator(".grades td").nth(1).waitFor();
  assert.deepEqual(await marks(page), ["failed", "not done"]);
});

test("the teacher sees the lines that were typed into a transaction", async (t) => {
  const homework = homeworkOf(TRANSACTION);
  const page = await enrol(t, homework);
  await solveAlone(page, await openTask(page, TRANSACTION));
  await comes(state(page, "done"));
  await page.waitForFunction(() => localStorage.getItem("coracle-solutions"));
  await handIn(page, homework);
  const cell = page.locator(".grades [data-mark=checked]");
  assert.match(await cell.innerText(), /Ran “txn value\("\/seats"\) = "2"/);
  await cell.click();
  const answer = await page.getByRole("dialog").locator("pre").innerText();
  assert.match(answer, /Ran “txn”\n +value\("\/seats"\) = "1"\s+put \/seats 0\s+get \/seats$/);
});

test("the marks survive Preview, Back, a reload, another page and a wrong file", async (t) => {
  const homework = homeworkOf(EXERCISE);
  const code = await readFile(new URL("solutions/counter/wrong-reads-once.mjs", import.meta.url), "utf8");
  const page = await openClass(await blankTab(t), `#grade&${homework}`);
  await drop(page, { "bob.json": submission("Bob", homework, { [EXERCISE]: { solved: true, answer: { code } } }) });
  await button(page, "Run the students' code").click();
  const status = page.locator("#grade-status");
  await status.getByText("1 file, graded").waitFor();
  const csv = await saved(page, "Export CSV");
  assert.match(csv, /The code fails/);
  const visit = async (link, arrival) => {
    await page.getByRole("link", { name: link }).click();
    await arrival.waitFor();
    await page.goBack();
  };
  const ways = {
    preview: () => visit("Preview", page.getByLabel("Your name")),
    reload: () => page.reload(),
    page: () => visit("Lecture plan", id(page, "teach")),
    async file() {
      await drop(page, { "notes.zip": "notes" });
      await page.getByText("notes.zip is corrupt").waitFor();
    },
  };
  for (const [name, go] of Object.entries(ways)) {
    await go();
    await page.locator(".results li a, .grades th a").waitFor();
    assert.match(await status.innerText(), /1 file, graded/, name);
    assert.equal(await saved(page, "Export CSV"), csv, name);
  }
  await button(page, "Remove all files").click();
  await page.reload();
  await status.getByText("No files yet.").waitFor();
  assert.deepEqual(await page.evaluate(() => Object.keys(sessionStorage)), []);
});

test("the browser asks before it discards files that the tab cannot store", async (t) => {
  const homework = homeworkOf(EXERCISE);
  const page = await openClass(await blankTab(t), `#grade&${homework}`);
  const tasks = { [EXERCISE]: { answer: { code: "/".repeat(6_000_000) } } };
  await drop(page, { "bob.json": submission("Bob", homework, tasks) });
  await page.getByRole("alert").getByText("too large for this tab's storage").waitFor();
  await page.getByRole("link", { name: "Preview" }).click();
  await page.getByLabel("Your name").waitFor();
  const asked = page.waitForEvent("dialog");
  await page.evaluate(() => void setTimeout(() => location.reload()));
  assert.equal((await asked).type(), "beforeunload");
  await (await asked).dismiss();
  await page.evaluate(() => history.back());
  await page.getByRole("rowheader", { name: "Bob" }).waitFor();
});

test("each homework has its own table, whose marks follow a change of the lesson", async (t) => {
  const page = await blankTab(t, QUICK);
  const address = `${CORACLE_URL}own.md`;
  let key = "typo";
  const step = () => `#| step: one\n#| goal: {say: Write it., write: ${key}}\n#| solution: put ${key} 1\n#| mistake: get a`;
  const lesson = () => `---\ntitle: Own\nminutes: 1\nabout: A test.\n---\n## One\nWrite it.\n\`\`\`coracle\n${step()}\n\`\`\`\nDone.\n`;
  await page.route(address, (route) => route.fulfill({ contentType: "text/markdown", body: lesson() }));
  await visit(page, `#lesson=${address}`);
  await prepared(page, "one");
  await succeeds(page, "put a 1");
  const run = new URL(await lab(page).link()).hash.split("&")[0];
  const release = await page.locator("meta[name=coracle-release]").getAttribute("content");
  const homework = homeworkOf(encodeURIComponent(`${address}/one`));
  await openClass(page, `#grade&${homework}`);
  await drop(page, { "bob.json": submission("Bob", homework, { [`${address}/one`]: { solved: true, release, answer: { run } } }) });
  await page.locator(".grades [data-mark=failed]").waitFor();
  key = "a";
  await page.reload();
  await page.locator(".grades [data-mark=checked]").waitFor();

  const other = homeworkOf(STEP).replace("seed=7", "seed=8");
  await page.evaluate((other) => location.assign(`#grade&${other}`), other);
  await page.getByText("No files yet.").waitFor();
  await page.goBack();
  await page.getByRole("rowheader", { name: "Bob" }).waitFor();
});

test("a draft without tasks keeps its title and seed after a reload", async (t) => {
  const page = await openClass(await blankTab(t), `#set&${homeworkOf(STEP)}`);
  const box = page.locator(`[value="${STEP}"]`);
  await box.uncheck();
  await page.getByLabel("Title").fill("Week 3");
  await page.waitForURL(/Week/);
  await page.reload();
  assert.equal(await page.getByLabel("Title").inputValue(), "Week 3");
  await page.locator(".picker [role=checkbox]").first().click();
  assert.match(await page.getByLabel("Link for students").inputValue(), /#title=Week\+3&seed=7&/);
});

/// Opens the story in a SCORM 1.2 platform that has stored these values, and starts its frame.
async function launchStory(page, values) {
  const body = `<!doctype html><title>A platform</title><link rel="icon" href="data:,">
    <script>
      var values = ${JSON.stringify(values)};
      var API = {
        LMSInitialize: () => "true", LMSCommit: () => "true", LMSFinish: () => "true",
        LMSGetValue: (name) => values[name] ?? "", LMSSetValue: (name, value) => (values[name] = value),
      };
    </script>
    <iframe src="scorm.html?lesson=raft" width="800" height="580" title="A lesson"></iframe>`;
  await page.route("**/platform", (route) => route.fulfill({ contentType: "text/html", body }), { times: 1 });
  await page.goto(`${CORACLE_URL}platform`);
  const story = page.frameLocator("iframe").frameLocator("iframe");
  await story.locator(css.START_EMBED).click();
  await id(story, "stops").waitFor();
  return story;
}

test("a learning platform hears that a story is complete only at its last stop", async (t) => {
  const page = await blankTab(t, QUICK);
  const values = () => page.evaluate(() => window.values);
  const mark = async () => [(await values())["cmi.core.lesson_status"], (await values())["cmi.core.score.raw"]];
  const heard = (stop) => until(stop, async () => (await values())["cmi.suspend_data"].split(" ").includes(stop));
  let story = await launchStory(page, { "cmi.core.lesson_status": "not attempted" });
  assert.deepEqual(await mark(), ["incomplete", undefined]);
  await id(story, "stops").selectOption("19");
  await heard("repair");
  assert.deepEqual(await mark(), ["incomplete", undefined]);

  story = await launchStory(page, await values());
  await story.locator(css.step("repair")).waitFor();
  await id(story, "next").click();
  await heard("end");
  assert.deepEqual(await mark(), ["completed", "100"]);

  // Older releases stored the mark without any stops.
  await launchStory(page, { "cmi.core.lesson_status": "completed", "cmi.core.score.raw": "100" });
  await heard("one-copy");
  assert.deepEqual(await mark(), ["completed", "100"]);
});
