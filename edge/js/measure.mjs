// Measures a store at the edge over HTTP, for `cargo xtask edge --measure`.
//
//   node measure.mjs URL SECRET    puts, gets and memory; with three members (`mortal.js`), also
//                                  the time until there is a new leader
//   node measure.mjs URL           for `raw.js`: only writes of 4 KiB

import { Agent, request } from "node:http";

const [url, secret] = process.argv.slice(2);
const SECONDS = 5;
const agent = new Agent({ keepAlive: true, maxSockets: 64 });

/**
 * Posts `body` to `path`; the answer must be one of success.
 * @param {string} path @param {string} body @returns {Promise<string>}
 */
const post = (path, body) =>
  new Promise((resolve, reject) => {
    const headers = { authorization: secret ?? "", "content-type": "application/json" };
    const call = request(new URL(path, url), { agent, method: "POST", headers }, (answer) => {
      /** @type {Buffer[]} */
      const pieces = [];
      answer.on("data", (piece) => pieces.push(piece));
      answer.on("end", () => {
        const text = Buffer.concat(pieces).toString();
        if (answer.statusCode === 200) resolve(text);
        else reject(new Error(`${path}: ${answer.statusCode} ${text}`));
      });
    });
    call.on("error", reject);
    call.end(body);
  });

/** @param {string} text */
const base64 = (text) => Buffer.from(text).toString("base64");
/** @param {number} number */
const key = (number) => base64(`key-${String(number).padStart(8, "0")}`);

/**
 * Lets `clients` make calls for `seconds`; tells how long they took.
 * @param {number} clients @param {number} seconds @param {string} path @param {() => string} body
 */
const load = async (clients, seconds, path, body) => {
  /** @type {number[]} */
  const took = [];
  const end = performance.now() + seconds * 1000;
  const client = async () => {
    while (performance.now() < end) {
      const start = performance.now();
      await post(path, body());
      took.push(performance.now() - start);
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  took.sort((one, other) => one - other);
  /** @param {number} share */
  const at = (share) => took[Math.floor(took.length * share)].toFixed(1).padStart(6);
  const rate = Math.round(took.length / seconds);
  return `p50 ${at(0.5)} ms  p99 ${at(0.99)} ms  ${String(rate).padStart(5)}/s`;
};

/** @param {string} name */
const metric = async (name) => {
  const answer = await fetch(new URL("/metrics", url), { headers: { authorization: secret } });
  return Number((await answer.text()).match(new RegExp(`^${name} (.*)$`, "m"))?.[1]);
};

const value = base64("x".repeat(100));
let next = 0;
const put = () => JSON.stringify({ key: key(next++ % 1000), value });
const get = () => JSON.stringify({ key: key(next++ % 1000) });

const raw = async () => {
  for (const clients of [1, 16]) {
    const took = await load(clients, SECONDS, "/", () => "{}");
    console.log(`4 KiB alone, ${clients} clients: ${took}`);
  }
};

const PAUSE_MILLIS = 10;
const LOST_LEADERS = 10;

/** Ends the leader's object again and again; tells how long there was no answer to a put. */
const failover = async () => {
  const gaps = [];
  for (let lost = 0; lost < LOST_LEADERS; lost++) {
    const { leader } = JSON.parse(await post("/v3/maintenance/status", "{}"));
    const { members } = JSON.parse(await post("/v3/cluster/member/list", "{}"));
    const { name } = members.find((/** @type {{ ID: string }} */ { ID }) => ID === leader);
    await fetch(new URL(`/end/${name.split("-")[1]}`, url));
    const start = performance.now();
    while (!(await post("/v3/kv/put", put()).catch(() => ""))) {
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MILLIS));
    }
    gaps.push((performance.now() - start) / 1000);
  }
  gaps.sort((one, other) => one - other);
  const [median, longest] = [gaps[LOST_LEADERS / 2], gaps[LOST_LEADERS - 1]];
  console.log(`without a leader: ${median.toFixed(1)} s, at most ${longest.toFixed(1)} s`);
};

const store = async () => {
  await load(1, 1, "/v3/kv/put", put);
  for (const clients of [1, 16]) {
    console.log(`put, ${clients} clients: ${await load(clients, SECONDS, "/v3/kv/put", put)}`);
    console.log(`get, ${clients} clients: ${await load(clients, SECONDS, "/v3/kv/range", get)}`);
  }
  const { members } = JSON.parse(await post("/v3/cluster/member/list", "{}"));
  if (members.length > 1) await failover();
  // A transaction may contain up to 128 puts.
  let keys = 0;
  for (const goal of [10_000, 50_000]) {
    while (keys < goal) {
      const success = Array.from({ length: 125 }, () => ({
        request_put: { key: key(keys++), value },
      }));
      await post("/v3/kv/txn", JSON.stringify({ success }));
    }
    const memory = (await metric("process_resident_memory_bytes")) / 2 ** 20;
    console.log(`${goal} keys: ${memory.toFixed(0)} MiB of memory`);
  }
};

await (secret === undefined ? raw() : store());
agent.destroy();
