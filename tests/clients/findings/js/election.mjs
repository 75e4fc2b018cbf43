// A leader election with the npm package etcd3, and with Coracle's client as the corrected version.
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../clients/js/index.js";
import { isWrong, urls } from "./arguments.mjs";

const TTL = 5;
const name = `host-${process.env.CORACLE_COPY}`;

/** @param {() => boolean} isLeader */
function work(isLeader) {
  setInterval(() => isLeader() && console.log("coracle: holds scheduler"), 250);
}

function campaignWithEtcd3() {
  const { Etcd3 } = createRequire(`${process.env.CORACLE_NODE_MODULES}/`)("etcd3");
  const election = new Etcd3({ hosts: urls }).election("scheduler", TTL);
  let isLeader = false;
  const campaign = () => {
    const attempt = election.campaign(name);
    attempt.on("elected", () => {
      isLeader = true;
    });
    attempt.on("error", () => {
      isLeader = false;
      setTimeout(campaign, 500);
    });
  };
  campaign();
  work(() => isLeader);
}

async function campaignWithCoracle() {
  const store = connect(urls);
  /** @type {AbortSignal | undefined} */
  let lost;
  work(() => lost?.aborted === false);
  for (; ; await sleep(500)) {
    const leadership = await store.elect("scheduler", name, { ttl: TTL }).catch(() => undefined);
    lost = leadership?.signal;
    while (lost?.aborted === false) await sleep(100);
    await leadership?.resign();
  }
}

await (isWrong ? campaignWithEtcd3() : campaignWithCoracle());
