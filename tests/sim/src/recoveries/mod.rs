//! Recovery runs: an operator restores, forces, copies and wipes members under partitions, both as
//! the manual says and at the wrong moments.
//!
//! A recovery may lose writes, so the linearizability checker cannot span one. These runs have
//! their own clients, and check that no loss is silent and that no revision is used twice.
//!
//! | module | contents |
//! |---|---|
//! | `machines` | the members' processes and disks, and the network |
//! | `clients` | writers, readers and watchers |
//! | `ledger` | what the clients have seen and the members have reported, and its checks |
//! | `episodes` | the failures, and what the operator does about each |
//! | `operator` | the operator's tools, and the checks and the repair after each episode |
//!
//! # Exemptions
//!
//! No member can know the following, so no run contains them or checks their consequences:
//!
//! - A block-level rollback, which keeps the files' identities. [Other runs](crate::plan) have it.
//! - The wipe of all members, and the revisions that follow `--force-bootstrap`.
//! - With a wrong clock, the revisions of an earlier recovery whose data was discarded. A run with
//!   wrong clocks therefore has one recovery.
//! - That a watcher's revision is from a second cluster, which was forced during a partition.

mod clients;
mod episodes;
mod ledger;
mod machines;
mod operator;

use std::fmt;

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{NodeNumber, Tuning};

use self::operator::Operator;
use crate::fault::log_uniform;
use crate::panics::catch;
use crate::plan::kebab_case;
use crate::violation::{Property, Violation};

/// The name by which `--with` selects all recovery runs.
const FEATURE: &str = "recoveries";
const DAY_MS: u64 = 86_400_000;
/// The laboratory's clock starts this long before 2027, from which revisions are counted.
const YEAR_MS: u64 = 365 * DAY_MS;

/// A failure, and the operator's response. The functions in `episodes.rs` describe them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpisodeKind {
    Restore,
    RestoreTwice,
    ForcedSurvivor,
    ForcedBesideMajority,
    CopiedDirectories,
    WipedDirectories,
    LostRecords,
    PowerFailure,
}

/// Copies have the most variants, so they are drawn twice as often.
const EPISODE_KINDS: [EpisodeKind; 9] = [
    EpisodeKind::Restore,
    EpisodeKind::RestoreTwice,
    EpisodeKind::ForcedSurvivor,
    EpisodeKind::ForcedBesideMajority,
    EpisodeKind::CopiedDirectories,
    EpisodeKind::CopiedDirectories,
    EpisodeKind::WipedDirectories,
    EpisodeKind::LostRecords,
    EpisodeKind::PowerFailure,
];

/// An episode starts from a healthy cluster, and has its own random numbers. So a plan still makes
/// sense without any of its episodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Episode {
    pub kind: EpisodeKind,
    pub seed: u64,
}

/// The input of a recovery run. The same plan always gives the same run.
#[derive(Clone, Debug, PartialEq)]
pub struct RecoveryPlan {
    pub seed: u64,
    pub nodes: NodeNumber,
    pub episodes: Vec<Episode>,
    election_ms: u32,
    snapshot_count: u32,
    delay_us: u64,
    disk_latency_us: u32,
    tuning: Tuning,
    self_healing: bool,
    /// For each machine, how far its wall clock is ahead of the laboratory's.
    clocks_ahead_ms: Vec<u64>,
    has_wrong_clocks: bool,
}

/// The result of a recovery run.
#[derive(Debug, Default, PartialEq)]
pub struct RecoveryOutcome {
    /// The first violation, which ends the run.
    pub violation: Option<Violation>,
    pub acknowledged_writes: usize,
    /// The operator's actions, and the members' logs.
    pub trace: String,
}

impl RecoveryPlan {
    /// The plan for `seed`. If `nodes` is `None`, the seed also determines the number of nodes.
    pub fn draw(seed: u64, nodes: Option<NodeNumber>) -> RecoveryPlan {
        let random = &mut SplitMix64(seed ^ 0x4ec0_7e41);
        let drawn = [1, 3, 3, 3, 3, 5][random.next_below(6) as usize];
        let nodes = nodes.unwrap_or(drawn);
        let has_wrong_clocks = random.chance(20);
        let today = YEAR_MS + log_uniform(random, 1, 10_000) * DAY_MS;
        let clock = |_| match has_wrong_clocks {
            true => [0, 0, today, today + YEAR_MS][random.next_below(4) as usize],
            false => today + random.next_below(200),
        };
        let clocks_ahead_ms = (0..nodes).map(clock).collect();
        let mut kinds = EPISODE_KINDS.to_vec();
        kinds.retain(|kind| kind.is_possible(nodes, has_wrong_clocks));
        let episode = |_| Episode {
            kind: kinds[random.next_below(kinds.len() as u64) as usize],
            seed: random.next_u64(),
        };
        let episodes = (0..if has_wrong_clocks { 1 } else { 3 }).map(episode).collect();
        let tuning = Tuning {
            segment_bytes: log_uniform(random, 4 * 1024, 256 * 1024) as u32,
            pre_vote: random.chance(85),
            batch_interval_ms: log_uniform(random, 50, 5_000) as u32,
            low_limits: random.chance(30),
            loses_unsynced: true,
            compare_seconds: Some(7),
            bootstraps: true,
            ..Tuning::default()
        };
        RecoveryPlan {
            seed,
            nodes,
            episodes,
            election_ms: 300 + random.next_below(300) as u32,
            snapshot_count: log_uniform(random, 20, 5_000) as u32,
            delay_us: log_uniform(random, 200, 10_000),
            disk_latency_us: log_uniform(random, 100, 10_000) as u32,
            tuning,
            self_healing: random.chance(50),
            clocks_ahead_ms,
            has_wrong_clocks,
        }
    }

    /// Whether `--with` selects recovery runs by `name`.
    pub fn is_feature(name: &str) -> bool {
        name == FEATURE || EPISODE_KINDS.iter().any(|kind| kind.to_string() == name)
    }

    /// Whether the plan has the feature `name`.
    pub fn has_feature(&self, name: &str) -> bool {
        name == FEATURE || self.episodes.iter().any(|episode| episode.kind.to_string() == name)
    }

    /// Runs the plan. A panic counts as a violation.
    pub fn run(&self) -> RecoveryOutcome {
        catch(|| Operator::new(self).run()).unwrap_or_else(|message| RecoveryOutcome {
            violation: Some(Violation::new(Property::NoPanic, message)),
            ..RecoveryOutcome::default()
        })
    }

    /// Removes the episodes without which the run still violates `property`.
    pub fn shrink(&self, property: Property) -> RecoveryPlan {
        let mut minimal = self.clone();
        for index in (0..self.episodes.len()).rev() {
            let mut candidate = minimal.clone();
            candidate.episodes.remove(index);
            if candidate.run().violation.is_some_and(|found| found.property == property) {
                minimal = candidate;
            }
        }
        minimal
    }
}

impl EpisodeKind {
    fn is_possible(self, nodes: NodeNumber, has_wrong_clocks: bool) -> bool {
        match self {
            EpisodeKind::RestoreTwice => !has_wrong_clocks,
            EpisodeKind::ForcedBesideMajority | EpisodeKind::WipedDirectories => nodes >= 3,
            _ => true,
        }
    }
}

impl fmt::Display for EpisodeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&kebab_case(self))
    }
}
