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
/** By recipe: the checks that must have had something to check when it runs alone. */
const CHECKS = {
  watch: ["missed changes", "lost watches"],
  lock: ["lost updates"],
  lead: ["lost updates"],
  register: ["lost registrations"],
  events: ["missed changes", "lost watches"],
};
const EVERY_RECIPE = ["watch", "lock", "lead", "register"];
const CASES = [
  // The recipes of one process share a client.
  ...LANGUAGES.map((language) => ({ language, recipes: EVERY_RECIPE })),
  ...LANGUAGES.flatMap((language) => EVERY_RECIPE.map((it) => ({ language, recipes: [it] }))),
  { language: "js", recipes: ["events"] },
  { language: "js", recipes: ["observe", "lead"] },
];

const programs = build("service");
const selection = process.argv.slice(2);

describe("the recipes pass every fault", { concurrency: CLUSTERS }, () => {
  for (const { language, recipes } of CASES) {
    const name = [language, ...recipes].join("-");
    if (selection.length > 0 && !selection.some((part) => name.includes(part))) continue;
    test(name, async () => {
      const flags = ["--faults", "--strict", "--copies=3", `--report=${folder}/${name}`];
      const words = ["test", ...flags, "--", ...programs[language], ...recipes];
      const { stdout } = await execute(variable("CORACLE_BIN"), words, { timeout: RUN_MS }).catch(
        (error) => assert.fail(`${error.message}\n${error.stdout}`),
      );
      const { checks } = JSON.parse(readFileSync(`${folder}/${name}.json`, "utf8"));
      const passed = checks.filter((it) => it.status === "passed").map((it) => it.subject);
      for (const subject of ["bad members", ...(recipes.length === 1 ? CHECKS[recipes[0]] : [])]) {
        assert.ok(passed.includes(subject), `${subject} were not checked:\n${stdout}`);
      }
    });
  }
});
