// The page opens a link, a lesson file and stored progress of released versions (`tests/data/released`).
// With CORACLE_KEEP_DATA, it also stores those of this version in that folder.
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { ELECTION_MS, assert, lab, visit } from "./harness.mjs";
import { begin, course, prepared, solve, solveAlone, state } from "./learner.mjs";
import * as css from "./selectors.mjs";
import { blankTab, openSite } from "./tabs.mjs";
import { comes, sees } from "./time.mjs";
import { id } from "./visitor.mjs";

const { CORACLE_KEEP_DATA } = process.env;
const RELEASES = ["0387762", "3637d15", "4d8cd792", "57013dc0", "eca9a973", "69dfca8d", "23eddb99"];

/// The link's experiment with five nodes: each action is followed by a command.
const LINKED = [
  [{ network: { delay_ms: 12 } }, "put kept/a one"],
  [{ crash: 4 }, "put kept/b two"],
  [{ restart: 4 }, "put kept/c three"],
  [{ crash: 5 }, "del kept/b"],
];
/// The steps that are done in the stored progress, as indexes for each lesson.
const DONE = { keys: [0, 2], revisions: [0] };

const read = async (release, name) =>
  gunzipSync(await readFile(`tests/data/released/${release}/page/${name}.gz`)).toString();

const write = (name, text) =>
  writeFile(`${CORACLE_KEEP_DATA}/page/${name}.gz`, gzipSync(text), { flag: "wx" });

if (CORACLE_KEEP_DATA) {
  test("the page's data of this version is stored", async (t) => {
    await mkdir(`${CORACLE_KEEP_DATA}/page`, { recursive: true });
    const page = await openSite(t);
    const coracle = lab(page);
    await coracle.start({ storage: "memory", seed: "2026", nodes: 5 });
    for (const [action, line] of LINKED) {
      await coracle.act(action);
      // A later version may need an election where this one does not, or more time for a command.
      await coracle.run(ELECTION_MS / 2);
      await coracle.exec(line);
      await coracle.run(1_000);
    }
    await write("link", new URL(await coracle.link()).hash);
    const lessons = await course();
    const lesson = (wanted) => lessons.find(({ name }) => name === wanted);
    await write("lesson.md", await readFile("www/lessons/en/01-keys.md"));
    await write("lesson.json", JSON.stringify(lesson("keys")));
    for (const [name, indexes] of Object.entries(DONE)) {
      for (const step of indexes.map((index) => lesson(name).steps[index])) {
        await begin(page, name, step.id);
        await solveAlone(page, step);
        await comes(state(page, "done"));
      }
    }
    await write("progress.json", await page.evaluate(() => JSON.stringify(localStorage)));
  });
}

for (const release of RELEASES) {
  // The trace is not compared, because it changes with Raft's behaviour.
  test(`a link of release ${release} repeats its actions`, async (t) => {
    const link = await read(release, "link");
    const page = await openSite(t, link);
    for (const [index, [, line]] of LINKED.entries()) {
      await sees(id(page, "run").nth(index).filter({ hasText: line }));
    }
    const { nodes, paused } = await lab(page).state();
    assert.ok(paused);
    assert.deepEqual(nodes.map(({ up }) => up), [true, true, true, true, false]);
    const { stdout } = await lab(page).exec("get kept/ --prefix");
    assert.equal(stdout, "kept/a\none\nkept/c\nthree\n");
    const { settings, actions } = JSON.parse(await lab(page).save());
    assert.equal(settings.seed, "2026");
    const kind = (action) => Object.keys(action)[0];
    assert.deepEqual(
      actions.map(([, action]) => kind(action)).filter((name) => name !== "exec"),
      LINKED.map(([action]) => kind(action)),
    );
  });

  test(`every step in a lesson file of release ${release} can be done`, async (t) => {
    const buffer = Buffer.from(await read(release, "lesson.md"));
    const { title, steps } = JSON.parse(await read(release, "lesson.json"));
    const page = await openSite(t, "#course");
    const file = { name: "lesson.md", mimeType: "text/markdown", buffer };
    await id(page, "lesson-file").setInputFiles(file);
    await page.locator(css.BREADCRUMBS).getByText(title).waitFor();
    assert.ok(steps.length > 0, "the lesson has no steps");
    for (const step of steps) {
      await prepared(page, step.id);
      assert.equal(await page.locator(css.HEADING).textContent(), step.title);
      assert.equal(await id(page, "goal").count(), step.task.goals.length);
      assert.equal(await id(page, "choice").count(), step.task.predict?.choices.length ?? 0);
      await solve(page, step);
      await comes(id(page, "lesson-after"));
      await id(page, "next").press("Enter");
    }
  });

  test(`the list of lessons shows the progress that release ${release} stored`, async (t) => {
    const stored = JSON.parse(await read(release, "progress.json"));
    const page = await blankTab(t);
    await page.addInitScript((stored) => {
      // A new tab is blank at first, and has no storage then.
      if (location.host) Object.assign(localStorage, stored);
    }, stored);
    await visit(page, "#course");
    const begun = page.locator(css.COURSE_CARD, { hasText: /\d+ of \d+ steps/ });
    for (const [name, { length }] of Object.entries(DONE)) {
      const entry = begun.filter({ has: page.locator(`[href^="#lesson=${name}&"]`) });
      await entry.getByText(`${length} of `).waitFor();
    }
    assert.equal(await begun.count(), Object.keys(DONE).length);
  });
}
