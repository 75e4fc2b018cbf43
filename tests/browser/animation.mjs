// Records the tour of the front page as docs/tour.gif, and a stop of the story as the preview of
// links: `cargo xtask www --animation`.
import { writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { browser, open } from "./harness.mjs";
import { id, node } from "./visitor.mjs";

const require = createRequire(`${process.env.CORACLE_NODE_MODULES}/`);
const { GIFEncoder, applyPalette, quantize } = require("gifenc");
const { PNG } = require("pngjs");

const FILE = "docs/tour.gif";
const SIZE = { width: 1280, height: 720 };
/** The shortest time between two frames, and the time of the last frame, in milliseconds. */
const [FRAME_MS, END_MS] = [90, 3_000];
/** The index of the colour for pixels that have not changed. */
const SAME = 127;

/** @typedef {{ at: number, png: Buffer }} Frame */

/**
 * Takes the tour as a visitor does, and returns what the window has shown.
 * @returns {Promise<Frame[]>}
 */
async function record() {
  /** @type {(() => Promise<void>)[]} */
  const endings = [];
  const options = { viewport: SIZE, realTime: true };
  const page = await open(await browser({ after: (end) => endings.push(end) }, options));
  /** @type {Frame[]} */
  const frames = [];
  const session = await page.context().newCDPSession(page);
  session.on("Page.screencastFrame", ({ data, sessionId }) => {
    const at = Date.now();
    if (at - (frames.at(-1)?.at ?? 0) >= FRAME_MS)
      frames.push({ at, png: Buffer.from(data, "base64") });
    session.send("Page.screencastFrameAck", { sessionId }).catch(() => {});
  });
  await session.send("Page.startScreencast", { format: "png" });
  const leader = () => id(page, "leader-hint").getAttribute("data-node");
  for (const next of [
    async () => id(page, "tour-write"),
    async () => node(page, await leader()),
    async () => id(page, "action-crash"),
  ]) {
    const element = await next();
    await element.hover();
    await page.waitForTimeout(1_200);
    await element.click();
  }
  await id(page, "tour-again").waitFor();
  await page.waitForTimeout(1_500);
  for (const end of endings) await end();
  return frames;
}

/**
 * Encodes frames with one palette, each with only the pixels that differ from the one before.
 * @param {Frame[]} frames
 * @returns {Uint8Array}
 */
function encode(frames) {
  /** @type {(frame: Frame) => Uint8Array} */
  const pixels = ({ png }) => new Uint8Array(PNG.sync.read(png).data);
  const samples = frames.filter((_, number) => number % 3 === 0).map(pixels);
  const palette = quantize(new Uint8Array(Buffer.concat(samples)), SAME);
  const whole = Array.from({ length: SAME + 1 }, (_, index) => palette[index] ?? [0, 0, 0]);
  const gif = GIFEncoder();
  /** @type {Uint8Array | undefined} */
  let before;
  for (const [number, frame] of frames.entries()) {
    /** @type {Uint8Array} */
    const indexes = applyPalette(pixels(frame), palette);
    const changes = indexes.map((index, at) => (index === before?.[at] ? SAME : index));
    const delay = (frames[number + 1]?.at ?? frame.at + END_MS) - frame.at;
    const transparency = { transparent: true, transparentIndex: SAME, dispose: 1 };
    const colours = before ? {} : { palette: whole };
    gif.writeFrame(changes, SIZE.width, SIZE.height, { delay, ...colours, ...transparency });
    before = indexes;
  }
  gif.finish();
  return gif.bytes();
}

/** @returns {Promise<void>} */
async function preview() {
  /** @type {(() => Promise<void>)[]} */
  const endings = [];
  const options = { viewport: { width: 1200, height: 630 }, realTime: true };
  const context = await browser({ after: (end) => endings.push(end) }, options);
  const page = await open(context, "#lesson=raft&step=conflict");
  await page.locator("[data-state=ready]").waitFor();
  await page.waitForTimeout(1_000);
  await page.screenshot({ path: "www/preview.png" });
  for (const end of endings) await end();
}

await preview();
const bytes = encode(await record());
await writeFile(FILE, bytes);
console.log(`    ${FILE} has ${Math.round(bytes.length / 1000)} kB`);
