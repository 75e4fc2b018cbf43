// Runs the right solutions of the page's exercises, unchanged, against etcd.
import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { connect } from "coracle";
import { eventually, startSingle, unlessHanging } from "./processes.js";

const NAMES = ["ada", "bob", "cem"];
const { url } = await startSingle("etcd", "http", {});
const together = (call) => Promise.all(NAMES.map(call));
const values = async (etcd, prefix) => (await etcd.list(prefix)).entries.map(({ value }) => value);

/** For each exercise, a use of its function. `client` makes a further client. */
const USES = {
  async counter({ increment }, etcd, client) {
    await etcd.put("/counter", "0");
    await together((id) => increment(client(), id));
    assert.deepEqual(await values(etcd, "/counter"), ["3"]);
  },

  async "lost-answers"(solution, etcd, client) {
    await USES.counter(solution, etcd, client);
    await solution.increment(client(), NAMES[0]);
    assert.deepEqual(await values(etcd, "/counter"), ["3"]);
  },

  async transfer({ transfer }, etcd, client) {
    const accounts = ["/accounts/a", "/accounts/b"];
    for (const key of accounts) await etcd.put(key, "100");
    const results = await together(() => transfer(client(), ...accounts, 40));
    assert.deepEqual(results.sort(), [false, true, true]);
    assert.deepEqual(await values(etcd, "/accounts/"), ["20", "180"]);
  },

  async registration({ register }, etcd, client) {
    const service = client();
    void register(service, "/services/ada", "ada.example:80");
    const listed = () => etcd.get("/services/ada");
    await etcd.revoke((await eventually(listed)).lease);
    assert.equal((await eventually(listed)).value, "ada.example:80");
    await service.close();
    await eventually(async () => !(await listed()));
  },

  async lock({ withLock }, _, client) {
    let order = "";
    const work = async () => {
      order += "(";
      await sleep(50);
      order += ")";
    };
    await together(() => withLock(client(), work));
    assert.equal(order, "()()()");
  },

  async fencing({ append }, _, client) {
    let text = "";
    let highest = 0;
    async function write(written, token) {
      await sleep(10);
      if (!(token >= highest)) throw new Error("the token is stale");
      highest = token;
      text = written ?? text;
      return text;
    }
    const disk = { write, read: (token) => write(undefined, token) };
    await together((name) => append(client(), disk, `${name} `));
    assert.deepEqual(text.trim().split(" ").sort(), NAMES);
  },

  async cache({ follow }, etcd, client) {
    const cache = new Map();
    await etcd.put("/config/a", "1");
    void follow(client(), cache);
    await eventually(() => cache.has("/config/a"));
    await etcd.delete("/config/a");
    await etcd.put("/config/b", "2");
    await eventually(() => isDeepStrictEqual([...cache], [["/config/b", "2"]]));
  },

  async queue({ drain }, etcd, client) {
    for (const job of ["mail", "scan"]) await etcd.put(`/jobs/${job}`, job);
    await together(() => drain(client(), (job) => sleep(50, `${job} done`)));
    assert.deepEqual(await values(etcd, "/jobs/"), []);
    const { entries } = await etcd.list("/results/");
    assert.deepEqual(entries.map((it) => `${it.value} ${it.version}`), ["mail done 1", "scan done 1"]);
  },
};

await eventually(() => connect(url).put("ready", "").catch(() => false));
assert.deepEqual(await readdir("solutions"), Object.keys(USES).sort());
for (const [step, use] of Object.entries(USES)) {
  for (const name of (await readdir(`solutions/${step}`)).filter((it) => it.startsWith("right"))) {
    const client = () => connect(url).namespace(`${step}/${name}`);
    await unlessHanging(use(await import(`../solutions/${step}/${name}`), client(), client));
    console.log(`${step}/${name} works with etcd`);
  }
}
// The functions of services never return.
process.exit(0);
