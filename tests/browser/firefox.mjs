// Debian's Firefox, driven over WebDriver BiDi: playwright-core needs a Firefox of its own.
//
// xtask says where the program is (CORACLE_FIREFOX).
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { DEADLINE_MS, assert } from "./harness.mjs";

/// Nothing but the page is to be fetched: no name is looked up, and no other program is asked for a
/// proxy. What needs a name fails at once.
const PREFERENCES = {
  "app.normandy.enabled": false,
  "app.update.auto": false,
  "browser.shell.checkDefaultBrowser": false,
  "browser.startup.homepage_override.mstone": "ignore",
  "datareporting.policy.dataSubmissionEnabled": false,
  "network.captive-portal-service.enabled": false,
  "network.connectivity-service.enabled": false,
  "network.dns.disabled": true,
  "network.proxy.type": 0,
};
const LISTENING = /WebDriver BiDi listening on (ws:\S+)/;
const GLANCE_MS = 50;
const ANSWER_MS = 10_000;
const LATE = { error: "timeout", message: "Firefox has not answered" };
/// Keys without a letter, as WebDriver names them.
const KEYS = { Alt: "\uE00A", ArrowRight: "\uE014", Enter: "\uE007", Escape: "\uE00C", Tab: "\uE004" };

const preferences = () =>
  Object.entries(PREFERENCES)
    .map(([name, value]) => `user_pref(${JSON.stringify(name)}, ${JSON.stringify(value)});\n`)
    .join("");

/// What the promise gives, or `instead` if that takes longer than `limit` milliseconds.
async function within(limit, promise, instead) {
  let timer;
  const late = new Promise((over) => (timer = setTimeout(over, limit, instead)));
  // An answer that comes later is ignored, also if it is an error.
  promise.catch(() => undefined);
  return Promise.race([promise, late]).finally(() => clearTimeout(timer));
}

/// Starts the browser with a fresh profile; gives the address at which it takes commands.
async function start(t) {
  const profile = await mkdtemp(join(tmpdir(), "coracle-firefox-"));
  await writeFile(join(profile, "user.js"), preferences());
  const given = ["--headless", "--remote-debugging-port=0", "--profile", profile, "about:blank"];
  const program = spawn(process.env.CORACLE_FIREFOX, given, { stdio: ["ignore", "ignore", "pipe"] });
  const ended = once(program, "exit");
  t.after(async () => {
    program.kill("SIGKILL");
    await ended;
    await rm(profile, { recursive: true, force: true, maxRetries: 5 });
  });
  const lines = createInterface({ input: program.stderr });
  for await (const line of lines) {
    const found = LISTENING.exec(line);
    if (found) {
      program.stderr.resume();
      return found[1];
    }
  }
  throw new Error("Firefox ended before it took commands");
}

/// A tab of a Firefox that is closed when the test ends. Fails the test if the page reports an error.
export async function firefox(t) {
  const socket = new WebSocket(`${await start(t)}/session`);
  await new Promise((opened, failed) => {
    socket.onopen = opened;
    socket.onerror = () => failed(new Error("Firefox takes no commands"));
  });
  const waiting = new Map();
  const errors = [];
  socket.onmessage = ({ data }) => {
    const message = JSON.parse(data);
    if (message.method === "log.entryAdded" && message.params.level === "error") {
      errors.push(message.params.text);
    }
    waiting.get(message.id)?.(message);
    waiting.delete(message.id);
  };
  let last = 0;
  const send = async (method, params) => {
    last += 1;
    const answer = new Promise((answered) => waiting.set(last, answered));
    socket.send(JSON.stringify({ id: last, method, params }));
    const { error, message, result } = await within(DEADLINE_MS, answer, LATE);
    if (error) throw new Error(`${method}: ${message}`);
    return result;
  };
  await send("session.new", { capabilities: {} });
  await send("session.subscribe", { events: ["log.entryAdded"] });
  // In the first tab, the address bar keeps the focus, and keys press no button.
  const { context } = await send("browsingContext.create", { type: "tab" });
  const viewport = { width: 1440, height: 900 };
  await send("browsingContext.setViewport", { context, viewport });
  t.after(() => {
    socket.close();
    assert.deepEqual(errors, [], "the page reported errors");
  });
  return new Tab(context, send);
}

export class Tab {
  constructor(context, send) {
    this.context = context;
    this.send = send;
  }

  async visit(url) {
    await this.send("browsingContext.navigate", { context: this.context, url, wait: "complete" });
  }

  /// The value of an expression, or of the promise that it gives.
  async evaluate(expression) {
    const { result, exceptionDetails } = await this.send("script.evaluate", {
      expression: `(async () => JSON.stringify(await (${expression})))()`,
      target: { context: this.context },
      awaitPromise: true,
    });
    if (exceptionDetails) throw new Error(`${expression}: ${exceptionDetails.text}`);
    return result.value === undefined ? undefined : JSON.parse(result.value);
  }

  /// Waits until the expression is true; gives its value.
  async until(expression) {
    const end = Date.now() + DEADLINE_MS;
    for (;;) {
      // A promise of a document that is replaced meanwhile is never answered.
      const value = await within(ANSWER_MS, this.evaluate(expression), undefined);
      if (value) return value;
      assert.ok(Date.now() < end, `this did not come: ${expression}`);
      await new Promise((later) => setTimeout(later, GLANCE_MS));
    }
  }

  async act(type, actions) {
    const source = { type, id: type, actions };
    await this.send("input.performActions", { context: this.context, actions: [source] });
  }

  /// Clicks the middle of what the selector finds first, or of its first line, once it is there.
  async click(selector) {
    const found = `document.querySelector(${JSON.stringify(selector)})`;
    const { x, y } = await this.until(`${found} && (() => {
      ${found}.scrollIntoView({ block: "nearest" });
      const [box] = ${found}.getClientRects();
      return box && { x: Math.round(box.x + box.width / 2), y: Math.round(box.y + box.height / 2) };
    })()`);
    await this.act("pointer", [
      { type: "pointerMove", x, y },
      { type: "pointerDown", button: 0 },
      { type: "pointerUp", button: 0 },
    ]);
  }

  /// Presses keys, one after the other: letters, names such as `Enter`, or chords such as `Alt+h`.
  async press(...keys) {
    const stroke = (chord) => {
      const values = chord.split(/(?<=.)\+/).map((key) => KEYS[key] ?? key);
      return [
        ...values.map((value) => ({ type: "keyDown", value })),
        ...values.toReversed().map((value) => ({ type: "keyUp", value })),
      ];
    };
    await this.act("key", keys.flatMap(stroke));
  }
}
