// Runs each recipe of docs/clients.md through `coracle test --faults --strict --copies=3`.
//
//     cargo xtask test processes --long --only recipes_with_faults
//
// By hand, it needs the same as recipes.mjs. Arguments select the cases whose names contain one.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { folder } from "../npm/faults/processes.js";
import { execute, variable } from "../npm/install.mjs";
import { build, LANGUAGES } from "./recipes/build.mjs";

/** A run takes up to three minutes, and mostly waits. */
const CLUSTERS = 6;
/** Only ends a run that hangs. */
const RUN_MS = 600_000;
const WATCHES = ["missed changes", "lost watches", "bad members"];

/**
 * @typedef {object} Case
 * @property {string[]} recipes arguments of recipes/service.*
 * @property {string[]} checks those that must have had something to check
 * @property {string} [fault] the only one to inject
 */

/** @type {Case[]} */
const IN_EVERY_LANGUAGE = [
  // The recipes of one process share a client.
  { recipes: ["watch", "lock", "lead", "register"], checks: ["bad members"] },
  { recipes: ["watch"], checks: WATCHES },
  { recipes: ["lock"], checks: ["bad members"] },
  { recipes: ["lead"], checks: ["bad members"] },
  { recipes: ["register"], checks: ["lost registrations", "bad members"] },
  // After the preceding fault, the lock can wait for a lease to expire, and nobody writes.
  { recipes: ["lock"], checks: ["lost updates"], fault: "pause-holder" },
  { recipes: ["lead"], checks: ["lost updates"], fault: "pause-holder" },
];
/** @type {(Case & { language: string })[]} */
const CASES = [
  { language: "js", recipes: ["events"], checks: WATCHES },
  { language: "js", recipes: ["observe", "lead"], checks: ["bad members"] },
  ...IN_EVERY_LANGUAGE.flatMap((it) => LANGUAGES.map((language) => ({ language, ...it }))),
];

const programs = build("service");
const selection = process.argv.slice(2);

describe("the recipes pass every fault", { concurrency: CLUSTERS }, () => {
  for (const { language, recipes, checks, fault } of CASES) {
    const name = [language, ...recipes, fault].filter(Boolean).join("-");
    if (selection.length > 0 && !selection.some((part) => name.includes(part))) continue;
    test(name, async () => {
      const faults = fault ? `--faults=${fault}` : "--faults";
      const flags = [faults, "--strict", "--copies=3", `--report=${folder}/${name}`];
      const words = ["test", ...flags, "--", ...programs[language], ...recipes];
      const { stdout } = await execute(variable("CORACLE_BIN"), words, { timeout: RUN_MS }).catch(
        (error) => assert.fail(`${error.message}\n${error.stdout}`),
      );
      const report = JSON.parse(readFileSync(`${folder}/${name}.json`, "utf8"));
      for (const subject of checks) {
        const { status } = report.checks.find((it) => it.subject === subject);
        assert.equal(status, "passed", `${subject} were not checked:\n${stdout}`);
      }
    });
  }
});
