// How tests let time pass in the laboratory, and wait for the page.
//
// The harness stops the clock that the conductor takes for real time (`still.js`). Virtual time
// then passes, and the page gets frames, only when a test asks for it.
import { assert, inTime, lab } from "./harness.mjs";

/// The shortest step of time, in milliseconds. Time that plays follows no longer one at once.
const STEP_MS = 100;
/// A condition that does not hold after this many steps fails the test.
const STEPS_MAX = 300;

/// Waits until the page shows the effects of all calls, clicks and keys so far.
export const settled = (page) => lab(page).settled();

/// Advances virtual time by this duration, pauses it, and waits for the page.
export const advance = (page, millis) =>
  inTime("a run", page.evaluate(async (millis) => {
    await window.coracle.settled();
    await window.coracle.run(millis);
    await window.coracle.settled();
  }, millis));

/// Advances a settled page. If time plays, a step passes on the conductor's clock, so that the
/// speed, slow motion and a waiting lesson apply. Paused time advances by `pausedMs`.
export const tick = (page, pausedMs = STEP_MS) =>
  inTime("a tick", page.evaluate(async ([pausedMs, advanceClock]) => {
    // The tour does not write by itself after a script has read the state.
    if (!window.isVisitor && (await window.coracle.state()).paused) await window.coracle.run(pausedMs);
    else window.engine.worker.postMessage({ advanceClock });
    await window.coracle.settled();
  }, [pausedMs, STEP_MS]));

/// Lets time pass until `look` finds something true in the page, and returns that.
export async function passUntil(page, what, look) {
  await settled(page);
  for (let step = 1; step <= STEPS_MAX; step += 1) {
    const found = await look();
    if (found) return found;
    // Each step costs a repaint, so they grow.
    await tick(page, STEP_MS * Math.min(step, 10));
  }
  assert.fail(`this does not come: ${what}`);
}

/// Lets time pass until the cluster's state matches `wanted`, and returns it when it is shown.
export async function eventually(page, what, wanted) {
  await settled(page);
  for (let step = 0; ; step += 1) {
    const state = await lab(page).state();
    if (wanted(state)) {
      if (step > 0) await settled(page);
      return state;
    }
    assert.ok(step < STEPS_MAX, `this does not come: ${what}, in ${JSON.stringify(state)}`);
    await (state.paused ? lab(page).run(STEP_MS) : tick(page));
  }
}

const STATES = {
  visible: (element) => element.isVisible(),
  hidden: (element) => element.isHidden(),
  attached: async (element) => (await element.count()) > 0,
  detached: async (element) => (await element.count()) === 0,
};

/// Lets time pass until an element is in this state.
export const comes = (element, state = "visible") =>
  passUntil(element.page(), `${element} is ${state}`, () => STATES[state](element));

/// Asserts that an element is in this state when the page has settled. No time passes.
export async function sees(element, state = "visible") {
  await settled(element.page());
  assert.ok(await STATES[state](element), `${element} is not ${state}`);
}

/// Keeps the page's requests from the conductor while `work` runs.
export async function withoutEngine(page, work) {
  await page.evaluate(() => {
    window.heldRequests = [];
    window.engine.worker.postMessage = (request) => window.heldRequests.push(request);
  });
  await work();
  await page.evaluate(() => {
    delete window.engine.worker.postMessage;
    for (const request of window.heldRequests) window.engine.worker.postMessage(request);
  });
}
