// Runs the recipes of docs/clients.md against one member, with the three languages competing.
//
//     cargo xtask test processes --long --only recipes
//
// By hand, it needs Go, Debian's golang-etcd-server-dev, and the variables CORACLE_BIN,
// CORACLE_RECIPES_PYTHON and CORACLE_NODE_MODULES (xtask/src/check.rs).
//
// The programs recipes/main.* call one recipe each. Its callback prints a line and waits for one:
//
// | command | prints | does with the reply |
// |---|---|---|
// | watch PREFIX | the values, as JSON | continues |
// | lock - | `locked` | returns it as the job's result |
// | lead NAME | `leading` | returns, which it also does if the lease is lost |
// | guard NAME | `leading` | writes it to `plan` if guarded; prints `written` or `rejected` |
// | register ADDRESS | nothing | |
//
// Finally they print `returned` or `failed: ERROR`.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { connect } from "../../clients/js/index.js";
import { eventually, folder, HANG_MS, freePort, kill, startMember, startSingle } from "../npm/faults/processes.js";
import { build, LANGUAGES, source } from "./recipes/build.mjs";

/** The longest TTL in the recipes, and Python's. */
const [TTL_MS, PYTHON_TTL_MS] = [30_000, 20_000];
const PROGRAMS = build("main");

const member = await startSingle("coracle", "http");
const store = connect(member.url, { timeoutMs: HANG_MS });
await store.get("any");
after(() => store.close().finally(member.stop));

function start(t, language, command, argument = "-") {
  const [program, ...words] = PROGRAMS[language];
  const env = { ...process.env, ETCD_ENDPOINTS: member.url };
  const stdio = ["pipe", "pipe", "inherit"];
  const child = spawn(program, [...words, command, argument], { env, stdio });
  t.after(() => kill(child));
  const lines = [];
  createInterface(child.stdout).on("line", (line) => lines.push(line));
  const hasEnded = () => child.stdout.readableEnded;
  async function next() {
    await eventually(() => lines.length > 0 || hasEnded());
    return lines.shift() ?? assert.fail(`${language}: ${command} has exited`);
  }
  const reply = (line = "") => child.stdin.write(`${line}\n`);
  const prints = async (line) => assert.equal(await next(), line, language);
  /** Lets a watcher continue until it reports these values. */
  async function sees(values) {
    for (;;) {
      const seen = JSON.parse(await next());
      reply();
      if (isDeepStrictEqual(seen, values)) return;
    }
  }
  return { lines, next, reply, prints, sees, kill: () => kill(child) };
}

/** The keys of a lock or an election, oldest first. */
async function queue(name) {
  const { entries } = await store.list(`${name}/`);
  return entries.sort((one, other) => one.createRevision - other.createRevision);
}

/** Starts a contender for each language, and returns them in the order of the queue. */
async function enqueue(t, name, command, languages) {
  const contenders = [];
  for (const language of languages) {
    contenders.push(start(t, language, command, language));
    await eventually(async () => (await queue(name)).length === contenders.length);
  }
  return contenders;
}

/** Only the first contender may have been admitted. */
async function admitsOnly([first, ...waiting], line) {
  await first.prints(line);
  await sleep(500);
  assert.deepEqual(waiting.flatMap(({ lines }) => lines), []);
}

describe("the recipes", { concurrency: true }, () => {
  test("configuration: no update is missed, even between the read and the watch", async (t) => {
    await store.put("config/colour", "green");
    const watchers = LANGUAGES.map((language) => start(t, language, "watch", "config/"));
    for (const { next } of watchers) assert.deepEqual(JSON.parse(await next()), { "config/colour": "green" });
    // Go and Python are still in their first callback, so they have no watch yet.
    await store.put("config/size", "7");
    for (const { reply } of watchers) reply();
    for (const { sees } of watchers) await sees({ "config/colour": "green", "config/size": "7" });
    await store.txn({ success: [{ put: "config/colour", value: "red" }, { delete: "config/size" }] });
    for (const { next } of watchers) assert.deepEqual(JSON.parse(await next()), { "config/colour": "red" });
  });

  test("locks: one holder at a time, and a former holder cannot write", async (t) => {
    const holders = await enqueue(t, "locks/report", "lock", [...LANGUAGES, ...LANGUAGES]);
    for (const [turn, holder] of holders.entries()) {
      await admitsOnly(holders.slice(turn), "locked");
      const isRevoked = turn >= LANGUAGES.length;
      if (isRevoked) await store.revoke((await queue("locks/report"))[0].lease);
      holder.reply(turn);
      await holder.prints(isRevoked ? "failed: lock lost" : "returned");
      assert.equal((await store.get("report")).value, `${Math.min(turn, LANGUAGES.length - 1)}`);
      assert.equal((await queue("locks/report")).length, holders.length - turn - 1);
    }
  });

  test("leader election: the next candidate takes over, however the leader stops", async (t) => {
    const endings = {
      async returns(leader) {
        leader.reply();
        await leader.prints("returned");
      },
      async losesItsLease(leader, { lease }) {
        await store.revoke(lease);
        await leader.prints("returned");
      },
      crashes: (leader) => leader.kill(),
    };
    const turns = Object.values(endings).flatMap((end) => LANGUAGES.map((language) => ({ language, end })));
    const candidates = await enqueue(t, "scheduler", "lead", [...turns.map((it) => it.language), "go"]);
    for (const [turn, { language, end }] of turns.entries()) {
      await admitsOnly(candidates.slice(turn), "leading");
      const leader = await store.leader("scheduler");
      assert.equal(leader.value, language);
      await end(candidates[turn], leader);
      if (end === endings.returns) assert.equal(await store.get(leader.key), undefined);
    }
    await candidates.at(-1).prints("leading");
    candidates.at(-1).reply();
    await candidates.at(-1).prints("returned");

    // The guard is true for the leader, and false once its lease is gone.
    const guarded = await enqueue(t, "scheduler", "guard", [...LANGUAGES, ...LANGUAGES]);
    for (const [turn, leader] of guarded.entries()) {
      await leader.prints("leading");
      const isRevoked = turn >= LANGUAGES.length;
      if (isRevoked) await store.revoke((await store.leader("scheduler")).lease);
      leader.reply(turn);
      await leader.prints(isRevoked ? "rejected" : "written");
      assert.equal((await store.get("plan")).value, `${Math.min(turn, LANGUAGES.length - 1)}`);
    }
  });

  test("service discovery: live instances stay, and dead ones disappear", async (t) => {
    const watchers = LANGUAGES.map((language) => start(t, language, "watch", "services/api/"));
    const allSee = (addresses) => {
      const values = Object.fromEntries(addresses.map((address) => [`services/api/${address}`, address]));
      return Promise.all(watchers.map(({ sees }) => sees(values)));
    };
    const addresses = (port) => LANGUAGES.map((language) => `${language}:${port}`);
    const register = (port) => LANGUAGES.map((language) => start(t, language, "register", `${language}:${port}`));
    const [dying, living] = [register(1), register(2)];
    await allSee([...addresses(1), ...addresses(2)]);
    await Promise.all(dying.map((instance) => instance.kill()));
    await allSee(addresses(2));
    await sleep(TTL_MS);
    const { entries } = await store.list("services/api/");
    assert.deepEqual(entries.map(({ value }) => value), addresses(2).sort());
    for (const { lease } of entries) await store.revoke(lease);
    for (const { prints } of living) await prints("returned");
    await allSee([]);
  });
});

test("fencing tokens: each holder gets the create revision of its key", async (t) => {
  const holders = await enqueue(t, "locks/report", "fence", ["go", "python", "go", "python"]);
  for (const [turn, { createRevision }] of (await queue("locks/report")).entries()) {
    await holders[turn].prints(`${createRevision}`);
    holders[turn].reply();
    await holders[turn].prints("returned");
  }
});

test("Go does not retry the revocation of a lease that is gone", async (t) => {
  await start(t, "go", "revoked").prints("1");
});

test("the JSON gateway: the watch replays the put and the swap", async (t) => {
  const script = source("sh").replace("http://127.0.0.1:2379", member.url);
  const words = ["-c", script.replace("curl -N", "exec curl -N")];
  const curl = spawn("sh", words, { stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => kill(curl));
  let output = "";
  curl.stdout.on("data", (data) => (output += data));
  await eventually(() => /"events".*"Mg=="/s.test(output));
  assert.match(output, /"kvs".*"MQ==".*"succeeded":true.*"events".*"MQ==".*"Mg=="/s);
});

test("Python's session reports the loss while a keep-alive hangs", async (t) => {
  const instance = start(t, "python", "hang");
  await instance.prints("lost");
});

test("Python's session survives a restart of the member, and Go can stop waiting", async (t) => {
  await store.put("scheduler/leader", "");
  const waiter = start(t, "go", "cancel");
  await eventually(async () => (await queue("scheduler")).length === 2);
  const instance = start(t, "python", "hold");
  await instance.prints("held");
  const { lease } = await store.get("held");
  await member.stop();
  waiter.reply();
  await waiter.prints("failed: context canceled");
  await sleep(PYTHON_TTL_MS / 10);
  const restarted = startMember("coracle", {
    "data-dir": `${folder}/${new URL(member.url).port}`,
    "listen-client-urls": member.url,
    "advertise-client-urls": member.url,
    "listen-peer-urls": `http://127.0.0.1:${await freePort()}`,
  });
  t.after(() => kill(restarted));
  await sleep(PYTHON_TTL_MS * 1.5);
  assert.equal((await store.get("held"))?.lease, lease);
  assert.deepEqual(instance.lines, []);
});
