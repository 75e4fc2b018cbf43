//! Directed runs in which members fall behind with applying or expiry, or watchers with reading.
//! Their clients and checks are in `crate::backlog`.
//!
//! As in `narrow`, the seed's remainder selects them, and they have their own random numbers.

use coracle_core::platform::SplitMix64;

use super::{CALM_START, Plan, draw_victim};
use crate::fault::{Fault, Kind, Victim, logarithmic};

/// Among this many consecutive seeds, one has each situation.
const SEEDS: u64 = 64;
/// The seeds with these remainders get slow backends beside their other faults.
const MIXED: [u64; 6] = [31, 32, 34, 35, 62, 63];
/// When the first fault or load begins, in milliseconds.
pub(crate) const FIRST: u64 = 8_000;
/// The time between two rounds of faults.
const PERIOD: u64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backlog {
    /// The leader is killed while all members apply long entries, for longer than a lease lives.
    SlowSuccessor,
    /// More separate commits than the limit queue behind long entries: at the leader, and then at
    /// both followers.
    QueuedWrites,
    /// Watchers read slowly, while clients delete, compact and defragment.
    SlowWatchers,
    /// The history that they have not read would exceed the quota.
    WatchersAtQuota,
    /// Clients grant short leases at all members, faster than the leader can revoke them.
    GrantStorm,
}

impl Backlog {
    pub(super) fn of(seed: u64) -> Option<Backlog> {
        match seed % SEEDS {
            53 => Some(Backlog::SlowSuccessor),
            54 => Some(Backlog::QueuedWrites),
            55 => Some(Backlog::SlowWatchers),
            56 => Some(Backlog::WatchersAtQuota),
            57 => Some(Backlog::GrantStorm),
            _ => None,
        }
    }

    /// Replaces the faults of `plan`, and the settings that the situation depends on.
    pub(super) fn apply(self, plan: &mut Plan, minutes: f64) {
        let random = &mut SplitMix64(plan.seed ^ 0xbac1);
        plan.name_situation(self);
        plan.backlog = Some(self);
        plan.millis = (minutes * 60_000.0) as u64;
        plan.checks_liveness = false;
        plan.has_users = false;
        (plan.clients, plan.pause) = (4, 200);
        let settings = &mut plan.settings;
        (settings.nodes, settings.heartbeat_ms, settings.election_ms) = (3, 100, 1_000);
        settings.network.delay_us = 200 + random.below(500) as u32;
        settings.network.jitter_us = settings.network.delay_us / 4;
        settings.disk_latency_us = 200;
        // A member that installs a snapshot may cancel its watchers.
        settings.snapshot_count = 5_000;
        let tuning = &mut settings.tuning;
        tuning.catchup_entries = Some(5_000);
        tuning.segment_bytes = 1 << 20;
        (tuning.pre_vote, tuning.quota_bytes, tuning.batch_interval_ms) = (true, 0, 100);
        // With low limits, an entry with three operations is a long one.
        tuning.low_limits = true;
        tuning.low_backlog_limits = true;
        match self {
            Backlog::SlowSuccessor => {}
            // A leader rightly hands over after five election timeouts without progress.
            Backlog::QueuedWrites => {
                settings.election_ms = 2_000;
                plan.expects = Some(super::Expected::SameLeader);
            }
            Backlog::SlowWatchers => (plan.clients, plan.compacts_deletions) = (8, true),
            Backlog::WatchersAtQuota => {
                (plan.clients, plan.compacts_deletions) = (8, true);
                tuning.quota_bytes = 400_000;
            }
            Backlog::GrantStorm => {
                tuning.low_limits = false;
                settings.disk_latency_us = 80_000 + random.below(40_000) as u32;
            }
        }
        let starts = (FIRST..plan.millis.saturating_sub(PERIOD)).step_by(PERIOD as usize);
        plan.faults =
            starts.enumerate().flat_map(|(round, start)| self.faults(round, start)).collect();
    }

    fn faults(self, round: usize, begin: u64) -> Vec<Fault> {
        let slow = |victim, length| Fault {
            kind: Kind::SlowBackend,
            victim,
            begin,
            end: begin + length,
            amount: 1_000,
        };
        match self {
            Backlog::SlowSuccessor => {
                let mut faults =
                    Vec::from_iter((0..3).map(|place| slow(Victim::Node(place), 9_000)));
                let kind = if round.is_multiple_of(2) { Kind::Crash } else { Kind::Exit };
                faults.push(Fault { kind, begin: begin + 500, ..slow(Victim::Leader, 9_000) });
                faults
            }
            Backlog::QueuedWrites if round.is_multiple_of(2) => vec![slow(Victim::Leader, 7_000)],
            Backlog::QueuedWrites => {
                [0, 1].map(|place| slow(Victim::Follower(place), 7_000)).into()
            }
            Backlog::SlowWatchers | Backlog::WatchersAtQuota | Backlog::GrantStorm => Vec::new(),
        }
    }
}

/// Adds slow backends to some of the plans that have no deceived member.
pub(super) fn add_slow_backends(plan: &mut Plan) {
    let is_deceived = plan.faults.iter().any(|fault| fault.kind.deceives());
    if !MIXED.contains(&(plan.seed % SEEDS)) || is_deceived {
        return;
    }
    let random = &mut SplitMix64(plan.seed ^ 0x510b);
    let mut begin = CALM_START;
    loop {
        begin += logarithmic(random, 500, 10_000);
        let end = begin + logarithmic(random, 500, 10_000);
        if end >= plan.millis {
            break;
        }
        let (victim, amount) = (draw_victim(50, random), logarithmic(random, 5, 1_000) as u32);
        plan.faults.push(Fault { kind: Kind::SlowBackend, begin, end, victim, amount });
    }
    plan.faults.sort_by_key(|fault| fault.begin);
}
