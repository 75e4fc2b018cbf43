// Measures the laboratory for `cargo xtask bench --www`. CORACLE_SITE is the folder of the built
// site, and CORACLE_REPORT the file for the results.
import { readFile, readdir, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { cpus, loadavg, release } from "node:os";
import { extname, join } from "node:path";
import { brotliCompressSync } from "node:zlib";
import { ELECTION_MS, browser, lab, leader, newTab, open } from "./harness.mjs";

const { CORACLE_SITE, CORACLE_REPORT } = process.env;
/// The visitor's connection: 10 Mbit/s, and the milliseconds between a request and its answer.
const BYTES_PER_SECOND = 10_000_000 / 8;
const LATENCY_MS = 40;
const MEDIA_TYPES = {
  ".css": "text/css", ".html": "text/html; charset=utf-8", ".js": "text/javascript",
  ".svg": "image/svg+xml", ".wasm": "application/wasm",
};
const IN_FLIGHT = 64;
const PUTS = 5000;
const VALUE = "v".repeat(256);
const MINUTES = 60;
/// The number of measurements during the long run.
const PARTS = 4;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

function quantiles(values) {
  const sorted = [...values].sort((a, b) => a - b);
  const at = (share) => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))];
  return { median: at(0.5), p95: at(0.95), count: sorted.length };
}

/// Runs `work` in a new browser with an empty cache.
async function fresh(work) {
  const closing = [];
  const context = await browser({ after: (close) => closing.push(close) }, { realTime: true });
  try {
    return await work(context);
  } finally {
    for (const close of closing) await close();
  }
}

/// The laboratory's files, uncompressed and compressed as by a web server.
async function siteFiles() {
  const files = new Map();
  const listed = JSON.parse(await readFile(join(CORACLE_SITE, "files.json"), "utf8"));
  for (const name of [...Object.keys(listed), "files.json"].sort()) {
    const raw = await readFile(join(CORACLE_SITE, name));
    files.set(name, { raw: raw.length, body: brotliCompressSync(raw) });
  }
  return files;
}

/// Serves the compressed files on a free port, and returns the address.
async function serve(files) {
  const server = createServer((request, response) => {
    const name = new URL(request.url, "http://site").pathname.slice(1) || "index.html";
    const file = files.get(name);
    response.writeHead(file ? 200 : 404, {
      "content-type": MEDIA_TYPES[extname(name)] ?? "text/plain",
      ...(file && { "content-encoding": "br", "content-length": file.body.length }),
      "cache-control": "max-age=3600",
    });
    response.end(file?.body);
  });
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  return `http://127.0.0.1:${server.address().port}/`;
}

/// The first leader in the picture, and the first step of the first lesson with its cluster.
const LEADER = "[data-testid^=node-][data-role=leader]";
const STEP = "[data-testid=lesson][data-step=first-key][data-state=ready]";

/// Milliseconds from the navigation until the page shows an element, over a slow connection.
async function shown(selector, address) {
  const runs = [];
  for (let run = 0; run < 5; run += 1) {
    runs.push(await fresh(async (context) => {
      const page = await context.newPage();
      const session = await context.newCDPSession(page);
      await session.send("Network.enable");
      await session.send("Network.emulateNetworkConditions", {
        offline: false,
        latency: LATENCY_MS,
        downloadThroughput: BYTES_PER_SECOND,
        uploadThroughput: BYTES_PER_SECOND,
      });
      await page.goto(address, { waitUntil: "commit" });
      // The page itself looks, because the answers to a script of this process come later.
      return page.evaluate((selector) => new Promise((resolve) => {
        const look = () => {
          if (document.querySelector(selector)) resolve(performance.now());
          else requestAnimationFrame(look);
        };
        look();
      }), selector);
    }));
  }
  return quantiles(runs);
}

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
  const sum = (threads) => Math.round(threads.reduce((total, { micros }) => total + micros, 0));
  // The conductor's worker is started first.
  const workers = spent.filter(({ name }) => name === "DedicatedWorker");
  const [conductor, ...nodes] = workers.sort((one, other) => one.tid - other.tid);
  const pages = spent.filter(({ name }) => name === "page");
  const rest = spent.filter((thread) => ![...workers, ...pages].includes(thread));
  const each = nodes.map((node) => sum([node])).filter((micros) => micros > 0).join(" + ");
  return `${sum(pages)}, ${sum([conductor])}, ${each}, ${sum(rest)} µs`;
}

/// Committed puts per second, with a fixed number at the same time, at full speed, without virtual
/// delays.
async function puts(storage) {
  return fresh(async (context) => {
    const page = await open(context);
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
async function frames(nodes) {
  return fresh(async (context) => {
    const page = await open(context);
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
async function hour() {
  return fresh(async (context) => {
    const coracle = lab(await open(context));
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
async function lookingBack() {
  return fresh(async (context) => {
    const page = await open(context, "#laboratory");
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

/// The lines of the report.
function report(results) {
  const { files, leaderMs, stepMs, browserPuts, memoryPuts, frames, empty, hour, past, loads } =
    results;
  const total = [...files.values()].reduce((sum, { body }) => sum + body.length, 0);
  const ms = ({ median, p95 }) => `${median.toFixed(1)} / ${p95.toFixed(1)} ms`;
  const mib = (bytes) => ((bytes - empty) / 1024 / 1024).toFixed(0);
  const rate = (measured) => `${measured.rate.toFixed(0)} /s`;
  const [watched, ...quarters] = hour.samples.map(mib);
  return [
    `- Machine: ${cpus().length} cores of ${cpus()[0].model.trim()}, Linux ${release()}; ` +
      "Chromium without a window, drawing in software; browser and measuring script share it.",
    `- Load average before: ${loads[0]}; after: ${loads[1]}.`,
    "",
    "| what | measured |",
    "|---|--:|",
    `| navigation to first leader on the page, over ${(BYTES_PER_SECOND * 8) / 1e6} Mbit/s with ` +
      `${LATENCY_MS} ms, cold cache, median / worst of 5 | ${ms(leaderMs)} |`,
    `| the same to the first lesson's first step, ready to be done | ${ms(stepMs)} |`,
    `| transfer, brotli | ${(total / 1000).toFixed(0)} kB |`,
    `| committed puts of 256 B, ${IN_FLIGHT} in flight, disks in OPFS | ${rate(browserPuts)} |`,
    `| processor time of one: page, conductor, nodes, drawing and files | ${browserPuts.cost} |`,
    `| the same puts, disks in memory | ${rate(memoryPuts)} |`,
    `| processor time of one, likewise | ${memoryPuts.cost} |`,
    ...frames.map(([nodes, times]) =>
      `| time between frames, ${nodes} nodes at 1×, median / p95 | ${ms(times)} |`),
    `| memory with 3 nodes, after 10 s | ${watched} MiB |`,
    `| a step back in a run of 10 minutes, until it is drawn, median / p95 | ${ms(past.back)} |`,
    `| a step forward there | ${ms(past.forward)} |`,
    `| going on from minute 5 of it | ${past.seconds.toFixed(1)} s |`,
    `| ${MINUTES} virtual minutes of 3 nodes | ${hour.seconds.toFixed(0)} s |`,
    `| memory at each quarter of them | ${quarters.join(", ")} MiB |`,
    "",
    "| file | raw | brotli |",
    "|---|--:|--:|",
    ...[...files].map(([name, { raw, body }]) => `| ${name} | ${raw} | ${body.length} |`),
  ].join("\n");
}

const load = () => loadavg().map((value) => value.toFixed(2)).join(" ");
const before = load();
const files = await siteFiles();
const address = await serve(files);
const results = {
  files,
  leaderMs: await shown(LEADER, address),
  stepMs: await shown(STEP, `${address}#lesson=keys&step=first-key`),
  browserPuts: await puts("browser"),
  memoryPuts: await puts("memory"),
  frames: [[5, await frames(5)], [9, await frames(9)]],
  empty: await emptyMemory(),
  hour: await hour(),
  past: await lookingBack(),
  loads: [before, load()],
};
const text = await readFile(CORACLE_REPORT, "utf8");
const [head, rest] = text.split("<!-- begin -->");
const [, tail] = rest.split("<!-- end -->");
await writeFile(
  CORACLE_REPORT,
  `${head}<!-- begin -->\n${report(results)}\n<!-- end -->${tail}`,
);
process.stdout.write(`${report(results)}\n`);
process.exit(0);
