// Starts real members or the demo for a test of the console, and runs etcdctl against them.
//
// xtask sets the variables: CORACLE_BIN is the binary, CORACLE_PAGE_DIR the page that it serves,
// and ETCDCTL35_BIN etcd's own etcdctl.
import { execFile, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { DEADLINE_MS, until } from "./harness.mjs";

const { CORACLE_BIN, ETCDCTL35_BIN } = process.env;

/// The flag for a cluster of this size. A single member leads at once. The tests of larger clusters
/// wait for elections, so their timeout is only long enough to outlast a busy machine's delays.
const electionTimeout = (size) => `--election-timeout=${size === 1 ? 50_000 : 3_000}`;

/// Starts the binary. It is ended with `signal` when the test ends.
function start(t, args, signal) {
  const child = spawn(CORACLE_BIN, args, { stdio: ["ignore", "pipe", "pipe"] });
  const ended = once(child, "exit");
  child.output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text) => (child.output += text));
  }
  child.end = () => {
    child.kill(signal);
    return ended;
  };
  t.after(child.end);
  return child;
}

/// A function that runs etcdctl with these endpoints, and returns its output.
function etcdctl(endpoints) {
  return async (args, input = "") => {
    const limits = ["dial", "command"].map((name) => `--${name}-timeout=${DEADLINE_MS}ms`);
    const flags = [`--endpoints=${endpoints}`, ...limits];
    const running = promisify(execFile)(ETCDCTL35_BIN, [...flags, ...args], { encoding: "latin1" });
    // A command that reads no input may have ended already.
    running.child.stdin.on("error", () => {}).end(input);
    return (await running).stdout;
  };
}

/// Starts `coracle demo`. Returns the address of its console, the `client` URL of a member, etcdctl
/// for its members, and its `output`.
export async function demo(t, flags = []) {
  const [own, ...clients] = await Array.fromAsync({ length: 4 }, async () => new URL(await freeUrl(t)).port);
  const ports = [`--console-port=${own}`, `--client-ports=${clients}`];
  const child = start(t, ["demo", ...ports, "--", electionTimeout(3), ...flags], "SIGTERM");
  const [, endpoints, url] = await until("the demo prints its address", () => {
    const found = /^endpoints: (\S+)\nconsole: (\S+)\n/m.exec(child.output);
    if (!found) throw new Error(child.output);
    return found;
  });
  const client = `http://127.0.0.1:${clients[0]}`;
  return { url, client, ctl: etcdctl(endpoints), output: child.output };
}

/// The URL of a free port. It is below those of outgoing connections, and the test holds the UDP
/// port with its number, so that neither they nor other tests take it while its member is down.
export function freeUrl(t) {
  return until("a free port", async () => {
    const port = 12_000 + Math.floor(Math.random() * 8_000);
    const socket = createSocket("udp4").unref();
    t.after(() => socket.close());
    await once(socket.bind(port, "127.0.0.1"), "listening");
    const server = createServer().listen(port, "127.0.0.1");
    await once(server, "listening");
    await once(server.close(), "close");
    return `http://127.0.0.1:${port}`;
  });
}

/// Starts a cluster with `coracle serve`. Each member has its console's `url`, `ctl`, its `child`
/// process, and `start` to run it again.
export async function cluster(t, names, flags = []) {
  const folder = await mkdtemp(join(tmpdir(), "coracle-console-"));
  const members = [];
  t.after(async () => {
    await Promise.all(members.map(({ child }) => child?.end()));
    await rm(folder, { recursive: true, force: true });
  });
  for (const name of names) {
    const [url, client, peer] = [await freeUrl(t), await freeUrl(t), await freeUrl(t)];
    members.push({ name, url, client, peer, ctl: etcdctl(client) });
  }
  for (const member of members) {
    const args = [
      "serve",
      `--name=${member.name}`,
      `--data-dir=${join(folder, member.name)}`,
      `--listen-client-urls=${member.client}`,
      `--advertise-client-urls=${member.client}`,
      `--listen-peer-urls=${member.peer}`,
      `--initial-advertise-peer-urls=${member.peer}`,
      `--initial-cluster=${members.map(({ name, peer }) => `${name}=${peer}`)}`,
      `--listen-console-urls=${member.url}`,
      electionTimeout(names.length),
      ...flags,
    ];
    member.start = () => (member.child = start(t, args, "SIGKILL"));
    member.start();
  }
  for (const { url, client, child } of members) {
    const works = async () => (await fetch(`${client}/health`)).ok && (await fetch(url)).ok;
    await until("the member works", works).catch((cause) => {
      throw new Error(child.output, { cause });
    });
  }
  return members;
}

/// Whether a process with this ID exists.
export function exists(id) {
  try {
    return process.kill(id, 0);
  } catch {
    return false;
  }
}
