// Interprets a run for the space-time diagram: the states of each lane, rounds of messages, phases,
// and milestones. It knows nothing of pixels.

/**
 * @typedef {{ from: number, to: number, state: string, term: string, cut: string }} Stretch
 * @typedef {{ kind: string, name: string, node: number, term: string, from: number, arrives: number, to: number,
 *   detail: string, requests: RunMessage[], replies: RunMessage[], write?: RunOperation }} Round
 * @typedef {{ name: string, from: number, to: number }} Phase
 * @typedef {{ node: number, time: number, text: string, isCommit?: boolean }} Milestone
 */

const FIRST_CLIENT = 11;
/** @type {Record<string, string>} */
const PHASES = {
  pre_vote: "Leader election", vote: "Leader election", append: "Log replication", snapshot: "Log replication",
  read_index: "Read",
};

/** @type {(millis: number) => string} */
export const seconds = (millis) => `${(millis / 1000).toFixed(3)} s`;

/** @type {(text: string, letters: number) => string} */
export const clip = (text, letters) =>
  [...text].length > letters ? `${[...text].slice(0, letters - 1).join("")}…` : text;

/** @type {(id: number) => boolean} */
export const isClient = (id) => id === 0 || id >= FIRST_CLIENT;

/** @type {(run: Run, id: number) => string} */
export const nameOf = (run, id) =>
  run.clients.find((it) => it.id === id)?.name ??
  (id === 0 ? "Client" : `${isClient(id) ? "client" : "node"} ${id}`);

/** @type {(operation: RunOperation) => string} */
export function outcome({ result, revision, writes }) {
  const failed = writes ? "outcome unknown" : "no result";
  return revision === "0" ? (result ? failed : "…") : clip(result, 24);
}

/** @type {(operation: RunOperation) => string} */
export const describe = (operation) => `${clip(operation.label, 36)} → ${outcome(operation)}`;

/**
 * The operations that contradict each other. The last one is wrong, and the others are evidence.
 * @type {(run: Run) => number[]}
 */
export function culprits({ verdict }) {
  const { earlier, link, later } = verdict.missed ?? verdict.reused ?? verdict.unwritten ?? {};
  return [earlier, link, later].filter(Number.isInteger);
}

/** @type {(message: RunMessage, name: string) => string | undefined} */
const field = (message, name) => message.fields.find(([it]) => it === name)?.[1];

/** @type {(reply: RunMessage) => boolean} */
export const isRejection = (reply) => (field(reply, "voteGranted") ?? field(reply, "success")) === "false";

/** A node reacts to a message within microseconds. @type {(one: number, other: number) => boolean} */
export const coincide = (one, other) => Math.abs(one - other) < 0.01;

/**
 * Omits a lost message if the previous one on its link was the same. Retries to a node that is down
 * would otherwise push everything else out of view.
 * @type {(messages: RunMessage[]) => RunMessage[]}
 */
export function withoutRetries(messages) {
  const latest = new Map();
  return messages.filter(({ from, to, kind, lost, fields }) => {
    const [link, content] = [`${from} ${to} ${kind}`, `${lost} ${fields}`];
    const isRetry = lost && latest.get(link) === content;
    latest.set(link, content);
    return !isRetry;
  });
}

/**
 * Says which nodes `id` cannot reach, or be reached by. A cut link counts for the end that has more
 * of them, so that the majority looks healthy.
 * @type {(links: [number, number][], id: number) => string}
 */
function cutOf(links, id) {
  /** @type {(node: number) => number[]} */
  const cutFrom = (node) =>
    [...new Set(links.filter((ends) => ends.includes(node)).flat())].filter((it) => it !== node);
  const others = cutFrom(id).sort((one, other) => one - other);
  return others.some((other) => cutFrom(other).length <= others.length) ? others.join(", ") : "";
}

/**
 * Divides a lane wherever its state or its cut links change. Of consecutive `folded` states, only the
 * first and the last remain.
 * @type {(run: Run, id: number, folded: Set<Run["states"][number]>) => Stretch[]}
 */
export function stretchesOf(run, id, folded) {
  const states = run.states.filter((it) => it.id === id)
    .filter((it, at, all) => ![all[at - 1], it, all[at + 1]].every((one) => folded.has(one)));
  const changes = [
    ...states.map(({ time_ms, state, term }) => ({ from: time_ms, state, term })),
    ...run.cuts.map(({ time_ms, links }) => ({ from: time_ms, cut: cutOf(links, id) })),
  ];
  /** @type {Stretch[]} */
  const stretches = [{ from: -Infinity, to: Infinity, state: "removed", term: "0", cut: "" }];
  for (const change of changes.sort((one, other) => one.from - other.from)) {
    const latest = stretches.at(-1);
    if ("cut" in change && change.cut === latest.cut) continue;
    stretches.push({ ...latest, ...change });
    latest.to = change.from;
  }
  return stretches;
}

/**
 * The write that made a leader append an entry at this time. Messages do not name their entries, so
 * this follows the request back to its client, and gives up if several requests arrived at once.
 * @type {(run: Run, node: number, time: number) => RunOperation | undefined}
 */
function writeAt(run, node, time) {
  const [request, another] = run.messages.filter((it) => it.to === node && coincide(it.arrives_ms, time) &&
    !it.answer && !it.lost && (it.kind === "client" || it.kind === "propose"));
  if (!request || another) return undefined;
  if (request.kind === "propose") return writeAt(run, request.from, request.sent_ms);
  return run.operations.find((it) =>
    it.writes && it.client === request.from && it.node === node && coincide(it.begun_ms, request.sent_ms));
}

/** @type {(run: Run, round: Round) => Run["states"][number] | undefined} */
const victory = (run, { node, term }) =>
  run.states.find((it) => it.id === node && it.term === term && it.state === "leader");

/** Says what an AppendEntries carries. @type {(run: Run, round: Round) => Partial<Round>} */
function entriesOf(run, round) {
  const [previous, count] = ["prevLogIndex", "entries"].map((name) => Number(field(round.requests[0], name)));
  const first = Number.isNaN(previous) ? 0 : previous + 1;
  if (count > 1) return { detail: `entries ${first}–${first + count - 1}` };
  if (coincide(victory(run, round)?.time_ms, round.from)) return { detail: "no-op" };
  const write = writeAt(run, round.node, round.from);
  return { write, detail: write ? clip(write.label.replace(/^put (\S+) (\S*)$/, "$1=$2"), 16) : `entry ${first}` };
}

/**
 * Groups the requests that a node sends at once, with their replies. Only rounds with one of the
 * `shown` messages count.
 * @type {(run: Run, shown: Set<RunMessage>) => Round[]}
 */
export function roundsOf(run, shown) {
  /** @type {Map<string, Round>} */
  const rounds = new Map();
  for (const [at, request] of run.messages.entries()) {
    const { kind, name, from: node, sent_ms: from, arrives_ms: arrives } = request;
    if (request.answer || kind === "client") continue;
    const [key, term] = [`${node} ${kind} ${from.toFixed(2)} ${request.fields}`, field(request, "term")];
    const detail = { pre_vote: `for term ${term}`, vote: `term ${term}` }[kind] ?? "";
    const round = rounds.get(key) ??
      { kind, name, node, term, from, arrives, to: 0, detail, requests: [], replies: [] };
    // A reply directly follows its request.
    const reply = run.messages[at + 1];
    if (reply?.answer && reply.kind !== "client") round.replies.push(reply);
    round.requests.push(request);
    round.arrives = Math.max(round.arrives, arrives);
    round.to = Math.max(round.arrives, ...round.replies.map((it) => it.arrives_ms));
    rounds.set(key, round);
  }
  return [...rounds.values()]
    .filter((it) => it.requests.some((request) => shown.has(request)))
    .map((it) => (it.kind === "append" ? { ...it, ...entriesOf(run, it) } : it));
}

/**
 * The rounds that achieve nothing, and repeat an earlier round of the same node since the last
 * fault or change of leader. A minority repeats its campaigns for as long as a partition lasts.
 * @type {(run: Run, rounds: Round[]) => Round[]}
 */
export function repeatsOf(run, rounds) {
  const elected = run.states.filter((it) => it.state === "leader");
  const changes = [...run.faults, ...elected].map((it) => it.time_ms);
  const latest = new Map(rounds.map((it) => [`${it.node} ${it.kind} ${it.term}`, it]));
  const seen = new Set();
  return rounds.filter((round) => {
    const { node, kind, term, from, requests, replies } = round;
    const period = changes.filter((time) => time <= from).length;
    /** @type {(content: string) => boolean} */
    const recurs = (content) => {
      const key = `${period} ${node} ${kind} ${content}`;
      return seen.has(key) || !seen.add(key);
    };
    if (kind === "vote" || kind === "pre_vote") {
      const campaigns = latest.get(`${node} ${kind} ${term}`) === round && latest.has(`${node} vote ${term}`);
      return !(campaigns && victory(run, round)) && recurs(String(campaigns));
    }
    // A leader's retries to an unreachable follower differ only in the entries that they carry.
    const retries = requests.filter((it) => it.lost && recurs(`lost ${it.to}`));
    if (kind === "propose" || round.write || replies.some((it) => !it.lost && !isRejection(it))) return false;
    const isWriting = run.operations.some((it) => it.writes && it.begun_ms <= from && from <= it.ended_ms);
    if (kind === "append" && retries.length === requests.length && !isWriting) return true;
    return recurs(`${requests[0].fields} ${requests.map((it) => it.to)}`);
  });
}

/**
 * The candidates and voters of the terms that have no leader, and no campaign among the `shown` rounds.
 * @type {(run: Run, shown: Round[]) => Set<Run["states"][number]>}
 */
export function futileStates(run, shown) {
  const futile = new Set(run.states.filter((it) => it.state === "candidate").map((it) => it.term));
  for (const it of run.states) if (it.state === "leader") futile.delete(it.term);
  for (const it of shown) if (it.kind === "vote") futile.delete(it.term);
  return new Set(run.states.filter((it) => futile.has(it.term) && /^(candidate|follower)$/.test(it.state)));
}

/** Says what rounds of one kind carry, if they share a caption. @type {(run: Run, rounds: Round[]) => string} */
export function summary(run, rounds) {
  const [{ kind, term, detail }] = rounds;
  if (rounds.some((it) => it.detail !== detail)) return `${rounds.length} rounds`;
  const isRejected = rounds.every(({ replies }) => replies.length > 0 && replies.every(isRejection));
  if (!isRejected) return detail;
  const isSplit = kind === "vote" && rounds.length > 1 && !rounds.some((it) => victory(run, it));
  return isSplit ? `term ${term}, split vote` : [detail, "rejected"].filter(Boolean).join(", ");
}

/** Joins consecutive rounds with the same purpose. Phases never overlap. @type {(rounds: Round[]) => Phase[]} */
export function phasesOf(rounds) {
  /** @type {Phase[]} */
  const phases = [];
  for (const { kind, from, to, write } of rounds.filter((it) => it.kind in PHASES)) {
    const [name, latest, end] = [PHASES[kind], phases.at(-1), Math.max(to, write?.ended_ms ?? 0)];
    if (latest) latest.to = latest.name === name ? Math.max(latest.to, end) : Math.min(latest.to, from);
    if (latest?.name !== name) phases.push({ name, from: Math.max(write?.begun_ms ?? from, latest?.to ?? 0), to: end });
  }
  return phases;
}

/** The voters at a time; a node that is down keeps its last role. @type {(run: Run, time: number) => number[]} */
function votersAt(run, time) {
  const roles = run.states.filter((it) => it.time_ms <= time && !/down|stopped|paused|starting/.test(it.state));
  const latest = new Map(roles.map((it) => [it.id, it.state]));
  return [...latest.keys()].filter((id) => /^(leader|follower|candidate)$/.test(latest.get(id)));
}

/** What starts a round, and what its replies decide. @type {(run: Run, round: Round) => Milestone[]} */
export function milestonesOf(run, round) {
  const { kind, node, from, requests, replies } = round;
  if (kind === "pre_vote") return [{ node, time: from, text: `node ${node} times out` }];
  const accepted = replies.filter((it) => !it.lost && !isRejection(it)).sort((a, b) => a.arrives_ms - b.arrives_ms);
  if (kind === "vote") {
    const [own, time] = [{ node, time: from, text: "votes for itself" }, victory(run, round)?.time_ms];
    const votes = 1 + accepted.filter((it) => it.arrives_ms <= time).length;
    return votes > 1 ? [{ node, time, text: `${votes} of ${requests.length + 1} votes` }, own] : [own];
  }
  if (!round.write || round.write.revision === "0") return [];
  // The run does not record commits. The leader's response to the write proves one.
  const voters = votersAt(run, from);
  const followers = voters.length >> 1;
  const time = accepted.filter((it) => voters.includes(it.from))[followers - 1]?.arrives_ms;
  const responds = run.messages.some((it) => it.from === node && it.answer && coincide(it.sent_ms, time));
  return responds ? [{ node, time, text: `${followers + 1} of ${voters.length} stored`, isCommit: true }] : [];
}
