//! How many bytes of clients' writes a member may have proposed and not yet applied.
//!
//! Every later entry waits behind those bytes, but too few of them leave the disk or a long link
//! idle. So the window is what the cluster applies in [`EXTRA_DELAY`] plus [`TRIPS`] times the
//! duration of a write without load. One write at a time is timed for that.

use std::time::Duration;

use tokio::time::Instant;

pub(super) const SMALLEST: u64 = 512 << 10;
/// The smallest window while no other client competes.
pub(super) const SMALLEST_ALONE: u64 = 16 << 20;
/// The throughput that is assumed when a load begins.
const FIRST_BYTES_PER_SECOND: f64 = 100e6;
const LARGEST: u64 = 64 << 20;
const EXTRA_DELAY: Duration = Duration::from_millis(10);
/// Under load a write takes twice as long even without a queue, because it waits for the running
/// sync before its own.
const TRIPS: u32 = 3;
/// With at most this many bytes under way, a write counts as one without load.
const UNLOADED_BYTES: u64 = 64 << 10;
const USUAL_SYNC: Duration = Duration::from_millis(3);

pub(super) struct Window {
    pub(super) bytes: u64,
    pub(super) has_one_client: bool,
    /// The duration of a write without load.
    unloaded: Option<Duration>,
    /// Whether any such write was timed. Until then `unloaded` is too long.
    has_unloaded: bool,
    /// The round trip to the farthest member, if it is known.
    pub(super) distance: Option<Duration>,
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
        Window {
            bytes: 4 * SMALLEST,
            has_one_client: false,
            unloaded: None,
            has_unloaded: false,
            distance: None,
            timed: None,
        }
    }

    pub(super) fn limit(&self) -> u64 {
        if self.has_one_client { self.bytes.max(SMALLEST_ALONE) } else { self.bytes }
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
        self.has_unloaded |= running <= UNLOADED_BYTES;
        let unloaded = match self.distance.filter(|_| !self.has_unloaded) {
            // A follower's write travels to the leader, and from there to a majority.
            Some(distance) => unloaded.min(distance * 2 + USUAL_SYNC),
            None => unloaded,
        };
        let allowed = EXTRA_DELAY + unloaded * TRIPS;
        if running <= UNLOADED_BYTES {
            self.bytes = ((allowed.as_secs_f64() * FIRST_BYTES_PER_SECOND) as u64).min(LARGEST);
        } else if running >= self.bytes / 2 {
            let fitting = (running as f64 * allowed.div_duration_f64(took)) as u64;
            self.bytes = fitting.clamp(self.bytes / 2, self.bytes * 2).clamp(SMALLEST, LARGEST);
        }
    }
}
