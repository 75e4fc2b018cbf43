//! Directed runs for bugs that occur only within a narrow time window. They repeat their faults in
//! an otherwise healthy cluster, so that one run hits the window several times.
//!
//! These runs are selected by the seed modulo 64, so any 64 consecutive seeds cover all scenarios.
//! They use their own random number generator, so that changing this module does not affect other
//! runs.

use coracle_core::platform::SplitMix64;

use super::Plan;
use crate::fault::{Fault, FaultKind, Victim};

/// Each situation occurs once in this many consecutive seeds.
const SEED_MODULUS: u64 = 64;
/// When the first fault begins.
const FIRST_FAULT_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Situation {
    /// Only the leader and one follower have the latest writes, and that follower's disk is rolled
    /// back to an older copy. The follower can query the leader, but the leader cannot send it
    /// entries.
    OlderCopyVotes,
    /// The responses to a follower's ReadIndex requests are in flight for a long time, while the
    /// others commit writes and more reads arrive.
    SlowReadIndex,
    /// The leader is killed while it revokes a lease. With slow disks, the new leader confirms its
    /// leadership well before it applies the revocation, and clients renew the lease in between.
    UnappliedRevocation,
    /// A follower repeatedly loses power, often between a write to its log and the sync.
    TornLogs,
    /// A leader is isolated with entries that its successor overwrites. All members then restart.
    ReplacedEntries,
    /// The other members commit a leader's entries without the leader learning of it. The old
    /// leader then receives a snapshot that covers these entries, while their clients are still
    /// waiting.
    SupersededProposals,
    /// Watchers begin at compacted revisions, many of which are deletions. There are no faults.
    CompactedDeletions,
    /// With slow disks, clients renew a lease at the leader while it revokes that lease.
    RenewedWhileRevoked,
    /// The log has small segments and is purged often, and a follower restarts repeatedly.
    PurgedSegments,
}

impl Situation {
    pub(super) fn from_seed(seed: u64) -> Option<Situation> {
        match seed % SEED_MODULUS {
            18 => Some(Situation::OlderCopyVotes),
            20 => Some(Situation::SlowReadIndex),
            22 => Some(Situation::UnappliedRevocation),
            26 => Some(Situation::TornLogs),
            38 => Some(Situation::ReplacedEntries),
            41 => Some(Situation::SupersededProposals),
            43 => Some(Situation::CompactedDeletions),
            46 => Some(Situation::RenewedWhileRevoked),
            51 => Some(Situation::PurgedSegments),
            _ => None,
        }
    }

    /// Replaces the faults of `plan`, and the settings that the situation depends on.
    pub(super) fn apply(self, plan: &mut Plan) {
        let random = &mut SplitMix64(plan.seed ^ 0x9a44);
        plan.set_situation(self);
        let settings = &mut plan.settings;
        settings.nodes = 3;
        settings.heartbeat_ms = 100;
        settings.election_ms = 1_000;
        settings.network.delay_us = 1_000 + random.next_below(4_000) as u32;
        settings.network.jitter_us = settings.network.delay_us / 4;
        settings.disk_latency_us = 1_000;
        settings.tuning.pre_vote = true;
        settings.tuning.lease_reads = false;
        settings.tuning.low_limits = false;
        settings.tuning.quota_bytes = 0;
        plan.clients = 8;
        plan.think_time_ms = 200;
        plan.has_users = false;
        plan.faults.clear();
        let period = match self {
            Situation::OlderCopyVotes => 12_000,
            Situation::SlowReadIndex => 10_000,
            Situation::UnappliedRevocation => 4_000,
            Situation::TornLogs => 700,
            Situation::ReplacedEntries => 9_000,
            Situation::SupersededProposals => 3_000,
            Situation::CompactedDeletions => plan.duration_ms.max(1),
            Situation::RenewedWhileRevoked | Situation::PurgedSegments => 2_000,
        };
        match self {
            // Many clients must wait at the slow follower at the same time.
            Situation::SlowReadIndex => plan.clients = 16,
            Situation::UnappliedRevocation | Situation::RenewedWhileRevoked => {
                settings.disk_latency_us = 100_000 + random.next_below(50_000) as u32;
            }
            // Flush and snapshot rarely, so that most disk operations, and thus most power losses,
            // hit the log.
            Situation::TornLogs => {
                settings.tuning.batch_interval_ms = 5_000;
                settings.snapshot_count = 5_000;
            }
            // Avoid snapshots, which would purge the overwritten entries from the log.
            Situation::ReplacedEntries => settings.snapshot_count = 5_000,
            // The next leader must have purged the entries before their clients time out.
            Situation::SupersededProposals => {
                settings.heartbeat_ms = 30;
                settings.election_ms = 300;
                settings.snapshot_count = 2;
                settings.tuning.catchup_entries = Some(0);
                plan.clients = 12;
            }
            // With low limits, watchers read older revisions from the store and not from memory.
            Situation::CompactedDeletions => {
                settings.tuning.low_limits = true;
                plan.compacts_deletions = true;
            }
            Situation::PurgedSegments => {
                settings.snapshot_count = 20;
                settings.tuning.catchup_entries = Some(5);
                settings.tuning.segment_bytes = 4 * 1024;
            }
            Situation::OlderCopyVotes => {}
        }
        for start in
            (FIRST_FAULT_MS..plan.duration_ms.saturating_sub(period)).step_by(period as usize)
        {
            plan.faults.extend(self.faults(start, random));
        }
    }

    fn faults(self, start: u64, random: &mut SplitMix64) -> Vec<Fault> {
        let fault = |kind, victim, begin, end| Fault {
            kind,
            victim,
            begin: start + begin,
            end: start + end,
            amount: 0,
        };
        match self {
            // The copy is restored after 3 s, when all three members run again under the same
            // leader.
            Situation::OlderCopyVotes => vec![
                fault(FaultKind::PutBack, Victim::Follower(0), 0, 6_000),
                fault(FaultKind::Crash, Victim::Follower(1), 500, 2_600),
                fault(FaultKind::NotDialling, Victim::Leader, 2_500, 8_000),
            ],
            Situation::SlowReadIndex => {
                let amount = 150 + random.next_below(150) as u32;
                vec![Fault { amount, ..fault(FaultKind::SlowLink, Victim::Leader, 0, 9_500) }]
            }
            Situation::UnappliedRevocation => {
                vec![fault(FaultKind::Exit, Victim::RevokingLeader, 0, 3_000)]
            }
            Situation::TornLogs => {
                let amount = random.next_below(6) as u32;
                vec![Fault { amount, ..fault(FaultKind::PowerLoss, Victim::Follower(0), 0, 300) }]
            }
            Situation::ReplacedEntries => {
                let crash = |index| fault(FaultKind::Crash, Victim::Node(index), 5_000, 5_500);
                vec![
                    fault(FaultKind::Isolate, Victim::Leader, 0, 3_000),
                    crash(0),
                    crash(1),
                    crash(2),
                ]
            }
            // Drop the leader's incoming messages first and its outgoing ones later, so that its
            // entries still reach the followers for a while.
            Situation::SupersededProposals => vec![
                fault(FaultKind::Deaf, Victim::Leader, 0, 1_500),
                fault(FaultKind::Mute, Victim::Leader, 250, 1_500),
            ],
            Situation::CompactedDeletions => Vec::new(),
            // A fault with `Victim::RevokingLeader` makes the clients renew the lease.
            Situation::RenewedWhileRevoked => {
                vec![Fault {
                    amount: 300,
                    ..fault(FaultKind::SlowDisk, Victim::RevokingLeader, 0, 1_900)
                }]
            }
            Situation::PurgedSegments => vec![fault(FaultKind::Crash, Victim::Follower(0), 0, 200)],
        }
    }
}
