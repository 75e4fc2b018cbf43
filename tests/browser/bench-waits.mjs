// Measures how long a visitor waits: at the first visit, and for another stop of the story.
import { BYTES_PER_SECOND, LATENCY_MS } from "./bench-site.mjs";
import { inTime } from "./harness.mjs";

/** @typedef {"leader" | "step" | "story" | "stop"} Sight */

/**
 * Whether the page shows something. It runs in the pages of all measured releases.
 * @type {(sight: Sight, stop?: string) => boolean}
 */
function shows(sight, stop) {
  const has = (selector) => [...document.querySelectorAll(selector)].some((it) => it.checkVisibility());
  const node = "[data-testid^=node-][data-role]";
  const story = "[data-testid=story]:is([data-state=moving], [data-state=ready])";
  switch (sight) {
    // A leader of running nodes, which exist only after the program has started.
    case "leader":
      return "coracle" in window && has(`${node}[data-role=leader]`);
    case "step":
      return has("[data-testid=lesson][data-step=first-key][data-state=ready]");
    // The story's text, and a picture that belongs to it: from www/first-picture.js or the program.
    case "story":
      return (has("#first .story-text h2") && has("#first .first-node")) || (has(story) && has(node));
    case "stop":
      return has(`${story}[data-step="${stop}"]`) && has(node);
  }
}

/**
 * The time of day at the first animation frame that shows something. The page itself looks, because
 * the answers to a script of this process come later.
 * @type {(sight: Sight, stop?: string) => Promise<number>}
 */
async function timeOf(sight, stop) {
  do await new Promise(requestAnimationFrame);
  while (!shows(sight, stop));
  return performance.timeOrigin + performance.now();
}

/**
 * Opens an address. Returns the milliseconds until the page shows something, including redirects,
 * and the compressed bytes that the page has loaded by then.
 * @type {(page: any, address: string, sight: Sight) => Promise<{ millis: number, bytes: number }>}
 */
export async function firstVisit(page, address, sight) {
  const watch = async (sight) => {
    // The window keeps its name when it is redirected.
    window.name ||= String(performance.timeOrigin);
    const millis = (await timeOf(sight)) - Number(window.name);
    const bytes = performance.getEntries().reduce((sum, it) => sum + (it.encodedBodySize ?? 0), 0);
    window.reportVisit({ millis, bytes });
  };
  let report;
  const reported = new Promise((resolve) => (report = resolve));
  await page.exposeFunction("reportVisit", report);
  await page.addInitScript(`${shows}; window.timeOf = ${timeOf}; (${watch})("${sight}");`);
  await page.goto(address, { waitUntil: "commit" });
  return inTime(`the first ${sight} at ${address}`, reported);
}

/**
 * A new tab for which Chromium emulates the visitor's connection.
 * @type {(context: any) => Promise<any>}
 */
export async function throttledTab(context) {
  const page = await context.newPage();
  const session = await context.newCDPSession(page);
  await session.send("Network.enable");
  await session.send("Network.emulateNetworkConditions", {
    offline: false,
    latency: LATENCY_MS,
    downloadThroughput: BYTES_PER_SECOND,
    uploadThroughput: BYTES_PER_SECOND,
  });
  return page;
}

/**
 * The milliseconds of each change to another stop of the story: with "Back" from the last stop to
 * the first, and by the address to every stop, alternately from the end and from the beginning.
 * @type {(page: any, address: string) => Promise<{ back: number[], jumps: number[] }>}
 */
export async function stopChanges(page, address) {
  const { steps } = await (await fetch(`${address}lessons/en/raft.json`)).json();
  const stops = steps.map(({ id }) => id);
  await firstVisit(page, `${address}raft.html#${stops.at(-1)}`, "story");
  await inTime("the loaded story", page.evaluate((stop) => timeOf("stop", stop), stops.at(-1)));
  const change = (stop, isBack) => inTime(stop, page.evaluate(async ([stop, isBack]) => {
    const start = performance.timeOrigin + performance.now();
    if (isBack) document.querySelector("[data-testid=back]").click();
    else location.hash = `lesson=raft&step=${stop}`;
    return (await timeOf("stop", stop)) - start;
  }, [stop, isBack]));
  const back = [];
  for (const stop of stops.toReversed().slice(1)) back.push(await change(stop, true));
  const jumps = [];
  while (stops.length) jumps.push(await change(jumps.length % 2 ? stops.shift() : stops.pop(), false));
  return { back, jumps };
}
