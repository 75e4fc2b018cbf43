//! Bounds the wait for a line, by detecting that the destination has stalled or is failing.
//!
//! The destination has stalled if a line is still unwritten a whole [`TICK`] after the watchdog saw
//! it. The watchdog then sets the [gap marker](super::marker), and only afterwards releases the
//! callers. No caller waits again until the destination has caught up. One thread serves all
//! callers, because a timer per request would wake the caller's thread each time.

use std::sync::PoisonError;
use std::thread;
use std::time::Duration;

use super::Shared;

const TICK: Duration = Duration::from_millis(100);
/// Limits the wait for the marker, in case the data directory's disk hangs too.
const MARKER_TIMEOUT: Duration = Duration::from_millis(300);

pub(super) fn run(shared: &Shared) {
    while let Some(due) = next_due_line(shared) {
        thread::sleep(TICK);
        let mut state = shared.state.lock();
        match (state.written < due, state.is_stalled) {
            (true, false) => {
                let since = state.oldest_unwritten.clone();
                drop(state);
                begin_stall(shared, since);
            }
            (true, true) => {}
            // Keep the marker for one more tick, by which the lines that were not awaited are due.
            (false, true) => state.is_stalled = false,
            (false, false) => shared.marker.clear(),
        }
    }
}

/// Sleeps while there is nothing to watch. Returns the last line that must be written by the next
/// tick, or `None` once the log is closed.
fn next_due_line(shared: &Shared) -> Option<u64> {
    let mut state = shared.state.lock();
    while state.written == state.pushed
        && !(state.is_stalled || state.is_closed || shared.marker.is_present())
    {
        state.is_watchdog_idle = true;
        state = shared.watchdog_has_work.wait(state).unwrap_or_else(PoisonError::into_inner);
        // The line that caused the wake-up may be written already. Tick anyway, so that a steady
        // load wakes this thread once per tick rather than once per line.
        if !state.is_watchdog_idle {
            break;
        }
    }
    (!state.is_closed).then_some(state.pushed)
}

fn begin_stall(shared: &Shared, since: String) {
    shared.marker.set(since, MARKER_TIMEOUT);
    let mut state = shared.state.lock();
    state.is_stalled = true;
    let wakers = state.waiters.drain(..).map(|waiter| waiter.waker).collect();
    drop(state);
    (shared.wake_all)(wakers);
    tracing::warn!("the audit log has stalled; requests no longer wait for it");
}
