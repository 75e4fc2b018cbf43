// Runs the manual's commands and examples for browsers against a store at the edge.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { Code, connect } from "coracle";
import { execute, variable } from "../install.mjs";
import { HANG_MS, ROOT } from "./processes.js";
import { withEdge } from "./workerd.js";

const SECRET = "sesame";

function block(page, heading, language) {
  const section = readFileSync(page, "utf8").split(`\n${heading}\n`)[1];
  return section.split(`\`\`\`${language}\n`)[1].split("```")[0];
}

async function printedBy(program) {
  writeFileSync("example.js", program);
  return (await execute(process.execPath, ["example.js"], { timeout: HANG_MS })).stdout;
}

const FIRST_MESSAGE = `
  socket.onopen = () => socket.send(JSON.stringify({ create_request: { key: btoa("public/a") } }));
  socket.onmessage = ({ data }) => process.stdout.write(data, () => process.exit());`;

await withEdge({ main: "worker.js", prepare() {}, vars: { CORACLE_SECRET: SECRET } }, async (url) => {
  await connect(url, { secret: SECRET, timeoutMs: HANG_MS }).put("public/a", "1");
  const coracle = `coracle() { "$BIN" "$@" --command-timeout=${HANG_MS}ms; }`;
  const env = { BIN: variable("CORACLE_BIN"), STORE_URL: url, SECRET, ROOT_PASSWORD: ROOT.password };
  await execute("/bin/sh", ["-ec", `${coracle}\n${block("edge.md", "### Browsers", "bash")}`], { env });

  const client = block("javascript.md", "## Browsers", "js");
  assert.equal(await printedBy(client.replace("http://127.0.0.1:2379", url)), "public/a 1\n");
  const plain = block("edge.md", "### Browsers", "js").replaceAll("s://example.com", url.slice(4));
  const { result } = JSON.parse(await printedBy(plain + FIRST_MESSAGE));
  assert.ok(result.created && !result.canceled, JSON.stringify(result));

  const page = connect(url, { user: "browser", password: "public", timeoutMs: HANG_MS });
  const forbidden = [
    () => page.put("public/a", "2"),
    () => page.delete("public/a"),
    () => page.get("private"),
    () => page.compact(2),
    () => page.call("/v3/auth/disable"),
  ];
  for (const call of forbidden) await assert.rejects(call, { code: Code.PermissionDenied });
});
