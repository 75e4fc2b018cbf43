// Installs the packed package, and runs Workers that use it.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

export const execute = promisify(execFile);

export function variable(name) {
  if (!process.env[name]) throw new Error(`${name} is not set`);
  return resolve(process.env[name]);
}

export const require = createRequire(`${variable("CORACLE_NODE_MODULES")}/`);

/** Calls `work` with a folder outside the checkout that has only the package. */
export async function withPackage(work) {
  const folder = await mkdtemp(join(tmpdir(), "coracle-package-"));
  try {
    await writeFile(join(folder, "package.json"), '{ "private": true, "type": "module" }');
    const quiet = ["--no-audit", "--no-fund", "--no-update-notifier", "--cache", "npm-cache"];
    const words = ["install", "--offline", ...quiet, variable("CORACLE_PACKAGE")];
    await execute("npm", words, { cwd: folder });
    return await work(folder);
  } finally {
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** Bundles a Worker with wrangler's settings. */
export const bundle = (entry, outfile) =>
  require("esbuild").build({
    entryPoints: [entry],
    outfile,
    bundle: true,
    format: "esm",
    target: "es2024",
    keepNames: true,
    conditions: ["workerd", "worker", "browser"],
    external: ["cloudflare:*", "workerd:*", "*.wasm"],
  });

/** Runs `workerd serve` in the folder `app`, and calls `work` with its URL. */
export async function withWorkerd(app, words, work) {
  // workerd chooses a free port, and reports it on the fourth pipe.
  const all = ["serve", "--socket-addr=http=127.0.0.1:0", "--control-fd=3", ...words];
  const child = spawn(variable("CORACLE_WORKERD"), all, { cwd: app, stdio: Array(4).fill("pipe") });
  const kill = () => child.kill("SIGKILL");
  process.once("exit", kill);
  const ended = once(child, "close");
  let said = "";
  for (const output of [child.stdout, child.stderr]) {
    output.on("data", (text) => {
      said += text;
    });
  }
  try {
    for await (const line of createInterface(child.stdio[3])) {
      const { event, port } = JSON.parse(line);
      if (event === "listen") return await work(`http://127.0.0.1:${port}`);
    }
    throw new Error("workerd has ended");
  } catch (error) {
    throw new Error(`${error}\n${said}`, { cause: error });
  } finally {
    process.off("exit", kill);
    kill();
    await ended;
  }
}
