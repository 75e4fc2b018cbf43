// Controls a page for another program, which sends requests as lines of JSON and receives the
// answers in the same way. That program plays etcdctl's transcripts
// (`tests/src/transcript/browser.rs`).
import { createInterface } from "node:readline";
import { ELECTION_MS, browser, lab, leader, open } from "./harness.mjs";

const closing = [];
const context = await browser({ after: (close) => closing.push(close) });
const coracle = lab(await open(context));

async function settle() {
  await coracle.run(ELECTION_MS);
  if (!leader(await coracle.state())) throw new Error("the cluster has no leader");
}

async function answer(request) {
  if (request.start) {
    await coracle.start({ storage: "memory", nodes: request.start });
    await settle();
  } else if (request.restart) {
    await coracle.act({ crash: request.restart });
    await coracle.act({ restart: request.restart });
    await settle();
  } else if (request.run) {
    await coracle.run(request.run);
  } else if (request.exec !== undefined) {
    return coracle.exec(request.exec, request.options);
  }
  return {};
}

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  if (request === null) break;
  const result = await answer(request).catch((error) => ({ error: error.message }));
  process.stdout.write(`${JSON.stringify(result)}\n`);
}
for (const close of closing) await close();
process.exit(0);
