// Lesson files as authors and their editors write them. The reader's own tests have further forms
// (lab/lessons/src/read/spelling_tests.rs).
import { test } from "node:test";
import { assert } from "./harness.mjs";
import { prepared } from "./learner.mjs";
import { openSite } from "./tabs.mjs";
import { comes } from "./time.mjs";
import { id } from "./visitor.mjs";

const LESSON = `---
title: Versions
author: Ada
minutes: 5
about: One key.
---
# Versions

## Which version is stored?

<!-- the answer is a decimal -->

Read it.

\`\`\`etcdctl
get /version
\`\`\`

\`\`\`{coracle}
#| step: version
#| do: put /version 1.10
#| goal: {say: Read the key., read: {key: /version, value: 1.10}}
#| hint: Ask node #2 first.
#| solution: get /version
#| mistake: get /other
\`\`\`

That is the version.
`;

/** @type {(page: any, text: string) => Promise<void>} */
const choose = (page, text) =>
  id(page, "lesson-file").setInputFiles({ name: "lesson.md", mimeType: "text/markdown", buffer: Buffer.from(text) });

test("a lesson file from Windows is read as its author meant it, and can be solved", async (t) => {
  const page = await openSite(t, "#course");
  await choose(page, `\uFEFF${LESSON.replaceAll("\n", "\r\n")}`);
  await id(page, "lesson-trouble").or(id(page, "goal")).waitFor();
  assert.deepEqual(await id(page, "lesson-trouble").allInnerTexts(), []);
  await prepared(page, "version");
  assert.doesNotMatch(await id(page, "lesson").innerText(), /decimal|solution:/);
  await id(page, "hint").click();
  await page.getByText("Ask node #2 first.").waitFor();
  await id(page, "lesson").getByRole("button", { name: "get /version" }).click();
  await comes(id(page, "lesson-after"));
});

test("a lesson file that would show its solution is rejected with the line", async (t) => {
  const page = await openSite(t, "#course");
  await choose(page, LESSON.replace("{coracle}", "yaml"));
  assert.match(await id(page, "lesson-trouble").innerText(), /19: learners would see these `#\|` options/);
});
