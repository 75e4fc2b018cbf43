// Three real members whose processes and connections a test can break. Members count from 0.
import { once } from "node:events";
import { readdir, readFile, readlink } from "node:fs/promises";
import net from "node:net";
import { connect } from "coracle";
import { makeLink } from "../links.mjs";
import { eventually, folder, freePort, kill, ROOT, startMember } from "./processes.js";

const at = (port) => `http://127.0.0.1:${port}`;

/** A process's TCP connections as `LOCAL,REMOTE` ports. Reading them can take long, and must not
 * block the relays. */
async function connectionsOf({ pid }) {
  const read = (fd) => readlink(`/proc/${pid}/fd/${fd}`).catch(() => "closed meanwhile");
  const files = await Promise.all((await readdir(`/proc/${pid}/fd`).catch(() => [])).map(read));
  const table = await readFile("/proc/net/tcp", "utf8");
  return [...table.matchAll(/: \w+:(\w+) \w+:(\w+)(?: +\S+){6} +(\d+)/g)]
    .filter((row) => files.includes(`socket:[${row[3]}]`))
    .map((row) => row.slice(1, 3).map((port) => Number.parseInt(port, 16)).join());
}

/** The IDs of the members and the index of the leader, once all of them serve reads. */
async function leaderAmong(clients) {
  await Promise.all(clients.map((client) => client.get("any")));
  const all = await Promise.all(clients.map((client) => client.call("/v3/maintenance/status")));
  const ids = all.map(({ header }) => header.member_id);
  return { ids, leader: ids.indexOf(all[0].leader) };
}

/** Waits until all members work and the one with the index `wanted` leads. */
export async function elect(urls, wanted) {
  const clients = urls.map((url) => connect(url, ROOT));
  const isElected = async () => {
    const { ids, leader } = await leaderAmong(clients);
    if (wanted === undefined || leader === wanted) return true;
    await clients[leader].call("/v3/maintenance/transfer-leadership", { targetID: ids[wanted] });
    return false;
  };
  let cause;
  const remember = (error) => {
    cause = error;
  };
  await eventually(() => isElected().catch(remember)).catch(() => {
    throw new Error(`${urls} elected no leader`, { cause });
  });
}

export class Cluster {
  #members = [];
  #pairs = new Set();
  #isolated;

  static async start(kind) {
    const cluster = Object.assign(new Cluster(), { kind });
    for (const index of [0, 1, 2]) {
      const member = { name: `m${index}`, url: at(await freePort()), peer: await freePort() };
      member.link = await makeLink(new URL(member.url));
      member.relay = net.createServer((near) => cluster.#pass(near, member));
      await once(member.relay.listen(0, "127.0.0.1"), "listening");
      cluster.#members.push(member);
    }
    cluster.urls = cluster.#members.map(({ link }) => link.report.url);
    await cluster.heal();
    return cluster;
  }

  /** Relays a connection between members. One that is cut stays open, and passes nothing. */
  async #pass(near, to) {
    const far = net.connect(to.peer, "127.0.0.1");
    const pair = { to, ports: `${near.remotePort},${near.localPort}`, isCut: to === this.#isolated };
    pair.drop = () => {
      this.#pairs.delete(pair);
      near.destroy();
      far.destroy();
    };
    this.#pairs.add(pair);
    for (const socket of [near, far]) {
      socket.setNoDelay().on("error", pair.drop).on("close", pair.drop);
    }
    if (this.#isolated && !pair.isCut) await this.#cut(this.#isolated);
    near.on("data", (data) => pair.isCut || far.write(data));
    far.on("data", (data) => pair.isCut || near.write(data));
  }

  async #cut(member) {
    const own = await connectionsOf(member.child);
    if (member !== this.#isolated) return;
    for (const pair of this.#pairs) pair.isCut ||= pair.to === member || own.includes(pair.ports);
  }

  #launch({ name, url, peer, relay }) {
    const all = this.#members.map((each) => `${each.name}=${at(each.relay.address().port)}`);
    return startMember(this.kind, {
      name,
      "data-dir": `${folder}/${peer}`,
      "listen-client-urls": url,
      "advertise-client-urls": url,
      "listen-peer-urls": at(peer),
      "initial-advertise-peer-urls": at(relay.address().port),
      "initial-cluster": all.join(),
    });
  }

  async crash(index = 0) {
    await kill(this.#members[index].child);
    this.#members[index].child = undefined;
  }

  freeze(index = 0) {
    this.#members[index].child.kill("SIGSTOP");
  }

  isolate(index = 0) {
    this.#isolated = this.#members[index];
    return this.#cut(this.#isolated);
  }

  cutOff(index = 0) {
    this.#members[index].link.set("silent");
    this.#members[index].isSilent = true;
  }

  /** Silences the open connections of clients, as a firewall does that has forgotten them. */
  forget(index = 0) {
    this.#members[index].link.set("dead");
    this.#members[index].isSilent = true;
  }

  elect(index) {
    return elect(this.#members.map(({ url }) => url), index);
  }

  async heal() {
    this.#isolated = undefined;
    for (const pair of this.#pairs) if (pair.isCut) pair.drop();
    for (const member of this.#members) {
      member.child ??= this.#launch(member);
      member.child.kill("SIGCONT");
      if (member.isSilent) member.link.set("open");
      member.isSilent = false;
    }
    await this.elect();
  }

  async stop() {
    this.#isolated = undefined;
    for (const { child, link, relay } of this.#members) {
      link.close();
      relay.close();
      if (child) await kill(child);
    }
  }
}
