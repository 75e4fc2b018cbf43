// The console shows the objects of a real API server with the content that kubectl shows.
//
// xtask sets CORACLE_APPLICATIONS to the folder with kube-apiserver and kubectl.
import { execFile, spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { assert, LONG, until } from "./harness.mjs";
import { freeUrl } from "./members.mjs";
import { operator } from "./operator.mjs";

const OBJECTS = fileURLToPath(new URL("../data/kubernetes-objects.yaml", import.meta.url));
const program = (name) => join(process.env.CORACLE_APPLICATIONS, name);

/// Starts an API server that encrypts PodTemplates. Returns kubectl for it.
async function apiServer(t, store) {
  const cwd = await mkdtemp(join(tmpdir(), "coracle-kubernetes-"));
  const { port } = new URL(await freeUrl(t));
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const providers = [{ aescbc: { keys: [{ name: "first", secret: btoa("k".repeat(32)) }] } }];
  const files = {
    key: privateKey.export({ type: "pkcs1", format: "pem" }),
    tokens: "example,admin,1,system:masters\n",
    config: "",
    encryption: JSON.stringify({
      apiVersion: "apiserver.config.k8s.io/v1",
      kind: "EncryptionConfiguration",
      resources: [{ resources: ["podtemplates"], providers }],
    }),
  };
  for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, name), text);
  const flags = `--etcd-servers=${store} --secure-port=${port} --bind-address=127.0.0.1
    --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir=certificates
    --token-auth-file=tokens --authorization-mode=RBAC --encryption-provider-config=encryption
    --service-account-issuer=example --service-account-key-file=key
    --service-account-signing-key-file=key`;
  const child = spawn(program("kube-apiserver"), flags.split(/\s+/), { cwd, stdio: "ignore" });
  const ended = once(child, "exit");
  t.after(async () => {
    child.kill("SIGKILL");
    await ended;
    await rm(cwd, { recursive: true });
  });
  const access = `--server=https://127.0.0.1:${port} --token=example --insecure-skip-tls-verify
    --kubeconfig=config --cache-dir=cache`.split(/\s+/);
  const kubectl = async (...args) => {
    const options = { cwd, env: {}, maxBuffer: 64 << 20 };
    return (await promisify(execFile)(program("kubectl"), [...access, ...args], options)).stdout;
  };
  await until("the API server is ready", () => kubectl("get", "--raw=/readyz"));
  await until("the namespace exists", () => kubectl("get", "namespace", "default"));
  return { kubectl, cwd };
}

/// The API has `null` for some empty lists, of which protobuf stores nothing.
const parse = (json) => JSON.parse(json, (_, value) => value ?? undefined);

test("the console shows Kubernetes' objects as kubectl does", LONG, async (t) => {
  const { page, client, stored, go, shows } = await operator(t, [], { realTime: true });
  const { kubectl, cwd } = await apiServer(t, client);
  await kubectl("apply", "-f", OBJECTS);
  // Until a controller stores a claim's phase, the API server adds a default when it reads.
  await kubectl("patch", "pvc/web", "--subresource=status", '-p{"status":{"phase":"Lost"}}');
  await kubectl("wait", "--for=condition=established", "crd/boats.example.org");
  const boat = "{apiVersion: example.org/v1, kind: Boat, metadata: {name: b}, spec: {oars: 1}}";
  await writeFile(join(cwd, "boat.yaml"), `---\n${boat}`);
  await kubectl("create", "-f", "boat.yaml");
  const kinds = (await kubectl("api-resources", "--verbs=watch", "-o", "name")).trim().split("\n");
  // The API offers the same stored events in two groups.
  const listed = kinds.filter((it) => !["podtemplates", "events.events.k8s.io"].includes(it));
  // The API server renews its own lease during the test.
  const options = ["-A", "-ojson", "--show-managed-fields", "-l!apiserver.kubernetes.io/identity"];
  const { items } = parse(await kubectl("get", listed.join(), ...options));
  assert.ok(new Set(items.map(({ kind }) => kind)).size >= 30);

  const [values, shown] = [Object.entries(await stored()), []];
  for (const item of items) {
    const { metadata } = item;
    const [key, value] = values.find(([, value]) => value.includes(metadata.uid));
    // These are stored as JSON of a version that the API no longer offers.
    if (item.kind === "APIService") item.apiVersion = parse(value).apiVersion;
    if (item.kind === "CustomResourceDefinition") {
      const { apiVersion, spec } = parse(value);
      Object.assign(item, { apiVersion, spec });
    }
    await go(`keys&key=${encodeURIComponent(key)}`);
    await shows("value", metadata.uid);
    await page.evaluate(() => {
      const switches = document.querySelector(".switches").querySelectorAll("button, label");
      for (const it of switches) if (/Show secrets|Managed/.test(it.textContent)) it.click();
    });
    await page.evaluate(() => document.querySelector("[data-testid=show-all]")?.click());
    shown.push(`---\n${await page.getByTestId("value").textContent()}\n`);
  }
  // kubectl converts the page's text to JSON, without the server.
  await writeFile(join(cwd, "shown.yaml"), shown.join(""));
  const convert = ["patch", "--local", "--type=merge", "-p{}", "-ojson", "--show-managed-fields"];
  const read = (await kubectl(...convert, "-f", "shown.yaml")).split(/^(?=\{)/m).map(parse);
  for (const [place, item] of items.entries()) assert.deepEqual(read[place], item);
  t.diagnostic(`${items.length} objects are equal`);

  await go("keys&key=/registry/podtemplates/default/web");
  await shows("format", 'Encrypted by Kubernetes with aescbc:v1, "first"');
});
