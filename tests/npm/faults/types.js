// Checks types.ts against the declarations in the packed package.
import { execFileSync } from "node:child_process";
import { variable } from "../install.mjs";

const flags = ["--strict", "--noEmit", "--target", "es2022", "--module", "nodenext"];
const tsc = `${variable("CORACLE_NODE_MODULES")}/.bin/tsc`;
execFileSync(tsc, [...flags, "faults/types.ts"], { stdio: "inherit" });
