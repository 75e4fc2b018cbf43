//! Directed runs for mistakes that show only within a narrow window of time. They repeat their
//! faults in an otherwise healthy cluster, so that one run meets the window several times.
//!
//! The seed's remainder selects them, so any 64 consecutive seeds have each. They have their own
//! random numbers, so a change here does not affect the other runs.

use coracle_core::platform::SplitMix64;

use super::Plan;
use crate::fault::{Fault, Kind, Victim};

/// Among this many consecutive seeds, one has each situation.
const SEEDS: u64 = 64;
/// When the first fault begins.
const FIRST: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Situation {
    /// Only the leader and one follower have the latest writes, and the follower gets an older copy
    /// of its disk. It can ask the leader, but the leader cannot send it entries.
    OlderCopyVotes,
    /// The answers to a follower's requests for a read index are under way for a long time, while
    /// the others commit writes and further reads arrive.
    SlowReadIndex,
    /// The leader is killed while it revokes a lease. With slow disks, its successor is confirmed
    /// well before it applies that entry, and clients renew the lease meanwhile.
    UnappliedRevocation,
    /// A follower loses its power again and again, often between a write to its log and the sync.
    TornLogs,
    /// A leader is cut off with entries that the next one replaces. All members then restart.
    ReplacedEntries,
    /// The others commit a leader's entries without its knowledge. It soon receives a snapshot in
    /// their place, while their clients still wait.
    SupersededProposals,
    /// Watchers begin at compacted revisions, many of which are deletions. There are no faults.
    CompactedDeletions,
    /// With slow disks, clients renew a lease at the leader while it revokes that lease.
    RenewedWhileRevoked,
    /// The log has small segments and is purged often, and a follower restarts again and again.
    PurgedSegments,
}

impl Situation {
    pub(super) fn of(seed: u64) -> Option<Situation> {
        match seed % SEEDS {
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
        plan.name_situation(self);
        let settings = &mut plan.settings;
        settings.nodes = 3;
        settings.heartbeat_ms = 100;
        settings.election_ms = 1_000;
        settings.network.delay_us = 1_000 + random.below(4_000) as u32;
        settings.network.jitter_us = settings.network.delay_us / 4;
        settings.disk_latency_us = 1_000;
        settings.tuning.pre_vote = true;
        settings.tuning.lease_reads = false;
        settings.tuning.low_limits = false;
        settings.tuning.quota_bytes = 0;
        plan.clients = 8;
        plan.pause = 200;
        plan.has_users = false;
        plan.faults.clear();
        let period = match self {
            Situation::OlderCopyVotes => 12_000,
            Situation::SlowReadIndex => 10_000,
            Situation::UnappliedRevocation => 4_000,
            Situation::TornLogs => 700,
            Situation::ReplacedEntries => 9_000,
            Situation::SupersededProposals => 3_000,
            Situation::CompactedDeletions => plan.millis.max(1),
            Situation::RenewedWhileRevoked | Situation::PurgedSegments => 2_000,
        };
        match self {
            // Many clients must wait at the slow follower at the same time.
            Situation::SlowReadIndex => plan.clients = 16,
            Situation::UnappliedRevocation | Situation::RenewedWhileRevoked => {
                settings.disk_latency_us = 100_000 + random.below(50_000) as u32;
            }
            // Most operations of the disk are then those of the log.
            Situation::TornLogs => {
                settings.tuning.batch_interval_ms = 5_000;
                settings.snapshot_count = 5_000;
            }
            // A snapshot would purge the replaced entries.
            Situation::ReplacedEntries => settings.snapshot_count = 5_000,
            // The next leader must have purged the entries before their clients give up.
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
        for start in (FIRST..plan.millis.saturating_sub(period)).step_by(period as usize) {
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
            // The copy is put back after 3 s, when all three run again and the leader still leads.
            Situation::OlderCopyVotes => vec![
                fault(Kind::PutBack, Victim::Follower(0), 0, 6_000),
                fault(Kind::Crash, Victim::Follower(1), 500, 2_600),
                fault(Kind::NotDialling, Victim::Leader, 2_500, 8_000),
            ],
            Situation::SlowReadIndex => {
                let amount = 150 + random.below(150) as u32;
                vec![Fault { amount, ..fault(Kind::SlowLink, Victim::Leader, 0, 9_500) }]
            }
            Situation::UnappliedRevocation => {
                vec![fault(Kind::Exit, Victim::RevokingLeader, 0, 3_000)]
            }
            Situation::TornLogs => {
                let amount = random.below(6) as u32;
                vec![Fault { amount, ..fault(Kind::PowerLoss, Victim::Follower(0), 0, 300) }]
            }
            Situation::ReplacedEntries => {
                let crash = |place| fault(Kind::Crash, Victim::Node(place), 5_000, 5_500);
                vec![fault(Kind::Isolate, Victim::Leader, 0, 3_000), crash(0), crash(1), crash(2)]
            }
            // The leader's entries still reach the others at first.
            Situation::SupersededProposals => vec![
                fault(Kind::Deaf, Victim::Leader, 0, 1_500),
                fault(Kind::Mute, Victim::Leader, 250, 1_500),
            ],
            Situation::CompactedDeletions => Vec::new(),
            // A fault of the revoking leader makes the clients renew the lease.
            Situation::RenewedWhileRevoked => {
                vec![Fault {
                    amount: 300,
                    ..fault(Kind::SlowDisk, Victim::RevokingLeader, 0, 1_900)
                }]
            }
            Situation::PurgedSegments => vec![fault(Kind::Crash, Victim::Follower(0), 0, 200)],
        }
    }
}
