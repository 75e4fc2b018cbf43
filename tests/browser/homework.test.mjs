// A teacher sets homework, a student does it, and the teacher grades thirty versions of her file.
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { clarity } from "./clarity.mjs";
import { button, drop, isClear, openClass, saved } from "./class.mjs";
import { assert, lab, ready, until, violations } from "./harness.mjs";
import { course, err, prepared, solve, solveAlone, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { blankTab } from "./tabs.mjs";
import { advance, comes } from "./time.mjs";
import { id } from "./visitor.mjs";
import { packed, zip } from "./zip.mjs";

const TASKS = ["keys/first-key", "elections/failover", "challenges/stale-read", "outages/sixth", "exercises/counter"];
const [STEP, PREDICTED, CHALLENGE, INCIDENT, EXERCISE] = TASKS;
const LAPTOP = { width: 1280, height: 720 };
const FORMULA = '=HYPERLINK("#a","b")';
const code = (name) => readFile(new URL(`solutions/counter/${name}.mjs`, import.meta.url), "utf8");
const [RIGHT, WRONG] = await Promise.all(["right-revision", "wrong-create-revision"].map(code));
const LESSONS = await course();
const stepAt = (place) => LESSONS.flatMap(({ name, steps }) => steps.filter((it) => `${name}/${it.id}` === place))[0];

async function enter(page, label, text) {
  await page.getByLabel(label).fill(text);
  await page.keyboard.press("Enter");
}

async function tick(page, place) {
  const box = page.locator(`[value="${place}"]`);
  await box.waitFor({ state: "attached" });
  const folded = [
    page.locator("details:not([open])", { has: box }).locator("summary"),
    page.locator("li", { has: box }).locator("[aria-expanded=false]"),
  ];
  for (const opener of folded) if (await opener.count()) await opener.press("Enter");
  await box.press("Space");
}

/// Opens a task from the student's list, and returns there when `work` has solved it.
async function doTask(page, place, work) {
  const step = place.split("/").at(-1);
  await page.locator(`.tasks a[href$="step=${step}"]`).press("Enter");
  await ready(page);
  await prepared(page, step, { pause: ![CHALLENGE, EXERCISE].includes(place) });
  assert.deepEqual(await clarity(page, `task-${step}`), []);
  await work();
  await comes(state(page, "done"));
  await id(page, "to-homework").press("Enter");
}

async function doHomework(page) {
  await doTask(page, STEP, async () => {
    // Work in the laboratory counts too.
    await id(page, "open-laboratory").click();
    await solveAlone(page, stepAt(STEP));
    await id(page, "back-to-lesson").click();
  });
  await doTask(page, PREDICTED, async () => {
    // She predicts wrongly, looks at the solution, and then knows better.
    const step = stepAt(PREDICTED);
    await id(page, "choice").nth(step.task.predict.right === 0 ? 1 : 0).check();
    await solve(page, step);
    await id(page, "alone").click();
    await prepared(page, step.id);
    await id(page, "choice").nth(step.task.predict.right).check();
    await solveAlone(page, step);
  });
  await doTask(page, CHALLENGE, async () => {
    for (const move of ["isolate-3", "write-1", "peek-3"]) await id(page, `move-${move}`).click();
    await state(page, "done").waitFor();
  });
  await doTask(page, INCIDENT, async () => {
    // The address cannot change her variant.
    await page.evaluate(() => history.replaceState(null, "", `${location.hash}&seed=12`));
    await page.reload();
    await ready(page);
    await prepared(page, "sixth");
    const [{ to }] = (await lab(page).state()).links;
    await id(page, "terminal-input").fill(`firewall node${to} --flush`);
    await page.keyboard.press("Enter");
    await advance(page, 5_000);
  });
  await doTask(page, EXERCISE, async () => {
    await page.getByRole("textbox", { name: "Your code" }).fill(RIGHT);
    await id(page, "exercise-run").click();
    await state(page, "done").waitFor();
    await page.keyboard.press("Escape");
    await page.getByRole("textbox", { name: "Your code" }).fill("// The code that has passed is handed in.");
  });
}

/// Thirty files, each with its name in the table and a sign for each mark: checked (+), failed (x),
/// claimed (c), not checkable (?), not done (-).
function classOf(text) {
  const ada = JSON.parse(text);
  const { release, answer: { run } } = ada.tasks[STEP];
  const file = (name, marks, tasks, more) => ({ name, marks, text: JSON.stringify({ ...ada, name, tasks, ...more }) });
  const one = (place, answer, more) => ({ [place]: { solved: true, release, answer, ...more } });
  const step = one(STEP, { run });
  const edited = (edit) => {
    const copy = JSON.parse(inflateRawSync(Buffer.from(run.slice("#run=".length), "base64url")));
    edit(copy);
    return one(STEP, { run: `#run=${deflateRawSync(JSON.stringify(copy)).toString("base64url")}` });
  };
  const progress = (lesson, step) => JSON.stringify({ coracle_progress: 1, steps: [{ lesson, step, link: run }] });
  const older = { release: "0123456789abcdef" };
  return [
    { name: ada.name, marks: "+++++", text },
    file("Copies all", "+++x+", ada.tasks),
    file("Did nothing", "-----", {}),
    file("Only claims", "c-c-c", { ...one(STEP), ...one(CHALLENGE), ...one(EXERCISE) }),
    file("Renames a step", "--x--", one(CHALLENGE, { run })),
    file("Renames a challenge", "-x---", one(PREDICTED, ada.tasks[CHALLENGE].answer)),
    file("Too few moves", "--x--", one(CHALLENGE, { moves: ["isolate-3", "peek-3"] })),
    file("Invents a move", "--x--", one(CHALLENGE, { moves: ["win"] })),
    file("More moves", "--+--", one(CHALLENGE, { moves: ["read-1", "isolate-2", "write-1", "peek-2"] })),
    file("Edits the set-up", "x----", edited((it) => (it.settings.nodes = 1))),
    file("Lacks a command", "x----", edited((it) => it.actions.pop())),
    file("Runs for days", "?----", edited((it) => (it.until = 1e15))),
    file("Damaged run", "?----", one(STEP, { run: run.slice(0, 40) })),
    file("Older and right", "+----", one(STEP, { run }, older)),
    file("Older and wrong", "--?--", one(CHALLENGE, { moves: ["peek-3"] }, older)),
    file("Loops", "----x", one(EXERCISE, { code: "export function increment() { for (;;); }" })),
    file("Wrong code", "----x", one(EXERCISE, { code: WRONG })),
    file("Wrong code, disguised", "----x", one(EXERCISE, { code: `// Mine.\n${WRONG.replaceAll("  ", "\t")}` })),
    file("Uses the storage", "----x", one(EXERCISE, { code: `localStorage.graded = 1;\n${RIGHT}` })),
    file(FORMULA, "+----", step),
    file("<i>李 Zoë</i>", "+----", step),
    file("Twice", "+----", step),
    file("twice", "-----", {}),
    file("Other link", "+----", step, { homework: `seed=1&task=${STEP}&homework=1` }),
    { name: "progress.json", marks: "+----", text: progress("keys", "first-key") },
    { name: "renamed.json", marks: "--?--", text: progress("challenges", "stale-read") },
    { name: "cut.json", marks: "?????", text: text.slice(0, 300) },
    { name: "newer.json", marks: "?????", text: '{"coracle_homework": 2}' },
    { name: "other.json", marks: "?????", text: "[]" },
    { name: "large.json", marks: "?????", text: text + " ".repeat(2 ** 23) },
  ];
}

const marks = (page) => page.locator(".grades tbody tr").evaluateAll((rows) => {
  const signs = { solved: "+", failed: "x", unverified: "c", "not checkable": "?", "not attempted": "-" };
  const of = (row) => [...row.querySelectorAll("button b")].map((it) => signs[it.innerText]).join("");
  return Object.fromEntries(rows.map((row) => [row.querySelector("bdi").innerText, of(row)]));
});
const row = (page, name) => page.locator("tr", { has: page.getByText(name, { exact: true }) });
const cell = (page, name, place) => row(page, name).locator("button").nth(TASKS.indexOf(place));

async function grade(page, link, students) {
  const requests = [];
  page.on("request", (request) => requests.push(request.url()));
  await drop(page, Object.fromEntries(students.slice(0, 2).map(({ name, text }) => [name, text])));
  await page.getByText("2 files. 2 not graded without the link.").waitFor();
  assert.deepEqual(await marks(page), { "Ada Lovelace": "", "Copies all": "" });
  assert.ok(await button(page, "Export CSV").isDisabled());
  // The first replay waits for its worker, so there is something to cancel.
  await page.context().route("**/class-worker.js", () => {}, { times: 1 });
  await enter(page, "The link you gave", link);
  await button(page, "Cancel").press("Enter");
  await page.getByText("2 files. 10 answers not checked yet.").waitFor();
  assert.equal((await marks(page))["Ada Lovelace"], "ccccc");
  await page.context().unrouteAll();
  await drop(page, Object.fromEntries(students.map(({ name, text }) => [name, text])));
  await button(page, "Continue the replays").press("Enter");
  await page.getByText("30 files. 6 answers not checked yet.").waitFor();
  assert.equal((await marks(page))["Ada Lovelace"], "++++c");
  assert.deepEqual(requests.filter((it) => /interpreter|checker/.test(it)), []);
  await isClear(page, "grade");
  await button(page, "Run the students' code").press("Enter");
  await page.getByText("30 files, graded in this browser.").waitFor();
}

test("thirty files of homework give the right table", async (t) => {
  const teacher = await openClass(await blankTab(t, { realTime: true }), `#set&seed=7&task=${STEP}&homework=1`);
  await teacher.getByLabel("Title").fill("Week 3 & 4");
  for (const place of TASKS.slice(1)) await tick(teacher, place);
  await teacher.reload();
  await teacher.getByRole("link", { name: "Get a stale read" }).waitFor();
  await isClear(teacher, "set");
  const link = await teacher.getByLabel("Link for students").inputValue();

  const student = await openClass(await blankTab(t, { reducedMotion: "reduce", viewport: LAPTOP }), new URL(link).hash);
  await enter(student, "Your name", "Ada Lovelace");
  await doHomework(student);
  await student.locator(".tasks[aria-busy=false]").waitFor();
  assert.match(await student.locator(css.MAIN).innerText(), /Ada Lovelace: 5 of 5 solved/);
  await isClear(student, "sheet");
  const file = await saved(student, "Save the file to hand in");
  await button(student, "Use another name").click();
  await enter(student, "Your name", "Grace");
  await student.getByText("Grace: 0 of 5 solved").waitFor();
  // She gets neither Ada's code nor her "Solved".
  assert.deepEqual(JSON.parse(await saved(student, "Save the file to hand in")).tasks, {});
  await student.locator('.tasks a[href$="step=counter"]').press("Enter");
  await state(student, "ready").waitFor();

  const students = classOf(file);
  await teacher.evaluate(() => (location.hash = "grade"));
  await teacher.getByLabel("The link you gave").waitFor();
  await grade(teacher, link, students);
  assert.deepEqual(await marks(teacher), Object.fromEntries(students.map((it) => [it.name, it.marks])));
  assert.equal(await teacher.evaluate(() => localStorage.graded ?? localStorage["coracle-lessons"]), undefined);
  assert.match(await row(teacher, "Ada Lovelace").innerText(),
    /Ran “put greeting hello”.*Crashed the leader.*3 moves.*same code/s);
  await cell(teacher, "Ada Lovelace", PREDICTED).press("Enter");
  assert.match(await teacher.getByRole("dialog").innerText(), /Predicted: .*\(wrong\).*Crashed node \d \(the leader\)/s);
  await teacher.keyboard.press("Escape");
  assert.match(await cell(teacher, "Lacks a command", STEP).innerText(), /Ran “put .*Read it from a follower/s);
  assert.match(await row(teacher, "twice").innerText(), /same name/);
  assert.match(await row(teacher, "Other link").innerText(), /another link/);
  await cell(teacher, "Wrong code", EXERCISE).press("Enter");
  assert.match(await teacher.getByRole("dialog").innerText(), /comments: Wrong code, Wrong code, disguised\./);
  assert.deepEqual(await violations(teacher), []);
  await teacher.keyboard.press("Escape");

  const lines = (await saved(teacher, "Export CSV")).trimEnd().split("\r\n");
  const line = (start) => lines.find((it) => it.startsWith(`"${start}`));
  assert.equal(lines.length, 31);
  assert.match(line("Ada"), /"","5","checked","","2",.*"checked","wrong",.*"checked","","3",/);
  assert.match(line("'="), /^("'=HYPERLINK\(""#a"",""b""\)",){2}"","1"/);
  assert.match(line("Loops"), /"failed".*infinite loop/);

  // A click permits only the code that the table has at that moment.
  await drop(teacher, { late: students.find((it) => it.name === "Loops").text.replace("(;;)", "(;1;)") });
  await teacher.getByText("31 files. 1 answer not checked yet.").waitFor();

  // The student continues in another browser.
  await teacher.goto(link);
  await teacher.getByLabel("Continue from").setInputFiles({ name: "a", mimeType: "text/plain", buffer: Buffer.from(file) });
  await teacher.getByText("Ada Lovelace: 5 of 5 solved").waitFor();
  assert.equal(await saved(teacher, "Save the file to hand in"), file);
  await teacher.getByRole("link", { name: "For the teacher" }).click();
  await button(teacher, "Remove all files").click();
  assert.equal(await teacher.getByLabel("Link for students").inputValue(), link);
  await teacher.goto(link.slice(0, -15));
  await teacher.getByText("This link is incomplete").waitFor();
});

test("the code in a file replaces a draft if the student agrees", async (t) => {
  const homework = `seed=1&task=${EXERCISE}&homework=1`;
  const page = await openClass(await blankTab(t), `#${homework}`);
  page.on("dialog", (dialog) => dialog.accept());
  // Both names are one student, and show which file the page has read.
  for (const [name, code] of [["Ada", "// Monday"], ["ADA", "// Tuesday"]]) {
    const tasks = { [EXERCISE]: { answer: { code } } };
    const buffer = Buffer.from(JSON.stringify({ coracle_homework: 1, name, homework, tasks }));
    await page.getByLabel("Continue from").setInputFiles({ name, mimeType: "text/plain", buffer });
    await page.getByText(`${name}: 0 of 1 solved.`, { exact: true }).waitFor();
    assert.equal(JSON.parse(await saved(page, "Save the file to hand in")).tasks[EXERCISE].answer.code, code);
  }
});

test("a task's page says for whom it records, or how to have the work recorded", async (t) => {
  const link = `#title=Week+3&seed=7&task=${STEP}&homework=1`;
  const page = await openClass(await blankTab(t, { reducedMotion: "reduce" }), link);
  const says = (text) => id(page, "recording").filter({ hasText: text }).waitFor();
  const visit = async (address) => {
    await page.goto("about:blank");
    await page.goto(address);
  };
  await enter(page, "Your name", "Ada");
  const address = await page.locator(".tasks a").evaluate((it) => it.href);
  const plain = process.env.CORACLE_URL + new URL(address).hash;
  const withNumber = (number) => plain.replace("#", `?homework=${number}#`);
  const numbers = () => page.evaluate(() => Object.keys(localStorage).flatMap((it) => /homework (\d+) $/.exec(it)?.[1] ?? []));
  const [ada] = await numbers();

  // From here on, this is the browser of a classmate.
  await page.evaluate(() => localStorage.clear());
  await visit(withNumber(ada));
  await says("not recorded as homework because this address comes from another browser");
  await visit(address);
  await says("not recorded for “Week 3”");
  const colour = () => id(page, "recording").evaluate((it) => getComputedStyle(it).backgroundColor);
  const warning = await colour();
  assert.deepEqual(await violations(page), []);
  await page.getByRole("link", { name: "Enter your name first" }).click();
  await enter(page, "Your name", "Bea");
  await page.getByText("Bea: 0 of 1 solved").waitFor();
  const [bea, ...others] = await numbers();
  assert.deepEqual(others, []);
  await visit(plain);
  await says("not recorded for “Week 3”. Open the task from your list");
  await visit(withNumber(bea));
  await says("recorded for Bea");
  await visit(address.replace("#", "&fbclid=1#"));
  await says("recorded for Bea");
  assert.notEqual(await colour(), warning);
  await ready(page);
  await prepared(page, "first-key");
  await solveAlone(page, stepAt(STEP));
  await comes(state(page, "done"));
  await id(page, "to-homework").click();
  await page.getByText("Bea: 1 of 1 solved").waitFor();
});

test("a ZIP is graded with its paths, and code of an earlier release is tested again", async (t) => {
  const sample = await readFile(new URL("../../lab/lessons/tests/samples/homework-1.json", import.meta.url), "utf8");
  const ada = JSON.parse(sample);
  const gaveUp = { ...ada.tasks[EXERCISE], answer: { code: await code("wrong-two-attempts") } };
  const moodle = `Zoë ${"Long-Name ".repeat(8)}_4711_assignsubmission_file/homework-Ada.json`;
  const canvas = "bea_LATE_12_34_homework-Bea-1.json";
  const texts = {
    "empty/": "",
    [moodle]: sample,
    [canvas]: JSON.stringify({ ...ada, name: "Bea", tasks: { [EXERCISE]: gaveUp } }),
    "cem/homework.json": sample.slice(0, 99),
    "cem/package.json": "{}",
    "cem/all.zip": "",
    "__MACOSX/._homework.json": "\0",
    ...Object.fromEntries(Array.from({ length: 500 }, (_, number) => [`notes/${number}.pdf`, ""])),
  };
  const link = `seed=7&task=${EXERCISE}&homework=1`;
  const page = await openClass(await blankTab(t, { realTime: true }), `#grade&${link}`);
  const choose = (name, buffer) => id(page, "files").setInputFiles({ name, mimeType: "application/zip", buffer });
  const refused = (text) => page.getByRole("alert").filter({ hasText: text }).waitFor();

  const zeros = packed(Buffer.alloc(2 ** 23 + 1));
  const bomb = (size) => zip(Object.fromEntries(Array.from({ length: 500 }, (_, at) => [`${at}.json`, { ...zeros, size }])));
  await choose("honest.zip", bomb(zeros.size));
  await refused("honest.zip was rejected because it is too large when unpacked");
  await choose("lying.zip", bomb(1));
  await refused("lying.zip was rejected because it is too large when unpacked");
  const archive = zip(Object.fromEntries(Object.entries(texts).map(([path, text]) => [path, packed(text)])));
  await choose("cut.zip", archive.subarray(0, -30));
  await refused("cut.zip is corrupt");

  await choose("Week 3.ZIP", archive);
  await button(page, "Run the students' code").click();
  await page.getByText("3 files, graded in this browser.").waitFor();
  assert.deepEqual(await marks(page), { "Ada Lovelace": "+", Bea: "?", "cem/homework.json": "?" });
  assert.equal(await row(page, "Ada Lovelace").getByText(moodle).count(), 1);
  await page.getByText("503 files skipped").click();
  assert.match(await id(page, "skipped").innerText(), /MACOSX.*cem\/all.zip: a ZIP inside.*package.json: not a homework/s);
  const csv = await saved(page, "Export CSV");
  assert.ok(csv.includes(`"Ada Lovelace","${moodle}"`), csv);
  assert.match(csv, /"Bea","bea_LATE.*"not checkable".*An increment is lost.*not made with this version/);

  await page.goto(`${process.env.CORACLE_URL}class.html#${link}`);
  await page.getByLabel("Continue from").setInputFiles({ name: "a", mimeType: "text/plain", buffer: Buffer.from(sample) });
  await page.getByText("Ada Lovelace: 0 of 1 solved").waitFor();
  await page.getByText("test it again").waitFor();
  await page.locator(".tasks a").click();
  await page.getByRole("textbox", { name: "Your code" }).getByText("modRevision").first().waitFor();
  await state(page, "ready").waitFor();
});

test("a teacher's own lesson is loaded for a link, and never for a student's file", async (t) => {
  const lesson = await readFile(new URL("../../www/lessons/en/01-keys.md", import.meta.url));
  let requests = 0;
  const site = createServer((_, response) => {
    requests += 1;
    response.writeHead(200, { "access-control-allow-origin": "*" }).end(lesson);
  });
  await new Promise((listening) => site.listen(0, "127.0.0.1", listening));
  t.after(() => site.close());
  const address = `http://127.0.0.1:${site.address().port}/own.md`;
  const page = await openClass(await blankTab(t), "#grade");
  await drop(page, { own: JSON.stringify({ coracle_progress: 1, steps: [{ lesson: address, step: "first-key" }] }) });
  await page.getByText("graded in this browser").waitFor();
  assert.deepEqual([await marks(page), requests], [{ own: "?" }, 0]);

  await page.getByText("Add your own lesson").click();
  await enter(page, "Address of your own lesson", address);
  await tick(page, `${address}/first-key`);
  await page.getByRole("link", { name: "Preview" }).click();
  await enter(page, "Your name", "Ada");
  await doTask(page, `${address}/first-key`, () => solveAlone(page, stepAt(STEP)));
  await page.getByText("Ada: 1 of 1 solved").waitFor();
});

test("failed attempts reach the teacher, and a shown solution earns no credit", async (t) => {
  const homework = `seed=7&task=${PREDICTED}&task=${CHALLENGE}&task=${STEP}&homework=1`;
  const page = await openClass(await blankTab(t, { reducedMotion: "reduce" }), `#${homework}`);
  await enter(page, "Your name", "Bob");
  const attempt = async (place, work, isStored) => {
    const step = place.split("/")[1];
    await page.locator(`.tasks a[href$="step=${step}"]`).press("Enter");
    await ready(page);
    await prepared(page, step, { pause: place !== CHALLENGE });
    await work(stepAt(place));
    const stored = () => page.evaluate((place) =>
      JSON.parse(Object.entries(localStorage).find(([key]) => key.endsWith(place))?.[1] ?? "{}"), place);
    await until("the attempt is stored", async () => isStored(await stored()));
    await id(page, "to-homework").press("Enter");
  };
  // A lone prediction is stored without a run, which would count as a failure.
  await attempt(PREDICTED, () => id(page, "choice").nth(0).check(),
    ({ prediction, answer }) => prediction === 0 && answer === null);
  await attempt(PREDICTED, async (step) => {
    await id(page, "choice").nth(1).check();
    await err(page, step);
  }, ({ answer }) => answer && /crash/.test(inflateRawSync(Buffer.from(answer.run.slice(5), "base64url"))));
  await attempt(CHALLENGE, () => id(page, "move-isolate-3").click(), ({ answer }) => answer);
  await attempt(STEP, async (step) => {
    await solve(page, step);
    await comes(state(page, "done"));
    assert.match(await id(page, "lesson-after").locator("h3").textContent(), /What you saw, and why/);
  }, ({ solved }) => solved === false);

  const file = await saved(page, "Save the file to hand in");
  assert.equal(JSON.parse(file).tasks[STEP].answer, null);
  await page.evaluate((homework) => (location.hash = `grade&${homework}`), homework);
  await page.getByText("No files yet.").waitFor();
  await drop(page, { "bob.json": file });
  await page.getByText("1 file, graded in this browser.").waitFor();
  assert.deepEqual(await marks(page), { Bob: "xxx" });
  assert.match(await row(page, "Bob").innerText(), /Crashed node \d\.\sMissed: Crash the leader.*Played/s);
  await row(page, "Bob").locator("button").first().press("Enter");
  assert.match(await page.getByRole("dialog").innerText(), /Predicted: “Never.*\(wrong\)/);
});
