//! Decides whether a leader's links are much worse than those between the others (rule 20).
//!
//! The leader's links carry all entries, and the others' links are idle. A plain comparison would
//! therefore find every busy leader bad, and the leadership would circle. So the leader computes
//! how long the others' links would take *with its load*.

use std::time::Duration;

use crate::raft::timeouts::Timeouts;

/// How many times slower the leader's links must be.
const FACTOR: u32 = 3;
/// How often the pause between two hand-overs doubles.
const DOUBLINGS: u32 = 5;

/// How fast another voter reaches a majority without the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rival {
    pub id: u64,
    pub round_trip: Duration,
    /// How much longer a ping of `bytes` takes.
    pub transfer: Duration,
    pub bytes: usize,
}

impl Rival {
    /// The leader's links are bad if they need longer than this for `bytes`.
    pub(super) fn limit(&self, bytes: usize, timeouts: &Timeouts) -> Duration {
        let share = bytes as f64 / self.bytes.max(1) as f64;
        let expected = self.round_trip + self.transfer.mul_f64(share);
        (expected * FACTOR).max(expected + timeouts.link_margin)
    }
}

/// A measurement of the other voters' links.
#[derive(Clone, Copy)]
pub(super) struct Survey {
    pub at: Duration,
    pub bytes: usize,
    pub best: Option<Rival>,
}

impl Survey {
    /// Whether it can replace a new one with pings of `bytes`.
    pub(super) fn is_valid(&self, bytes: usize, now: Duration, timeouts: &Timeouts) -> bool {
        now < self.at + timeouts.link_memory && bytes <= self.bytes * 4
    }
}

/// This member's hand-overs since its start. If the measurements mislead all members, the pauses
/// still make changes of the leader rare.
#[derive(Default)]
pub(in crate::raft) struct LinkHistory {
    hand_overs: u32,
    paused_until: Duration,
}

impl LinkHistory {
    pub(super) fn may_hand_over(&self, now: Duration) -> bool {
        now >= self.paused_until
    }

    pub(super) fn note_hand_over(&mut self, now: Duration, timeouts: &Timeouts) {
        self.paused_until = now + timeouts.link_memory * (1 << self.hand_overs);
        self.hand_overs = (self.hand_overs + 1).min(DOUBLINGS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn how_slow_a_leader_may_be() {
        // Times are in milliseconds. The rival's ping has 1,000 bytes.
        for (case, round_trip, transfer, bytes, limit) in [
            ("the others share a zone", 1, 0, 1_000, 36),
            ("all are distant", 40, 0, 1_000, 120),
            ("all links are narrow, and idle", 0, 125, 1_000, 375),
            ("all links are narrow, and the leader's are full", 0, 125, 8_000, 3_000),
        ] {
            let [round_trip, transfer] = [round_trip, transfer].map(Duration::from_millis);
            let rival = Rival { id: 2, round_trip, transfer, bytes: 1_000 };
            assert_eq!(rival.limit(bytes, &Timeouts::of_etcd()).as_millis(), limit, "{case}");
        }
    }

    #[test]
    fn the_pause_between_hand_overs_doubles() {
        let mut history = LinkHistory::default();
        for pause in [30, 60, 120, 240, 480, 960, 960] {
            history.note_hand_over(Duration::ZERO, &Timeouts::of_etcd());
            let end = (0..1_000).find(|now| history.may_hand_over(Duration::from_secs(*now)));
            assert_eq!(end, Some(pause));
        }
    }
}
