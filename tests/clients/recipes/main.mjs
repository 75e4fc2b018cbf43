// Calls one JavaScript recipe of docs/clients.md. ../recipes.mjs describes the commands.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { lead, register, runLocked, store, watchPrefix } from "./recipes.mjs";

const input = createInterface(process.stdin)[Symbol.asyncIterator]();
async function ask(line) {
  console.log(line);
  return (await input.next()).value;
}

const [command, argument] = process.argv.slice(2);
const COMMANDS = {
  async watch() {
    await watchPrefix(argument, (values) => ask(JSON.stringify(Object.fromEntries(values))));
    await once(process.stdin, "end");
  },
  lock: () => runLocked(() => ask("locked")),
  lead: () => lead(argument, (signal) => Promise.race([ask("leading"), once(signal, "abort")])),
  guard: () =>
    lead(argument, async (_, guard) => {
      const success = [{ put: "plan", value: await ask("leading") }];
      const { succeeded } = await store.txn({ compare: [guard], success });
      console.log(succeeded ? "written" : "rejected");
    }),
  register: () => register(argument),
};
const failure = ({ name, message }) => `failed: ${name === "LostError" ? "lock lost" : message}`;
console.log(await COMMANDS[command]().then(() => "returned", failure));
process.exit();
