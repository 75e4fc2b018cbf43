// The stores on which the table of faults runs, behind one interface:
//
// | property | meaning |
// |---|---|
// | connect(options) | a client that begins at the member which the faults hit |
// | faults | by name, functions that begin a fault |
// | heal(leads) | ends the faults; `leads` says whether that member should be the leader |
// | now(), sleep(ms), until(promise) | the store's time |
// | isVirtual | whether that time is simulated, so that a test may assert durations |
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "coracle";
import { TestStore } from "coracle/testing";
import { makeLink } from "../links.mjs";
import { Cluster, elect } from "./cluster.js";
import { ROOT, unlessHanging } from "./processes.js";
import { withBreakable } from "./workerd.js";

const real = (urls) => ({
  connect: (options) => connect(urls, options),
  connectToFirst: (options) => connect(urls[0], options),
  now: Date.now,
  sleep,
  until: unlessHanging,
  // This ends the user's tokens, without a wait for their TTL.
  expireTokens: (root) =>
    root.call("/v3/auth/user/changepw", { name: "root", password: ROOT.password }),
});

const virtual = (store) => ({
  isVirtual: true,
  connect: (options) => store.connect(options),
  now: () => store.now(),
  sleep: (ms) => store.advance(ms),
  until: (promise) => store.until(promise),
  expireTokens: () => store.expireTokens(),
});

const ofMember = (store, member) => ({
  killed: () => store.crash(member),
  paused: () => store.freeze(member),
  "cut off": () => store.isolate(member),
  silent: () => store.cutOff(member),
});

async function native(kind, work) {
  const cluster = await Cluster.start(kind);
  const faults = { ...ofMember(cluster, 0), "new leader": () => cluster.elect(2) };
  const heal = (leads) => cluster.heal().then(() => cluster.elect(leads ? 0 : 1));
  await work({ ...real(cluster.urls), faults, heal }).finally(() => cluster.stop());
}

/** With `isBalanced`, clients have one URL, at which a random member answers. */
const edge = (members, work, isBalanced) =>
  withBreakable(members, async (url) => {
    const act = async (action) => {
      const answer = await (await fetch(`${url}/test/${action}/1`)).text();
      if (answer !== "ok") throw new Error(`${action}: ${answer}`);
    };
    const direct = [1, 2, 3].slice(0, members).map((number) => `${url}/member/${number}`);
    const link = await makeLink(new URL(direct[0]));
    const alone = { "dead connection": () => link.set("dead") };
    const several = {
      "cut off": () => act("cut"),
      silent: () => link.set("silent"),
      "new leader": () => elect(direct, 2),
    };
    const faults = { reset: () => act("break"), ...(members === 1 ? alone : several) };
    const heal = async (leads) => {
      link.set("open");
      await act("mend");
      await elect(direct, leads || members === 1 ? 0 : 1);
    };
    const world = { ...real([link.report.url, ...direct.slice(1)]), faults, heal };
    if (isBalanced) {
      world.connect = (options) => connect(url, options);
      delete faults.silent;
    }
    await work(world).finally(link.close);
  });

/** Each function starts a store, and calls its argument with it. */
export const WORLDS = {
  coracle: (work) => native("coracle", work),
  etcd: (work) => native("etcd", work),
  "edge-1": (work) => edge(1, work),
  "edge-3": (work) => edge(3, work),
  "edge-3-one-url": (work) => edge(3, work, true),
  async "test-store"(work) {
    const store = await TestStore.cluster();
    const more = { "new leader": () => store.moveLeader(ROOT), reset: () => store.restart(1) };
    const heal = async (leads) => {
      store.heal();
      await store.advance(10_000);
      if (((await store.leader(ROOT)) === 1) !== leads) await store.moveLeader(ROOT);
    };
    await work({ ...virtual(store), faults: { ...ofMember(store, 1), ...more }, heal });
  },
  async "test-store-1"(work) {
    const store = new TestStore();
    const briefly = (fault) => async () => {
      store[fault]();
      await store.advance(3000);
      store.heal();
    };
    const faults = {
      reset: () => store.restart(1),
      restarted: briefly("crash"),
      resumed: briefly("freeze"),
      "dead connection": briefly("cutOff"),
    };
    await work({ ...virtual(store), faults, heal: () => store.heal() });
  },
};
