// A seeded random walk over the site's controls. After each step, no acknowledged write is lost
// without a question, the panels agree, and no control is covered. CORACLE_WALK_SEED repeats a walk.
import { randomInt } from "node:crypto";
import { test } from "node:test";
import { choose, openMenu, showView } from "./controls.mjs";
import { LONG, assert, lab, ready } from "./harness.mjs";
import { LAPTOP, PHONE, SMALL_PHONE, coveredControls, rewind, terminal } from "./screen.mjs";
import * as css from "./selectors.mjs";
import { openSite } from "./tabs.mjs";
import { advance, settled } from "./time.mjs";
import { id, node, openPanel, type } from "./visitor.mjs";

const { CORACLE_URL, CORACLE_WALK_SEED } = process.env;
/// The modulus and the multiplier of the Park–Miller generator.
const [MODULUS, MULTIPLIER] = [2 ** 31 - 1, 48_271];

/// The visitor, and what they expect of their writes.
class Walker {
  /// The keys in the visitor's own cluster, and those in each link that was copied.
  own = [];
  links = new Map();
  /// The keys that only the cluster of the link or scenario at `address` has.
  unsaved = { address: "", keys: [] };
  /// The keys that a cluster had at a reload. A later link or file has them without their commands.
  onDisk = [];
  writes = 0;

  constructor(page, seed) {
    this.page = page;
    this.state = seed;
  }

  pick(choices) {
    this.state = (this.state * MULTIPLIER) % MODULUS;
    return choices[Math.floor((this.state / MODULUS) * choices.length)];
  }

  has = async (name) => (await id(this.page, name).count()) > 0;
  isWide = () => this.has("speed");

  /// The address of the lesson, scenario or link that is open, if any.
  guest() {
    return this.page.evaluate(() => /(lesson|scenario|run)=/.test(location.hash) && !history.state && location.hash);
  }

  async expectedKeys() {
    const address = await this.guest();
    if (!address) return this.own;
    return [...(this.links.get(address) ?? []), ...(address === this.unsaved.address ? this.unsaved.keys : [])];
  }

  async toPresent() {
    if (await this.has("past")) await choose(this.page, "past", "to-now");
  }

  /// Waits until the page has its cluster, paused and with a leader. A scenario is at a stop.
  async arrive() {
    const { page } = this;
    await ready(page);
    await settled(page);
    if (await id(page, "consent").isVisible()) {
      assert.notDeepEqual(this.unsaved.keys, [], "the page asks although nothing would be lost");
      const answer = this.pick(["yes", "close", (await this.has("consent-show")) ? "show" : "yes"]);
      await id(page, `consent-${answer}`).click();
      if (answer === "yes") this.unsaved.keys = [];
      return this.arrive();
    }
    if (page.url().includes("scenario=")) {
      await id(page, "guide").waitFor();
      if ((await id(page, "guide").getAttribute("data-state")) === "moving") await lab(page).speed("full");
      await page.locator("[data-testid=guide][data-state=stopped]").waitFor();
    } else if (!(await this.has("past"))) {
      await lab(page).until({ state: { nodes: [{ role: "leader" }] } });
      await advance(page, 200);
    }
  }

  async check() {
    const { page } = this;
    const [address, expected] = [await this.guest(), await this.expectedKeys()];
    if (address && address !== this.unsaved.address) {
      assert.deepEqual(this.unsaved.keys, [], "writes were discarded without a question");
    }
    const stored = (await lab(page).keys()).keys.map(({ key }) => key);
    assert.deepEqual(expected.filter((key) => !stored.includes(key)), [], "writes are lost");
    const commands = await terminal(page);
    if (!(await this.has("past"))) {
      const missing = expected.filter((key) => !commands.includes(`put ${key} 1 → OK`));
      assert.deepEqual(missing.filter((key) => !this.onDisk.includes(key)), [], "the terminal lacks commands");
    }
    assert.deepEqual(await page.evaluate(disagreements, commands), []);
    assert.deepEqual(await coveredControls(page), []);
  }
}

/// In the page: where the log table or the keys contradict the ring or the terminal.
function disagreements(commands) {
  const all = (selector) => [...document.querySelectorAll(selector)];
  const nodes = all(".node[data-role]").map(({ dataset }) => ({ ...dataset, isUp: dataset.condition === "up" }));
  const problems = [];
  for (const [index, row] of all(".logs tbody th").entries()) {
    const { role, isUp, testid } = nodes[index];
    if (row.classList.contains("is-leader") !== (isUp && role === "leader")) problems.push(`the logs' ${testid}`);
  }
  const rows = all("[data-testid=keys] tbody tr");
  for (const [index, cell] of [...(rows[0]?.querySelectorAll("td") ?? [])].entries()) {
    if (cell.classList.contains("is-unknown") === nodes[index].isUp) problems.push(`the keys of ${nodes[index].testid}`);
  }
  if (document.querySelector("[data-testid=keys]")) {
    const shown = rows.map((row) => row.querySelector("th").textContent);
    const written = commands.flatMap((command) => /^put (\S+) .* → OK$/.exec(command)?.[1] ?? []);
    problems.push(...written.filter((key) => !shown.includes(key)).map((key) => `the keys lack ${key}`));
  }
  return problems;
}

/// The steps that any page offers.
const ANYWHERE = {
  async back({ page }) {
    if (await page.evaluate(() => navigation.canGoBack)) await page.goBack();
  },
  async forward({ page }) {
    if (await page.evaluate(() => navigation.canGoForward)) await page.goForward();
  },
  async reload(walker) {
    const { page } = walker;
    const accept = (dialog) => {
      walker.unsaved.keys = [];
      dialog.accept();
    };
    page.once("dialog", accept);
    await page.reload();
    page.off("dialog", accept);
    assert.deepEqual(walker.unsaved.keys, [], "the reload did not ask");
    walker.onDisk = [...walker.own];
  },
  async address(walker) {
    const address = walker.pick(["#laboratory", "#laboratory", "#lesson=keys", "#", ...walker.links.keys()]);
    if (new URL(walker.page.url()).hash !== address) await walker.page.goto(CORACLE_URL + address);
  },
  resize: (walker) => walker.page.setViewportSize(walker.pick([LAPTOP, LAPTOP, PHONE, SMALL_PHONE])),
};

/// The steps that only the laboratory offers.
const IN_LABORATORY = {
  async write(walker) {
    const { page } = walker;
    await walker.toPresent();
    if (await walker.has("guide-try")) await id(page, "guide-try").click();
    await advance(page, 300);
    if (!(await walker.isWide())) await showView(page, "client");
    walker.writes += 1;
    const key = `key${walker.writes}`;
    if ((await type(page, `put ${key} 1`)).code !== "0") return;
    const address = await walker.guest();
    if (address) walker.unsaved = { address, keys: [...walker.unsaved.keys, key] };
    else walker.own.push(key);
  },
  async share(walker) {
    const { page } = walker;
    await walker.toPresent();
    const [isGuest, keys, entry] = [
      await walker.guest(), await walker.expectedKeys(), await page.evaluate(() => navigation.currentEntry.id),
    ];
    await choose(page, "share", "copy-link");
    await page.waitForFunction((entry) => navigation.currentEntry.id !== entry, entry);
    walker.links.set(new URL(page.url()).hash, [...keys]);
    if (isGuest) walker.unsaved.keys = [];
  },
  async saveAndOpen(walker) {
    const { page } = walker;
    // A file that replaces a link's cluster does not belong to that address.
    if (await walker.guest()) return;
    await openMenu(page, "share");
    const [download] = await Promise.all([page.waitForEvent("download"), id(page, "save").click()]);
    await openMenu(page, "share");
    await id(page, "load").setInputFiles(await download.path());
    await page.locator("#consent[open], #share[aria-expanded=false]").first().waitFor();
    if (await id(page, "consent").isVisible()) await id(page, "consent-yes").click();
  },
  async openWrongFile({ page }) {
    await openMenu(page, "share");
    await id(page, "load").setInputFiles({ name: "a.json", mimeType: "application/json", buffer: Buffer.from("{}") });
    await id(page, "notice").getByText("Nothing was changed").last().waitFor();
    await id(page, "share").press("Escape");
  },
  async rewind(walker) {
    const { time_ms: now } = await lab(walker.page).state();
    await rewind(walker.page, now * walker.pick([0.5, 0.7, 0.9]));
  },
  scenario: ({ page }) => choose(page, "scenarios", "scenario-stale-read"),
  view: (walker) => showView(walker.page, walker.pick(["logs", "keys", "keys"])),
  select: (walker) => openPanel(walker.page, walker.pick([1, 2, 3])),
  async crashOrRestart(walker) {
    const { page } = walker;
    await walker.toPresent();
    const { nodes, links } = await lab(page).state();
    // In the scenario's partition, a crash would leave no quorum.
    if (links.some(({ cut }) => cut)) return;
    const chosen = nodes.find(({ up }) => !up) ?? walker.pick(nodes);
    await node(page, chosen.id).locator(css.NODE_BODY).click();
    await id(page, chosen.up ? "action-crash" : "action-restart").click();
    await advance(page, 2_000);
  },
};
/// Each round takes every step once, and writes more often.
const ROUND = [...Object.keys({ ...ANYWHERE, ...IN_LABORATORY }), "write", "write", "write", "back", "address"];

async function walk(t, seed, rounds) {
  const page = await openSite(t, "#laboratory", { viewport: LAPTOP, reducedMotion: "reduce" });
  const walker = new Walker(page, seed);
  await walker.arrive();
  const taken = [];
  const take = async (name) => {
    taken.push(name);
    await (ANYWHERE[name] ?? IN_LABORATORY[name])(walker);
    await walker.arrive();
    await walker.check();
  };
  try {
    for (let round = 0; round < rounds; round += 1) {
      for (const left = [...ROUND]; left.length > 0; ) {
        const [name] = left.splice(left.indexOf(walker.pick(left)), 1);
        if (name in IN_LABORATORY && !(await walker.has("share"))) {
          await page.goto(`${CORACLE_URL}#laboratory`);
          await walker.arrive();
        }
        await take(name);
      }
    }
  } catch (error) {
    throw new Error(`seed ${seed}, after ${taken.join(", ")}`, { cause: error });
  }
  assert.ok(walker.writes > 0);
}

test("a short random walk loses no write, and keeps the screen consistent", (t) =>
  walk(t, Number(CORACLE_WALK_SEED ?? 20_270), 1));

test("long random walks lose no write, and keep the screen consistent", LONG, async (t) => {
  const seeds = CORACLE_WALK_SEED ? [Number(CORACLE_WALK_SEED)] : [1, 2, 3, 4].map(() => randomInt(1, MODULUS));
  for (const seed of seeds) await t.test(`seed ${seed}`, (t) => walk(t, seed, 4));
});
