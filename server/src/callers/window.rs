//! How many bytes of clients' writes a member may have proposed and not yet applied.
//!
//! Every later entry waits behind those bytes, but too few of them leave the disk or a long link
//! idle. So the window is what the cluster applies in [`EXTRA_DELAY`] plus [`TRIPS`] times the
//! duration of a write without load. One write at a time is timed for that.

use std::time::Duration;

use tokio::time::Instant;

pub(super) const SMALLEST: u64 = 2 << 20;
const LARGEST: u64 = 64 << 20;
const EXTRA_DELAY: Duration = Duration::from_millis(10);
/// Under load a write takes twice as long even without a queue, because it waits for the running
/// sync before its own.
const TRIPS: u32 = 3;
/// With at most this many bytes under way, a write counts as one without load.
const UNLOADED_BYTES: u64 = 64 << 10;

pub(super) struct Window {
    pub(super) bytes: u64,
    /// The duration of a write without load.
    unloaded: Option<Duration>,
    timed: Option<Timed>,
}

struct Timed {
    number: u64,
    began: Instant,
    /// The bytes that were under way, including its own.
    running: u64,
}

impl Window {
    pub(super) fn new() -> Window {
        Window { bytes: 4 * SMALLEST, unloaded: None, timed: None }
    }

    pub(super) fn began(&mut self, number: u64, running: u64) {
        // The first write of a burst would hide that the window is full.
        let is_better = |timed: &Timed| running >= self.bytes && timed.running < self.bytes / 2;
        if self.timed.as_ref().is_none_or(|timed| is_better(timed) && self.unloaded.is_some()) {
            self.timed = Some(Timed { number, began: Instant::now(), running });
        }
    }

    pub(super) fn ended(&mut self, number: u64, was_applied: bool) {
        let timed = self.timed.take_if(|timed| timed.number == number);
        if let Some(timed) = timed.filter(|_| was_applied) {
            self.adjust(timed.running, timed.began.elapsed());
        }
    }

    /// A write `took` this long with `running` bytes under way.
    pub(super) fn adjust(&mut self, running: u64, took: Duration) {
        let unloaded = match self.unloaded {
            None => took,
            // It rises slowly, so that an election or a stalled disk has little effect.
            Some(known) if running <= UNLOADED_BYTES => took.min(known + known / 8),
            Some(known) => took.min(known),
        };
        self.unloaded = Some(unloaded);
        if running >= SMALLEST / 2 {
            let allowed = EXTRA_DELAY + unloaded * TRIPS;
            let fitting = (running as f64 * allowed.div_duration_f64(took)) as u64;
            self.bytes = fitting.clamp(self.bytes / 2, self.bytes * 2).clamp(SMALLEST, LARGEST);
        }
    }
}
