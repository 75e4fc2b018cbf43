// Freezes or isolates one member for a minute, while the recipes of docs/clients.md compete in all
// three languages.
//
//     cargo xtask test processes --long --only recipes_with_a_bad_member
//
// By hand, it needs the same as recipes.mjs.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/js/index.js";
import { eventually, kill } from "../npm/faults/processes.js";
import { execute, variable } from "../npm/install.mjs";
import { build, LANGUAGES } from "./recipes/build.mjs";

const FAULT_MS = 60_000;
const EXCLUSIVE = ["lock", "lead"];

/** @typedef {import("node:test").TestContext} TestContext */
/** @typedef {{ recipe: string, event: string, micros: number }} Event */
/** @typedef {{ name: string, events: Event[] }} Service */

const programs = build("service");

/** @param {TestContext} t */
async function startCluster(t) {
  const child = spawn(variable("CORACLE_BIN"), ["test"], { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  t.after(() => child.stdin.end() && exited);
  const { value: line } = await createInterface(child.stdout)[Symbol.asyncIterator]().next();
  assert.ok(line, "coracle test has exited");
  const { endpoints, direct_endpoints: direct, env } = JSON.parse(line);
  /** @param {string[]} words */
  async function fault(...words) {
    const options = { env: { ...process.env, ...env } };
    await execute(variable("CORACLE_BIN"), ["fault", ...words], options);
  }
  return { endpoints, direct, fault };
}

/**
 * Some clients start with their first endpoint, so each copy has a different one.
 * @param {TestContext} t @param {string} language @param {string[]} endpoints @param {number} copy
 * @returns {Service}
 */
function startService(t, language, endpoints, copy) {
  const [program, ...words] = programs[language];
  const rotated = [...endpoints.slice(copy), ...endpoints.slice(0, copy)];
  const env = { ...process.env, ETCD_ENDPOINTS: rotated.join(), CORACLE_COPY: `${copy}` };
  const recipes = ["watch", "register", ...EXCLUSIVE];
  const stdio = ["ignore", "pipe", "inherit"];
  const child = spawn(program, [...words, ...recipes], { env, stdio });
  t.after(() => kill(child));
  /** @type {Event[]} */
  const events = [];
  createInterface(child.stdout).on("line", (line) => {
    const [recipe, event, micros] = line.split(" ");
    events.push({ recipe, event, micros: Number(micros) });
  });
  return { name: `${language}-${copy}`, events };
}

/**
 * Waits until every service has held the lock, has led, and has seen a new value.
 * @param {Service[]} services @param {import("coracle").Client} store @param {string} colour
 */
async function allProgress(services, store, colour) {
  const since = Date.now() * 1000;
  await eventually(() => store.put("config/colour", colour).catch(() => false));
  const wanted = [`watch ${colour}`, ...EXCLUSIVE.map((recipe) => `${recipe} begin`)];
  const missing = () =>
    services.flatMap(({ name, events }) => {
      const recent = events.filter(({ micros }) => micros >= since);
      const seen = recent.map(({ recipe, event }) => `${recipe} ${event}`);
      return wanted.filter((it) => !seen.includes(it)).map((it) => `${name}: ${it}`);
    });
  await eventually(() => missing().length === 0).catch(() => assert.deepEqual(missing(), []));
}

/**
 * Checks that no two services held a lock at once, and describes how often it changed hands.
 * @param {Service[]} services @param {string} recipe
 */
function checkExclusion(services, recipe) {
  const events = services
    .flatMap(({ name, events }) => events.map((event) => ({ name, ...event })))
    .filter((event) => event.recipe === recipe)
    .sort((one, other) => one.micros - other.micros);
  let [turns, longestPause] = [0, 0];
  for (const [index, begin] of events.entries()) {
    if (begin.event !== "begin" || index === 0) continue;
    const before = events[index - 1];
    assert.equal(before.event, "end", `${recipe}: ${begin.name} began while ${before.name} worked`);
    longestPause = Math.max(longestPause, begin.micros - events[index - 2].micros);
    turns += 1;
  }
  return `${recipe}: ${turns} turns, at most ${(longestPause / 1e6).toFixed(1)} s apart`;
}

/** @param {TestContext} t @param {string} verb @param {string} role */
async function survives(t, verb, role) {
  const { endpoints, direct, fault } = await startCluster(t);
  const store = connect(direct);
  t.after(() => store.close());
  const services = LANGUAGES.flatMap((language) =>
    [...endpoints.keys()].map((copy) => startService(t, language, endpoints, copy)),
  );
  const registrations = async () => {
    const { entries } = await eventually(() => store.list("services/api/").catch(() => false));
    return entries.map(({ value, lease }) => ({ value, lease }));
  };
  await eventually(async () => (await registrations()).length === services.length);
  await allProgress(services, store, "before");
  const registered = await registrations();

  await fault(verb, role);
  await Promise.all([allProgress(services, store, "early"), sleep(FAULT_MS)]);
  await allProgress(services, store, "late");
  // The member now executes the requests that it had received.
  await fault("heal");
  await allProgress(services, store, "after");

  // A job that lasted through the fault would have kept its lock too.
  assert.deepEqual(await registrations(), registered);
  for (const recipe of EXCLUSIVE) t.diagnostic(checkExclusion(services, recipe));
}

// One at a time: nine services and an unoptimised cluster need much of a core.
describe("locks and elections change hands, and watches deliver", () => {
  for (const verb of ["freeze", "isolate"]) {
    for (const role of ["leader", "follower"]) {
      test(`${verb} ${role}`, (t) => survives(t, verb, role));
    }
  }
});
