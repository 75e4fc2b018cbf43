//! Decides whether a leader's links are much worse than those between the other voters (rule 20).
//!
//! The leader's links carry all entries, while the other voters' links are idle. A naive comparison
//! would therefore find every busy leader slow, and leadership would rotate endlessly. So the
//! leader computes how long the other links would take *with its load*.

use std::time::Duration;

use crate::raft::timeouts::Timeouts;

/// How many times slower the leader's links must be to trigger a transfer.
const SLOWDOWN_FACTOR: u32 = 3;
/// How many times the backoff between leadership transfers doubles.
const MAX_BACKOFF_DOUBLINGS: u32 = 5;

/// How fast another voter reaches a majority without the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct VoterLinks {
    pub id: u64,
    pub round_trip: Duration,
    /// How much longer than `round_trip` a ping of `bytes` takes.
    pub transfer_time: Duration,
    pub bytes: usize,
}

impl VoterLinks {
    /// The leader's links count as slow if they take longer than this to carry `bytes`.
    pub(super) fn slow_threshold(&self, bytes: usize, timeouts: &Timeouts) -> Duration {
        let share = bytes as f64 / self.bytes.max(1) as f64;
        let expected = self.round_trip + self.transfer_time.mul_f64(share);
        (expected * SLOWDOWN_FACTOR).max(expected + timeouts.link_margin)
    }
}

/// A measurement of the other voters' links.
#[derive(Clone, Copy)]
pub(super) struct LinkMeasurement {
    pub measured_at: Duration,
    pub bytes: usize,
    pub best: Option<VoterLinks>,
}

impl LinkMeasurement {
    /// Whether this measurement can be reused instead of a new one with pings of `bytes`.
    pub(super) fn is_valid(&self, bytes: usize, now: Duration, timeouts: &Timeouts) -> bool {
        now < self.measured_at + timeouts.link_measurement_ttl && bytes <= self.bytes * 4
    }
}

/// Exponential backoff between the leadership transfers that this member makes because of slow
/// links, counted since startup. It keeps leader changes rare even if the measurements are wrong on
/// all members.
#[derive(Default)]
pub(in crate::raft) struct TransferBackoff {
    transfers: u32,
    paused_until: Duration,
}

impl TransferBackoff {
    pub(super) fn may_transfer(&self, now: Duration) -> bool {
        now >= self.paused_until
    }

    pub(super) fn record_transfer(&mut self, now: Duration, timeouts: &Timeouts) {
        self.paused_until = now + timeouts.link_measurement_ttl * (1 << self.transfers);
        self.transfers = (self.transfers + 1).min(MAX_BACKOFF_DOUBLINGS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slow_link_threshold_scales_with_latency_and_load() {
        // Times are in milliseconds. The other voter's ping has 1,000 bytes.
        for (case, round_trip, transfer_time, bytes, limit) in [
            ("the others share a zone", 1, 0, 1_000, 36),
            ("all are distant", 40, 0, 1_000, 120),
            ("all links are narrow, and idle", 0, 125, 1_000, 375),
            ("all links are narrow, and the leader's are full", 0, 125, 8_000, 3_000),
        ] {
            let [round_trip, transfer_time] =
                [round_trip, transfer_time].map(Duration::from_millis);
            let candidate = VoterLinks { id: 2, round_trip, transfer_time, bytes: 1_000 };
            assert_eq!(
                candidate.slow_threshold(bytes, &Timeouts::etcd_defaults()).as_millis(),
                limit,
                "{case}"
            );
        }
    }

    #[test]
    fn the_backoff_between_transfers_doubles() {
        let mut backoff = TransferBackoff::default();
        for pause in [30, 60, 120, 240, 480, 960, 960] {
            backoff.record_transfer(Duration::ZERO, &Timeouts::etcd_defaults());
            let end = (0..1_000).find(|now| backoff.may_transfer(Duration::from_secs(*now)));
            assert_eq!(end, Some(pause));
        }
    }
}
