// Starts three members with ordinary clients, and causes six troubles (docs/console.md).
//
//   node tests/browser/troubles.mjs BINARY [--wait SECONDS] [--healthy]
//
// It needs Linux, a C compiler and a dynamically linked binary, because a preloaded library makes
// the slow disk. Each client has a loopback address of its own.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { finished } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

/** @typedef {{ name: string, client: string, peer: string, relay: string, url: string, id?: Buffer,
 *   child?: import("node:child_process").ChildProcess, ended?: Promise<unknown> }} Member */

/** It never syncs, so that a busy disk of this machine adds no trouble. The data is temporary. */
const SLOW_DISK = `
#include <stdlib.h>
#include <unistd.h>
int fdatasync(int file) {
  return usleep(access(getenv("SLOW_IF_EXISTS"), F_OK) == 0 ? 80000 : 1000);
}`;
const LINK_DELAY_MS = 70;
const CAUSES = `- The disk of birch takes 80 ms for each sync.
- The link between alder and cedar takes ${LINK_DELAY_MS} ms in each direction.
- 127.0.0.21 lists all keys again and again.
- 127.0.0.22 writes too much below /app/jobs/retry/.
- 127.0.0.23 has deleted /app/config/.
- Before that, the leader was killed three times, and then alder was made the leader.`;

/** @type {(url: string) => number} */
const port = (url) => Number(new URL(url).port);
/** @type {(key: string, bytes: number) => object} */
const pair = (key, bytes) => ({ key: btoa(key), value: btoa("x".repeat(bytes)) });

/** @type {<T>(what: string, look: () => Promise<T>) => Promise<T>} */
async function until(what, look) {
  for (const end = Date.now() + 120_000; Date.now() < end; await sleep(100)) {
    const found = await look().catch(() => undefined);
    if (found) return found;
  }
  throw new Error(`this does not happen: ${what}`);
}

/**
 * Calls the KV service from 127.0.0.`host`.
 * @type {(member: Member, host: number, method: string, body: object) => Promise<void>}
 */
async function call(member, host, method, body) {
  const options = { method: "POST", localAddress: `127.0.0.${host}` };
  const sent = request(`${member.client}/v3/kv/${method}`, options).on("error", () => {});
  const [response] = await once(sent.end(JSON.stringify(body)), "response");
  await finished(response.resume());
  if (response.statusCode !== 200) throw new Error(`${method}: status ${response.statusCode}`);
}

export class Troubles {
  folder = mkdtempSync(join(tmpdir(), "coracle-troubles-"));
  /** @type {Member[]} */
  members = [];
  /** @type {import("node:net").Server[]} */
  relays = [];
  isSlow = false;
  isOver = false;

  /** @param {string} binary */
  constructor(binary) {
    this.binary = binary;
  }

  /**
   * Starts a healthy cluster with 2,200 keys and three busy clients.
   * @param {() => Promise<string>} freeUrl
   */
  async start(freeUrl) {
    const flags = ["-shared", "-fPIC", "-xc", "-", "-o", join(this.folder, "disk.so")];
    execFileSync("cc", flags, { input: SLOW_DISK });
    for (const name of ["alder", "birch", "cedar"]) {
      const [client, peer, relay, url] = await Promise.all([1, 2, 3, 4].map(() => freeUrl()));
      this.members.push({ name, client, peer, relay, url });
    }
    for (const member of this.members) this.relay(member);
    await Promise.all(this.members.map((member) => this.run(member)));
    for (let batch = 0; batch < 22; batch++) {
      const prefix = batch < 2 ? "/app/config/" : "/app/catalog/";
      const put = (_, at) => ({ request_put: pair(prefix + (batch * 100 + at), 1_000) });
      await call(this.members[0], 10, "txn", { success: Array.from({ length: 100 }, put) });
    }
    for (const [place, name] of ["orders", "sessions", "stock"].entries()) {
      this.repeat(50, async (turn) => {
        const [member, key] = [this.members[place], `/app/${name}/${turn % 50}`];
        await call(member, 11 + place, "put", pair(key, 200));
        await call(member, 11 + place, "range", { key: btoa(key) });
      });
    }
  }

  /** @param {Member} member */
  async run(member) {
    const { name, client, peer, relay, url } = member;
    const flags = [
      `--name=${name}`,
      `--data-dir=${join(this.folder, name)}`,
      `--listen-client-urls=${client}`,
      `--advertise-client-urls=${client}`,
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${relay}`,
      `--initial-cluster=${this.members.map((it) => `${it.name}=${it.relay}`)}`,
      `--listen-console-urls=${url}`,
      "--console-write",
      "--election-timeout=3000",
    ];
    const [LD_PRELOAD, SLOW_IF_EXISTS, log] = ["disk.so", `${name}.slow`, `${name}.log`].map(
      (file) => join(this.folder, file),
    );
    member.child = spawn(this.binary, ["serve", ...flags], {
      env: { CORACLE_PAGE_DIR: process.env.CORACLE_PAGE_DIR, LD_PRELOAD, SLOW_IF_EXISTS },
      stdio: ["ignore", "ignore", openSync(log, "a")],
    });
    member.ended = once(member.child, "exit");
    await until(`${name} works`, async () => (await fetch(`${client}/health`)).ok);
    member.id = varint(BigInt((await status(member)).header.member_id));
  }

  /** @param {Member} member */
  relay(member) {
    const [alder, , cedar] = this.members;
    const server = createServer((near) => {
      const far = connect(port(member.peer), "127.0.0.1");
      // The first message names both ends of the link.
      let hello;
      const isSlow = () => this.isSlow && [alder, cedar].every(({ id }) => hello.includes(id));
      for (const [from, to] of [
        [near, far],
        [far, near],
      ]) {
        from
          .setNoDelay()
          .on("error", () => {})
          .on("close", () => to.destroy());
        from.on("data", (data) => {
          hello ??= data;
          if (isSlow()) setTimeout(() => to.write(data), LINK_DELAY_MS);
          else to.write(data);
        });
      }
    });
    this.relays.push(server.listen(port(member.relay), "127.0.0.1"));
  }

  /**
   * A client, which carries on after errors.
   * @param {number} pause
   * @param {(turn: number) => Promise<void>} work
   */
  async repeat(pause, work) {
    for (let turn = 0; !this.isOver; turn++) {
      await Promise.all([work(turn).catch(() => {}), sleep(pause)]);
    }
  }

  /** @param {Member[]} among */
  leader(among) {
    return until("a member leads", async () => {
      const all = await Promise.all(among.map(status));
      return among[
        all.findIndex(({ header }) => all.every((it) => it.leader === header.member_id))
      ];
    });
  }

  async causeElections() {
    for (let round = 0; round < 3; round++) {
      const leader = await this.leader(this.members);
      leader.child.kill("SIGKILL");
      await leader.ended;
      await this.leader(this.members.filter((member) => member !== leader));
      await this.run(leader);
      // This separates the elections on the time axis.
      await sleep(5_000);
    }
    // Under birch, a majority would need neither the slow disk nor the slow link.
    const { client } = await this.leader(this.members);
    const body = JSON.stringify({ targetID: (await status(this.members[0])).header.member_id });
    await fetch(`${client}/v3/maintenance/transfer-leadership`, { method: "POST", body });
  }

  async causeTheRest() {
    const [alder, birch, cedar] = this.members;
    const range = (from, end) => ({ key: btoa(from), range_end: btoa(end) });
    await call(cedar, 23, "deleterange", range("/app/config/", "/app/config0"));
    writeFileSync(join(this.folder, "birch.slow"), "");
    this.isSlow = true;
    this.repeat(2_000, () => call(birch, 21, "range", range("\0", "\0")));
    const put = (_, at) => ({ request_put: pair(`/app/jobs/retry/${at}`, 200) });
    const success = Array.from({ length: 25 }, put);
    for (const _ of [1, 2, 3, 4]) this.repeat(200, () => call(alder, 22, "txn", { success }));
  }

  async end() {
    this.isOver = true;
    for (const { child } of this.members) child?.kill("SIGKILL");
    await Promise.allSettled(this.members.map(({ ended }) => ended));
    for (const relay of this.relays) relay.close();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** @param {Member} member */
const status = async ({ client }) =>
  (await fetch(`${client}/v3/maintenance/status`, { method: "POST", body: "{}" })).json();

/**
 * A number as protobuf writes it.
 * @type {(number: bigint) => Buffer}
 */
const varint = (number) =>
  Buffer.from(
    number < 128n ? [Number(number)] : [Number(number & 127n) | 128, ...varint(number >> 7n)],
  );

async function main() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: { wait: { type: "string", default: "600" }, healthy: { type: "boolean" } },
  });
  if (positionals.length !== 1 || !(Number(values.wait) >= 0)) {
    console.error("usage: node troubles.mjs BINARY [--wait SECONDS] [--healthy]");
    process.exit(2);
  }
  // These ports are below those of outgoing connections.
  let next = 21_000 + Math.floor(Math.random() * 8_000);
  const freeUrl = () =>
    until("a free port", async () => {
      const number = next++;
      const server = createServer().listen(number, "127.0.0.1");
      await once(server, "listening");
      await once(server.close(), "close");
      return `http://127.0.0.1:${number}`;
    });
  const troubles = new Troubles(positionals[0]);
  const interrupted = Promise.race(["SIGINT", "SIGTERM", "SIGHUP"].map((it) => once(process, it)));
  const run = async () => {
    await troubles.start(freeUrl);
    console.log(`endpoints: ${troubles.members.map(({ client }) => client)}`);
    console.log(`console: ${troubles.members[0].url}/?console`);
    if (!values.healthy) {
      console.log(`Preparing takes about ${Number(values.wait) + 60} seconds.`);
      await troubles.causeElections();
      await sleep(Number(values.wait) * 1000);
      await troubles.causeTheRest();
      await sleep(30_000);
    }
    console.log("Ready. Ctrl-C ends the cluster, and prints the causes.");
    await interrupted;
  };
  await Promise.race([run(), interrupted]).finally(() => troubles.end());
  console.log(values.healthy ? "\nNothing was wrong." : `\n${CAUSES}`);
  process.exit(0);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await main();
