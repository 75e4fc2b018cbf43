//! Directed runs in which members fall behind on applying entries or expiring leases, or watchers
//! fall behind on reading. Their clients and checks are in `crate::backlog`.
//!
//! As in `races`, these runs are selected by the seed modulo 64, and use their own random number
//! generator.

use coracle_core::platform::SplitMix64;

use super::{Plan, WARM_UP_MS, draw_victim};
use crate::fault::{Fault, FaultKind, Victim, log_uniform};

/// Each situation occurs once in this many consecutive seeds.
const SEED_MODULUS: u64 = 64;
/// Seeds with these remainders get slow backends in addition to their other faults.
const SLOW_BACKEND_REMAINDERS: [u64; 6] = [31, 32, 34, 35, 62, 63];
/// When the first fault or load begins, in milliseconds.
pub(crate) const FIRST_FAULT_MS: u64 = 8_000;
/// The time between two rounds of faults.
const FAULT_PERIOD_MS: u64 = 20_000;
/// How long the follower of [`Backlog::ReturningFollower`] is down, and how long it then runs
/// before the next round. The leader may wait 18 s before it resends a lost megabyte of entries.
const OUTAGE_MS: u64 = 30_000;
const CATCH_UP_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backlog {
    /// The leader is killed while all members spend longer than a lease's TTL applying expensive
    /// entries.
    SlowSuccessor,
    /// Expensive entries block the apply loop, and more individually committed entries than the
    /// backlog limit queue up behind them: first at the leader, then at both followers.
    QueuedWrites,
    /// Watchers read slowly, while clients delete, compact and defragment.
    SlowWatchers,
    /// The history that slow watchers have not read yet would exceed the quota.
    WatchersAtQuota,
    /// Clients grant short leases at all members, faster than the leader can revoke them.
    GrantStorm,
    /// A follower is down while clients write and compact several times the quota, and then catches
    /// up from the log.
    ReturningFollower,
}

impl Backlog {
    pub(super) fn from_seed(seed: u64) -> Option<Backlog> {
        match seed % SEED_MODULUS {
            53 => Some(Backlog::SlowSuccessor),
            54 => Some(Backlog::QueuedWrites),
            55 => Some(Backlog::SlowWatchers),
            56 => Some(Backlog::WatchersAtQuota),
            57 => Some(Backlog::GrantStorm),
            60 => Some(Backlog::ReturningFollower),
            _ => None,
        }
    }

    /// Replaces the faults of `plan`, and the settings that the situation depends on.
    pub(super) fn apply(self, plan: &mut Plan, minutes: f64) {
        let random = &mut SplitMix64(plan.seed ^ 0xbac1);
        plan.set_situation(self);
        plan.backlog = Some(self);
        plan.duration_ms = (minutes * 60_000.0) as u64;
        plan.checks_liveness = false;
        plan.has_users = false;
        (plan.clients, plan.think_time_ms) = (4, 200);
        let settings = &mut plan.settings;
        (settings.nodes, settings.heartbeat_ms, settings.election_ms) = (3, 100, 1_000);
        settings.network.delay_us = 200 + random.next_below(500) as u32;
        settings.network.jitter_us = settings.network.delay_us / 4;
        settings.disk_latency_us = 200;
        // Avoid snapshots, because a member that installs one may cancel its watchers.
        settings.snapshot_count = 5_000;
        let tuning = &mut settings.tuning;
        tuning.catchup_entries = Some(5_000);
        tuning.segment_bytes = 1 << 20;
        (tuning.pre_vote, tuning.quota_bytes, tuning.batch_interval_ms) = (true, 0, 100);
        // With low limits, an entry with three operations counts as expensive.
        tuning.low_limits = true;
        tuning.low_backlog_limits = true;
        match self {
            Backlog::SlowSuccessor => {}
            // Use a longer election timeout, because a leader transfers leadership after five
            // election timeouts without progress.
            Backlog::QueuedWrites => {
                settings.election_ms = 2_000;
                plan.expected_leader = Some(super::ExpectedLeader::SameLeader);
            }
            Backlog::SlowWatchers => (plan.clients, plan.compacts_deletions) = (8, true),
            Backlog::WatchersAtQuota => {
                (plan.clients, plan.compacts_deletions) = (8, true);
                tuning.quota_bytes = 400_000;
            }
            Backlog::GrantStorm => {
                tuning.low_limits = false;
                settings.disk_latency_us = 80_000 + random.next_below(40_000) as u32;
            }
            Backlog::ReturningFollower => {
                (plan.clients, plan.compacts_deletions) = (8, true);
                // The running members must stay far below this, even if the clients happen not to
                // compact for some seconds.
                tuning.quota_bytes = 800_000;
                // Members keep as much log as the quota or one segment. It must cover the outage,
                // or the follower receives a snapshot instead.
                tuning.segment_bytes = 8 << 20;
                // The limits decide how many entries arrive at once, and how many revisions a step
                // of a compaction removes.
                tuning.low_limits = random.chance(50);
            }
        }
        let period = match self {
            Backlog::ReturningFollower => OUTAGE_MS + CATCH_UP_MS,
            _ => FAULT_PERIOD_MS,
        };
        let starts =
            (FIRST_FAULT_MS..plan.duration_ms.saturating_sub(period)).step_by(period as usize);
        plan.faults =
            starts.enumerate().flat_map(|(round, start)| self.faults(round, start)).collect();
    }

    fn faults(self, round: usize, begin: u64) -> Vec<Fault> {
        let slow = |victim, length| Fault {
            kind: FaultKind::SlowBackend,
            victim,
            begin,
            end: begin + length,
            amount: 1_000,
        };
        match self {
            Backlog::SlowSuccessor => {
                let mut faults =
                    Vec::from_iter((0..3).map(|index| slow(Victim::Node(index), 9_000)));
                let kind = if round.is_multiple_of(2) { FaultKind::Crash } else { FaultKind::Exit };
                faults.push(Fault { kind, begin: begin + 500, ..slow(Victim::Leader, 9_000) });
                faults
            }
            Backlog::QueuedWrites if round.is_multiple_of(2) => vec![slow(Victim::Leader, 7_000)],
            Backlog::QueuedWrites => {
                [0, 1].map(|index| slow(Victim::Follower(index), 7_000)).into()
            }
            Backlog::ReturningFollower => {
                let victim = Victim::Follower((round % 2) as u8);
                let end = begin + OUTAGE_MS;
                vec![Fault { kind: FaultKind::Crash, victim, begin, end, amount: 0 }]
            }
            Backlog::SlowWatchers | Backlog::WatchersAtQuota | Backlog::GrantStorm => Vec::new(),
        }
    }
}

/// Adds slow backends to some of the plans without silent data loss.
pub(super) fn add_slow_backends(plan: &mut Plan) {
    let has_silent_loss = plan.faults.iter().any(|fault| fault.kind.loses_data_silently());
    if !SLOW_BACKEND_REMAINDERS.contains(&(plan.seed % SEED_MODULUS)) || has_silent_loss {
        return;
    }
    let random = &mut SplitMix64(plan.seed ^ 0x510b);
    let mut begin = WARM_UP_MS;
    loop {
        begin += log_uniform(random, 500, 10_000);
        let end = begin + log_uniform(random, 500, 10_000);
        if end >= plan.duration_ms {
            break;
        }
        let (victim, amount) = (draw_victim(50, random), log_uniform(random, 5, 1_000) as u32);
        plan.faults.push(Fault { kind: FaultKind::SlowBackend, begin, end, victim, amount });
    }
    plan.faults.sort_by_key(|fault| fault.begin);
}
