// Starts members of Coracle or etcd on 127.0.0.1. They end with this process.
import { spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { variable } from "../install.mjs";

/** Only ends a test that hangs. */
export const HANG_MS = 180_000;
export const folder = mkdtempSync(`${tmpdir()}/coracle-faults-`);
const children = new Set();
process.on("SIGTERM", () => process.exit(1));
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});

/** A port below those that the kernel gives to connections, so that a restart finds it free. The
 * UDP port of the same number reserves it against other tests until this process ends. */
export async function freePort() {
  for (;;) {
    const port = 5000 + Math.floor(Math.random() * 5000);
    // `fetch` refuses some ports in these ranges.
    if (port < 5100 || (port >= 6000 && port < 6700)) continue;
    const reservation = createSocket("udp4").unref().bind(port, "127.0.0.1");
    if (!(await once(reservation, "listening").catch(() => false))) continue;
    const server = net.createServer().listen(port, "127.0.0.1");
    if (!(await once(server, "listening").catch(() => false))) continue;
    await once(server.close(), "close");
    return port;
  }
}

export function startMember(kind, flags) {
  const [name, ...words] = kind === "etcd" ? ["ETCD_BIN"] : ["CORACLE_BIN", "serve"];
  const all = { "bcrypt-cost": 4, "log-level": "fatal", ...flags };
  // A busy disk would cause elections. The tests end processes, and not the machine.
  if (kind === "coracle") all["unsafe-no-fsync"] = true;
  words.push(...Object.entries(all).map(([flag, value]) => `--${flag}=${value}`));
  const child = spawn(variable(name), words, { stdio: ["ignore", "ignore", "inherit"], env: {} });
  children.add(child.on("exit", () => children.delete(child)));
  child.on("exit", (code) => code === null || console.error(`${words} exited with ${code}`));
  return child;
}

export async function kill(child) {
  if (child.kill("SIGKILL")) await once(child, "exit");
}

/** Starts a cluster of one member. A request waits until it listens. */
export async function startSingle(kind, scheme, flags) {
  const [port, peer] = [await freePort(), await freePort()];
  const url = `${scheme}://127.0.0.1:${port}`;
  const child = startMember(kind, {
    "data-dir": `${folder}/${port}`,
    "listen-client-urls": url,
    "advertise-client-urls": url,
    "listen-peer-urls": `http://127.0.0.1:${peer}`,
    ...flags,
  });
  return { url, pid: child.pid, stop: () => kill(child) };
}

/** Waits until `condition` returns something true, and returns that. */
export async function eventually(condition) {
  for (const end = Date.now() + HANG_MS; Date.now() < end; await sleep(50)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`this never became true: ${condition}`);
}

export function unlessHanging(promise) {
  const late = sleep(HANG_MS, new Error("the wait does not end"), { ref: false });
  return Promise.race([promise, late.then((error) => Promise.reject(error))]);
}

export const ROOT = { user: "root", password: "secret" };

export async function enableAuth(client) {
  await client.call("/v3/auth/user/add", { name: "root", password: ROOT.password });
  await client.call("/v3/auth/role/add", { name: "root" });
  await client.call("/v3/auth/user/grant", { user: "root", role: "root" });
  await client.call("/v3/auth/enable");
}
