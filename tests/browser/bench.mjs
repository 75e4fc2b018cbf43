// Measures the laboratory for `cargo xtask bench --www`. CORACLE_SITES lists the name and the folder
// of each built site as JSON, and CORACLE_REPORT is the file for the results.
import { readFile, readdir, writeFile } from "node:fs/promises";
import { cpus } from "node:os";
import { serveSite } from "./bench-site.mjs";
import { firstVisit, stopChanges, throttledTab } from "./bench-waits.mjs";
import { ELECTION_MS, browser, lab, leader, newTab, ready } from "./harness.mjs";

const { CORACLE_SITES, CORACLE_REPORT } = process.env;
/// How often each first visit is measured.
const VISITS = 5;
const IN_FLIGHT = 64;
const PUTS = 5000;
const VALUE = "v".repeat(256);
const MINUTES = 60;
/// The number of measurements during the long run.
const PARTS = 4;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/// Two runs seldom agree in the third digit.
const twoDigits = new Intl.NumberFormat("en", {
  minimumSignificantDigits: 2,
  maximumSignificantDigits: 2,
  useGrouping: false,
}).format;

function quantiles(values) {
  const sorted = [...values].sort((a, b) => a - b);
  const at = (share) => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))];
  return { median: at(0.5), p95: at(0.95), count: sorted.length };
}

/// Runs `work` in a new browser with an empty cache.
async function fresh(work, serviceWorkers = "block") {
  const closing = [];
  const options = { realTime: true, serviceWorkers };
  const context = await browser({ after: (close) => closing.push(close) }, options);
  try {
    return await work(context);
  } finally {
    for (const close of closing) await close();
  }
}

/// Opens a site, and waits until its cluster has started.
async function open(context, site, path = "") {
  const page = await newTab(context);
  await page.goto(site.address + path);
  await ready(page);
  return page;
}

/// A first visit over the connection that Chromium emulates, without the service worker.
const emulatedVisit = (site, path, sight) =>
  fresh(async (context) => firstVisit(await throttledTab(context), site.address + path, sight));

/// A first visit over the server's slow line, with the service worker.
const slowVisit = (site, path, sight) =>
  fresh(async (context) => firstVisit(await newTab(context), site.slowAddress + path, sight), "allow");

/// The processes of this browser, with their command lines.
async function processesOf(context) {
  const processes = [];
  for (const pid of (await readdir("/proc")).filter((name) => /^[0-9]+$/.test(name))) {
    const read = (name) => readFile(`/proc/${pid}/${name}`, "utf8").catch(() => "");
    const [status, command] = [await read("status"), await read("cmdline")];
    const parent = Number(/^PPid:\s+(\d+)/m.exec(status)?.[1]);
    processes.push({ pid: Number(pid), parent, command });
  }
  const ours = new Set(
    processes.filter(({ command }) => command.includes(context.profile)).map(({ pid }) => pid),
  );
  for (let known = -1; known < ours.size; ) {
    known = ours.size;
    for (const { pid, parent } of processes) if (ours.has(parent)) ours.add(pid);
  }
  return processes.filter(({ pid }) => ours.has(pid));
}

/// The processor time that each thread of this browser has used, in microseconds.
async function processorTimes(context) {
  const threads = [];
  for (const { pid, command } of await processesOf(context)) {
    for (const tid of await readdir(`/proc/${pid}/task`).catch(() => [])) {
      const stat = await readFile(`/proc/${pid}/task/${tid}/stat`, "utf8").catch(() => "");
      const name = stat.slice(stat.indexOf("(") + 1, stat.lastIndexOf(")"));
      // The 14th and 15th fields, in hundredths of a second.
      const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
      const micros = (Number(fields[11]) + Number(fields[12])) * 10_000;
      const isPage = command.includes("--type=renderer") && Number(tid) === pid;
      threads.push({ tid: Number(tid), name: isPage ? "page" : name, micros: micros || 0 });
    }
  }
  return threads;
}

/// The processor time for one put: of the page's thread, the conductor's, the nodes', and all
/// others.
function costs(before, after, count) {
  const former = new Map(before.map(({ tid, micros }) => [tid, micros]));
  const spent = after.map((thread) => ({
    ...thread,
    micros: (thread.micros - (former.get(thread.tid) ?? 0)) / count,
  }));
  const sum = (threads) => twoDigits(threads.reduce((total, { micros }) => total + micros, 0));
  // The conductor's worker is started first.
  const workers = spent.filter(({ name }) => name === "DedicatedWorker");
  const [conductor, ...nodes] = workers.sort((one, other) => one.tid - other.tid);
  const pages = spent.filter(({ name }) => name === "page");
  const rest = spent.filter((thread) => ![...workers, ...pages].includes(thread));
  const each = nodes.map((node) => sum([node])).filter((micros) => Number(micros) >= 1).join(" + ");
  return `${sum(pages)}, ${sum([conductor])}, ${each}, ${sum(rest)} µs`;
}

/// Committed puts per second, with a fixed number at the same time, at full speed, without virtual
/// delays.
async function puts(site, storage) {
  return fresh(async (context) => {
    const page = await open(context, site);
    const coracle = lab(page);
    const network = { delay_us: 0, jitter_us: 0, loss_ppm: 0, duplicate_ppm: 0 };
    await coracle.start({ storage, network, disk_latency_us: 0 });
    await coracle.run(ELECTION_MS);
    await coracle.speed("full");
    const { id } = leader(await coracle.state());
    const before = await processorTimes(context);
    const measured = await page.evaluate(async ([total, inFlight, value, node]) => {
      let next = 0;
      const caller = async () => {
        while (next < total) {
          next += 1;
          const { code, stderr } = await coracle.exec(`put key${next % 1000} ${value}`, { node });
          if (code !== 0) throw new Error(stderr);
        }
      };
      const start = performance.now();
      await Promise.all(Array.from({ length: inFlight }, caller));
      return (performance.now() - start) / 1000;
    }, [PUTS, IN_FLIGHT, VALUE, id]);
    const cost = costs(before, await processorTimes(context), PUTS);
    return { rate: PUTS / measured, cost };
  });
}

/// Milliseconds between animation frames, with a cluster at the speed of real time.
async function frames(site, nodes) {
  return fresh(async (context) => {
    const page = await open(context, site);
    await lab(page).start({ nodes });
    await lab(page).play();
    await sleep(5000);
    const times = await page.evaluate(() => new Promise((resolve) => {
      const times = [];
      let last = performance.now();
      const end = last + 10_000;
      const frame = (now) => {
        times.push(now - last);
        last = now;
        if (now < end) requestAnimationFrame(frame);
        else resolve(times.slice(1));
      };
      requestAnimationFrame(frame);
    }));
    return quantiles(times);
  });
}

/// The memory of all processes of this browser in bytes. It is their proportional share (PSS),
/// which divides shared pages among the processes.
async function memory(context) {
  let sum = 0;
  for (const { pid } of await processesOf(context)) {
    const text = await readFile(`/proc/${pid}/smaps_rollup`, "utf8").catch(() => "");
    sum += Number(/^Pss:\s+(\d+)/m.exec(text)?.[1] ?? 0) * 1024;
  }
  return sum;
}

/// The memory of a browser with an empty page.
async function emptyMemory() {
  return fresh(async (context) => {
    await newTab(context);
    await sleep(3000);
    return memory(context);
  });
}

/// Runs an hour of virtual time, and measures its duration and the memory afterwards.
async function hour(site) {
  return fresh(async (context) => {
    const coracle = lab(await open(context, site));
    await sleep(10_000);
    const samples = [await memory(context)];
    const start = Date.now();
    for (let part = 0; part < PARTS; part += 1) {
      await coracle.run((MINUTES * 60_000) / PARTS);
      samples.push(await memory(context));
    }
    const { violations } = await coracle.state();
    if (violations.length) throw new Error(violations.join("; "));
    return { seconds: (Date.now() - start) / 1000, samples };
  });
}

/// A run of ten minutes with writes, crashes and elections: how long a step back and one forward
/// take until they are drawn, and how long until the run goes on from its middle.
async function lookingBack(site) {
  return fresh(async (context) => {
    const page = await open(context, site, "#laboratory");
    const coracle = lab(page);
    await coracle.start({ storage: "memory" });
    for (let minute = 0; minute < 10; minute += 1) {
      await coracle.run(25_000);
      await coracle.exec(`put /minute ${minute}`);
      const crash = 1 + (minute % 3);
      await coracle.act({ crash });
      await coracle.run(10_000);
      await coracle.act({ restart: crash });
      await coracle.run(60_000 * (minute + 1) - (await coracle.state()).time_ms);
    }
    const steps = (name) => page.evaluate(async (name) => {
      const drawn = () => new Promise((then) => requestAnimationFrame(() => setTimeout(then)));
      const times = [];
      for (let step = 0; step < 30; step += 1) {
        const start = performance.now();
        document.querySelector(`[data-testid=${name}]`).click();
        await drawn();
        times.push(performance.now() - start);
      }
      return times;
    }, name);
    const [back, forward] = [await steps("step-back"), await steps("step-event")];

    await page.getByTestId("timeline-range").fill("300000");
    // The timeline selects the last recorded moment. A faster machine has recorded fewer.
    const label = await page.getByTestId("timeline-range").getAttribute("aria-valuetext");
    const shown = Number.parseFloat(label) * 1000;
    if (!(Math.abs(shown - 300_000) <= 10_000)) throw new Error(`it shows ${label}`);
    await page.getByTestId("past").click();
    const start = Date.now();
    await page.getByTestId("continue-here").click();
    await page.getByTestId("replaying").waitFor();
    await page.getByTestId("replaying").waitFor({ state: "detached" });
    const { time_ms: time } = await coracle.state();
    if (Math.abs(time - shown) > 100) throw new Error(`it goes on from ${time} ms`);
    const seconds = (Date.now() - start) / 1000;
    return { back: quantiles(back), forward: quantiles(forward), seconds };
  });
}

const ms = ({ median, p95 }) => `${twoDigits(median)} / ${twoDigits(p95)} ms`;
const megabytes = (bytes) => `${twoDigits(bytes / 1e6)} MB`;

const sites = await Promise.all(JSON.parse(CORACLE_SITES).map(serveSite));
const table = [];

function addLine(cells) {
  table.push(`| ${cells.join(" | ")} |`);
  process.stdout.write(`${table.at(-1)}\n`);
}

/// Adds a row with a result for each site. A release without the measured feature has none.
const row = (what, results, format) =>
  addLine([what, ...results.map((result) => (result ? format(result) : "–"))]);

/// Measures one site after the other.
async function each(measure) {
  const results = [];
  for (const site of sites) results.push(await measure(site));
  return results;
}

/// Adds the row of a first visit. The sites take turns, because the machine's speed varies.
async function visitRow(what, visit) {
  const rounds = [];
  while (rounds.length < VISITS) rounds.push(await each(visit));
  const times = rounds[0].map((first, site) => first && rounds.map((round) => round[site].millis));
  row(`${what}, median / worst of ${VISITS}`, times, (millis) => ms(quantiles(millis)));
  return rounds[0];
}

addLine(["what", ...sites.map(({ name }) => name)]);
addLine(["---", ...sites.map(() => "--:")]);

const hasStory = (site) => site.files.has("raft.html");
await visitRow("first picture of the story, slow line", (site) =>
  hasStory(site) && slowVisit(site, "raft.html", "story"));
await visitRow("first live leader, slow line", (site) => slowVisit(site, "", "leader"));
const visits = await visitRow("first live leader, emulated line", (site) =>
  emulatedVisit(site, "", "leader"));
await visitRow("first step of a lesson, emulated line", (site) =>
  emulatedVisit(site, "#lesson=keys&step=first-key", "step"));
row("download until the first leader", visits, ({ bytes }) => megabytes(bytes));
row("the program, compressed / uncompressed", sites.map(({ files }) => files.get("coracle.wasm")),
  ({ body, raw }) => `${megabytes(body.length)} / ${megabytes(raw)}`);
row("download with the offline copy", sites, ({ files }) =>
  megabytes([...files.values()].reduce((sum, { body }) => sum + body.length, 0)));

const changes = await each((site) =>
  hasStory(site) && fresh(async (context) => stopChanges(await newTab(context), site.address)));
row("slowest change to another stop of the story, Back / jump", changes, ({ back, jumps }) =>
  `${twoDigits(Math.max(...back))} / ${twoDigits(Math.max(...jumps))} ms`);

for (const [storage, place] of [["browser", "OPFS"], ["memory", "memory"]]) {
  const results = await each((site) => puts(site, storage));
  const what = `committed puts of ${VALUE.length} B, ${IN_FLIGHT} in flight, disks in ${place}`;
  row(what, results, ({ rate }) => `${twoDigits(rate)} /s`);
  row("CPU time per put: page, conductor, nodes, drawing and files", results, ({ cost }) => cost);
}
for (const nodes of [5, 9]) {
  const times = await each((site) => frames(site, nodes));
  row(`time between frames, ${nodes} nodes at 1×, median / p95`, times, ms);
}

const pasts = await each(lookingBack);
row("a step back in a run of 10 minutes, median / p95", pasts, ({ back }) => ms(back));
row("a step forward there", pasts, ({ forward }) => ms(forward));
row("going on from minute 5 of it", pasts, ({ seconds }) => `${twoDigits(seconds)} s`);

const empty = await emptyMemory();
const mib = (samples) => `${samples.map((bytes) => twoDigits((bytes - empty) / 2 ** 20)).join(", ")} MiB`;
const hours = await each(hour);
row("memory with 3 nodes, after 10 s", hours, ({ samples }) => mib(samples.slice(0, 1)));
row(`${MINUTES} virtual minutes of 3 nodes`, hours, ({ seconds }) => `${twoDigits(seconds)} s`);
row("memory at each quarter of them", hours, ({ samples }) => mib(samples.slice(1)));

const report = [
  `- Machine: ${cpus().length} cores of ${cpus()[0].model.trim()}; headless Chromium, ` +
    "software rendering; browser and measuring script share it.",
  "",
  ...table,
].join("\n");
const [head, rest] = (await readFile(CORACLE_REPORT, "utf8")).split("<!-- begin -->");
const [, tail] = rest.split("<!-- end -->");
await writeFile(CORACLE_REPORT, `${head}<!-- begin -->\n${report}\n<!-- end -->${tail}`);
process.exit(0);
