//! The write window: how many bytes of client writes a member may have proposed but not yet
//! applied.
//!
//! Every later entry waits behind those bytes, but too small a window leaves the disk or a
//! high-latency link idle. So the window is what the cluster applies in [`EXTRA_DELAY`] plus
//! [`LATENCY_FACTOR`] times the latency of a write without load. One write at a time is timed to
//! measure this.

use std::time::Duration;

use tokio::time::Instant;

pub(super) const MIN_WINDOW_BYTES: u64 = 512 << 10;
/// The minimum window while no other client is competing.
pub(super) const MIN_UNCONTENDED_BYTES: u64 = 16 << 20;
/// The throughput that is assumed until one has been measured under load.
const INITIAL_BYTES_PER_SECOND: f64 = 100e6;
const MAX_WINDOW_BYTES: u64 = 64 << 20;
const EXTRA_DELAY: Duration = Duration::from_millis(10);
/// The multiple of the unloaded write latency that the window is sized for. Under load a write
/// takes twice as long even without a queue, because it waits for the fsync in progress before its
/// own.
const LATENCY_FACTOR: u32 = 3;
/// A write counts as unloaded if at most this many bytes are in flight.
const UNLOADED_BYTES: u64 = 64 << 10;
const TYPICAL_FSYNC: Duration = Duration::from_millis(3);

pub(super) struct WriteWindow {
    pub(super) bytes: u64,
    pub(super) has_one_client: bool,
    /// The estimated latency of a write without load.
    unloaded_latency: Option<Duration>,
    /// Whether an unloaded write has been timed. Until then, `unloaded_latency` is an overestimate.
    has_unloaded_sample: bool,
    /// The round-trip time to the farthest member, if known.
    pub(super) max_round_trip: Option<Duration>,
    timed_write: Option<TimedWrite>,
}

struct TimedWrite {
    number: u64,
    started_at: Instant,
    /// The bytes in flight when the write started, including its own.
    in_flight: u64,
}

impl WriteWindow {
    pub(super) fn new() -> WriteWindow {
        WriteWindow {
            bytes: 4 * MIN_WINDOW_BYTES,
            has_one_client: false,
            unloaded_latency: None,
            has_unloaded_sample: false,
            max_round_trip: None,
            timed_write: None,
        }
    }

    pub(super) fn limit(&self) -> u64 {
        if self.has_one_client { self.bytes.max(MIN_UNCONTENDED_BYTES) } else { self.bytes }
    }

    pub(super) fn on_write_start(&mut self, number: u64, in_flight: u64) {
        // Prefer to sample a write that starts with a full window. Otherwise only the first write
        // of each burst would be timed.
        let is_better =
            |timed: &TimedWrite| in_flight >= self.bytes && timed.in_flight < self.bytes / 2;
        if self
            .timed_write
            .as_ref()
            .is_none_or(|timed| is_better(timed) && self.unloaded_latency.is_some())
        {
            self.timed_write = Some(TimedWrite { number, started_at: Instant::now(), in_flight });
        }
    }

    pub(super) fn on_write_end(&mut self, number: u64, was_applied: bool) {
        let timed = self.timed_write.take_if(|timed| timed.number == number);
        if let Some(timed) = timed.filter(|_| was_applied) {
            self.adjust(timed.in_flight, timed.started_at.elapsed());
        }
    }

    /// Resizes the window after a write `took` this long with `in_flight` bytes in flight.
    pub(super) fn adjust(&mut self, in_flight: u64, took: Duration) {
        let unloaded_latency = match self.unloaded_latency {
            None => took,
            // The estimate rises slowly, so an election or a disk stall has little effect.
            Some(known) if in_flight <= UNLOADED_BYTES => took.min(known + known / 8),
            Some(known) => took.min(known),
        };
        self.unloaded_latency = Some(unloaded_latency);
        self.has_unloaded_sample |= in_flight <= UNLOADED_BYTES;
        let unloaded_latency = match self.max_round_trip.filter(|_| !self.has_unloaded_sample) {
            // A follower's write travels to the leader, and from there to a quorum.
            Some(max_round_trip) => unloaded_latency.min(max_round_trip * 2 + TYPICAL_FSYNC),
            None => unloaded_latency,
        };
        let allowed = EXTRA_DELAY + unloaded_latency * LATENCY_FACTOR;
        if in_flight <= UNLOADED_BYTES {
            self.bytes =
                ((allowed.as_secs_f64() * INITIAL_BYTES_PER_SECOND) as u64).min(MAX_WINDOW_BYTES);
        } else if in_flight >= self.bytes / 2 {
            let fitting = (in_flight as f64 * allowed.div_duration_f64(took)) as u64;
            self.bytes = fitting
                .clamp(self.bytes / 2, self.bytes * 2)
                .clamp(MIN_WINDOW_BYTES, MAX_WINDOW_BYTES);
        }
    }
}
