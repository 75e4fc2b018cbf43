// A clock that the test moves, in place of `Date.now` and the timers. Until the first tick it shows
// real time.
//
// Ticks are requests, so they cannot arrive during a step. A step therefore takes no time, however
// slow the machine is, and the store's time limits count only what it waits for.

/** While inputs arrive, a tick counts for this part of its length. Timers still run, but 30 seconds
 * take longer than the deadline of a test. */
const BUSY_RATE = 0.1;

const real = {
  now: Date.now,
  setTimeout: setTimeout.bind(globalThis),
  clearTimeout: clearTimeout.bind(globalThis),
};
let now;
let isBusy = false;

export function tick(millis) {
  now = Date.now() + Math.ceil(isBusy ? millis * BUSY_RATE : millis);
  isBusy = false;
}

Date.now = () => now ?? real.now();

// A timer must run in the object that has set it, so a tick cannot call it. Instead it sleeps for
// the remaining time until the clock has got there; the clock is never faster than real time.
globalThis.setTimeout = (work, millis) => {
  // A member schedules its step for an input without a delay.
  isBusy ||= !(millis > 0);
  const [timer, at] = [{}, Date.now() + millis];
  const check = () => {
    if (now < at) timer.real = real.setTimeout(check, Math.max(at - now, 10));
    else work();
  };
  timer.real = real.setTimeout(check, millis);
  return timer;
};

globalThis.clearTimeout = (timer) => real.clearTimeout(timer?.real ?? null);

/** Converts the times of an object's alarms to real time, in which the runtime runs them. */
export function convertAlarms(storage) {
  const setAlarm = storage.setAlarm.bind(storage);
  storage.setAlarm = (time) => setAlarm(time - Date.now() + real.now());
}
