// Judges right and wrong solutions of each programming exercise. It needs no browser.
//
// The first line of a wrong solution has a part of the sentence that it must get. If it names
// a run, the search begins there, and that run must fail.
import assert from "node:assert/strict";
import { test } from "node:test";
import { exercises, judge, solutions, told } from "./search.mjs";

const MORE = process.env.CORACLE_LONG ? 200 : 0;
/** Why the starting code fails. */
const STARTS = {
  counter: "An increment is lost",
  "lost-answers": "The count is too high",
  transfer: "The total is wrong",
  registration: "A live service is not listed",
  lock: "Two clients hold the lock",
  fencing: "A word is lost",
  cache: "A change was missed",
  queue: "A job is lost",
};

/** Asserts that each answer has its request above it, and each value that it shows its revision. */
function hasCausesFirst(verdict) {
  const store = new Map();
  const requests = new Set();
  for (const [index, { kind, text, changes, is_requested, request }] of verdict.events.entries()) {
    const message = `event ${index} of ${told(verdict)}`;
    for (const { key, value } of changes ?? []) store.set(key, value);
    if (kind === "request") requests.add(text.replace(/ \(\d+ times\)$/, ""));
    if (kind === "arrival") assert.ok(request < index && verdict.events[request].course === "delayed", message);
    if (is_requested) assert.match(verdict.events[index - 1].text, /put |delete |revoke /, message);
    const [, client, asked, answer] = /^Response to (\w+): (.*?) → (.*?)(\. The response is lost| \(\d+ times\))?$/.exec(text) ?? [];
    if (!client) continue;
    assert.ok(requests.has(`${client}: ${asked}`), message);
    const value = store.get(asked.slice("get ".length)) ?? null;
    if (asked.startsWith("get ")) assert.equal(answer, value === null ? "nothing" : `"${value}"`, message);
  }
}

async function fails(exercise, code, reason, run) {
  const verdict = await judge(exercise, code, { first: run && run - 1 });
  assert.ok(verdict.failure?.sentence.includes(reason), told(verdict));
  if (run) assert.equal(verdict.runs, run, told(verdict));
  assert.equal(verdict.events.filter(({ blame }) => blame === "fails").length, 1, told(verdict));
  hasCausesFirst(verdict);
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
      const [, run = 1] = /^\/\/ Passes from run (\d+)/.exec(code) ?? [];
      const verdict = await judge(exercise, code, { first: MORE ? 0 : run - 1, more: MORE });
      assert.equal(verdict.failure, null, told(verdict));
      assert.equal(verdict.runs, 35 + MORE);
      hasCausesFirst(verdict);
    });
  }
  for (const { name, code } of wrong) {
    const [, run, reason] = /^\/\/ Fails(?: in run (\d+))?: (.+)/.exec(code);
    test(`${step}/${name} fails`, () => fails(exercise, code, reason, run && Number(run)));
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

test("a write that arrives after its error stands before its revision", async () => {
  const [{ code }] = await solutions("lost-answers", "wrong-marker-not-compared");
  const verdict = await judge(exercises["lost-answers"], code, { first: 16 });
  const late = verdict.events.findIndex(({ is_late }) => is_late);
  assert.ok(verdict.events[late + 1].is_requested, told(verdict));
  const between = verdict.events.slice(verdict.events[late].request, late);
  assert.ok(between.some(({ text }) => text.endsWith("error: outcome unknown")), told(verdict));
});

test("a teacher's exercise has conflicts and restarts only if it names them", async () => {
  for (const [step, name] of [["counter", "wrong-ten-attempts"], ["registration", "wrong-only-if-missing"]]) {
    const [{ code }] = await solutions(step, name);
    const faults = exercises[step].faults.filter((fault) => !["conflicts", "restarts"].includes(fault));
    const verdict = await judge({ ...exercises[step], faults }, code, { first: 30 });
    assert.equal(verdict.failure, null, told(verdict));
  }
});
