// Runs seeds in the simulator's WebAssembly module, and prints their hashes like `--traces`:
// node traces.mjs GLUE MODULE FIRST COUNT MINUTES
import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";

const [glue, module, ...numbers] = process.argv.slice(2);
const [first, count, minutes] = numbers.map(Number);
const simulator = await import(pathToFileURL(glue).href);
simulator.initSync({ module: readFileSync(module) });
for (let seed = first; seed < first + count; seed += 1) {
  console.log(`seed ${seed}: ${simulator.trace_hash(BigInt(seed), minutes)}`);
}
