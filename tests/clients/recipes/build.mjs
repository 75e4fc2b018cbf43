// Extracts the recipes from docs/clients.md, and builds the programs in this directory that call
// them. The only change to the recipes is that they take their endpoints from ETCD_ENDPOINTS.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { folder } from "../../npm/faults/processes.js";
import { variable } from "../../npm/install.mjs";

const GOPATH = "/usr/share/gocode";
export const LANGUAGES = ["go", "python", "js"];

/** @param {string} relative */
const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));

const page = readFileSync(path("../../../docs/clients.md"), "utf8");
const blocks = [...page.matchAll(/^```(\w+)\n(.*?)^```/gms)];
const tags = new Set(blocks.map(([, language]) => language));
assert.deepEqual([...tags], [...LANGUAGES, "text", "sh"]);

/** The page's blocks in one language. @param {string} wanted */
export const source = (wanted) =>
  blocks.flatMap(([, language, text]) => (language === wanted ? text : [])).join("\n");

/** @param {string} text @param {string} list @param {string} expression */
function withEndpoints(text, list, expression) {
  const parts = text.split(list);
  assert.equal(parts.length, 2, `the recipes contain ${list} once`);
  return parts.join(expression);
}

/** Debian 12 has the client 3.4, whose import path is older. @param {string} go */
function forDebian(go) {
  const old = "go.etcd.io/etcd/clientv3";
  return existsSync(`${GOPATH}/src/${old}`) ? go.replaceAll("go.etcd.io/etcd/client/v3", old) : go;
}

/**
 * Builds NAME.go, NAME.py and NAME.mjs.
 * @param {string} name @returns {Record<string, string[]>} the command for each language
 */
export function build(name) {
  cpSync(path("."), folder, { recursive: true });
  const go = withEndpoints(source("go"), '[]string{"127.0.0.1:2379"}', "endpoints");
  writeFileSync(`${folder}/recipes.go`, forDebian(go));
  writeFileSync(`${folder}/${name}.go`, forDebian(readFileSync(path(`${name}.go`), "utf8")));

  const hosts = 'os.environ["ETCD_ENDPOINTS"].replace("http://", "").split(",")';
  const python = withEndpoints(source("python"), '["127.0.0.1:2379"]', hosts);
  writeFileSync(`${folder}/recipes.py`, `import os\n${python}`);

  const urls = 'process.env.ETCD_ENDPOINTS.split(",")';
  const js = withEndpoints(source("js"), '["http://127.0.0.1:2379"]', urls);
  writeFileSync(`${folder}/recipes.mjs`, js);
  // The package's client needs no build.
  mkdirSync(`${folder}/node_modules`);
  symlinkSync(path("../../../clients/js"), `${folder}/node_modules/coracle`);

  const env = { ...process.env, GOPATH, GO111MODULE: "off" };
  const options = { cwd: folder, env, stdio: "inherit" };
  execFileSync("go", ["build", "-o", name, `${name}.go`, "endpoints.go", "recipes.go"], options);
  return {
    go: [`${folder}/${name}`],
    python: [variable("CORACLE_RECIPES_PYTHON"), `${folder}/${name}.py`],
    js: [process.execPath, `${folder}/${name}.mjs`],
  };
}
