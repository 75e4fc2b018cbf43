// Judges right and wrong solutions of each programming exercise. It needs no browser.
//
// The first line of a wrong solution has a part of the sentence that it must get.
import assert from "node:assert/strict";
import { test } from "node:test";
import { exercises, judge, solutions, told } from "./search.mjs";

const MORE = process.env.CORACLE_LONG ? 200 : 0;
/** Why the starting code fails. */
const STARTS = {
  counter: "An increment is lost",
  "lost-answers": "The count is too high",
  transfer: "The total is wrong",
  registration: "A living service is not listed",
  lock: "Two clients hold the lock",
  fencing: "A word is lost",
  cache: "A change is missed",
  queue: "A job is lost",
};

async function fails(exercise, code, reason) {
  const verdict = await judge(exercise, code);
  assert.ok(verdict.failure?.sentence.includes(reason), told(verdict));
  const requests = verdict.events.filter(({ kind }) => kind === "request");
  assert.ok(requests.length > 0, told(verdict));
  for (const { line } of requests) {
    assert.match(code.split("\n")[line - 1] ?? "", /(etcd|disk|cache|lease|lock\??)\.|(work|run)\(/, told(verdict));
  }
}

assert.deepEqual(Object.keys(exercises), Object.keys(STARTS));
for (const [step, exercise] of Object.entries(exercises)) {
  const right = await solutions(step, "right");
  const wrong = await solutions(step, "wrong");
  assert.ok(right.length >= 2 && wrong.length >= 3, step);

  for (const { name, code } of right) {
    test(`${step}/${name} passes`, async () => {
      const verdict = await judge(exercise, code, MORE);
      assert.equal(verdict.failure, null, told(verdict));
      assert.equal(verdict.runs, 30 + MORE);
    });
  }
  for (const { name, code } of wrong) {
    test(`${step}/${name} fails`, () => fails(exercise, code, /^\/\/ Fails: (.+)/.exec(code)[1]));
  }
  test(`${step}: the starting code fails, and so does code that does nothing`, async () => {
    await fails(exercise, exercise.code, STARTS[step]);
    const [head] = /export async function \w+/.exec(exercise.code);
    for (const body of ["", "return false;", "await new Promise(() => {});"]) {
      const verdict = await judge(exercise, `${head}() { ${body} }`);
      assert.ok(verdict.failure && verdict.runs === 1, told(verdict));
    }
  });
}
