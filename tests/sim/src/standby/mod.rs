//! Standby runs: a primary and its standby serve clients under faults at both sites and on the link
//! between them, while an operator switches over, fails over, and replaces the primary.
//!
//! | module | contents |
//! |---|---|
//! | `machines` | the processes and disks of both sites, and the queue of events |
//! | `calls`, `rpc` | client calls in transit, and both of their ends |
//! | `faults` | the faults of members, of a site's network, and of the link |
//! | `ledger` | every revision, with which each state of each member is compared |
//! | `clients`, `workload`, `watchers` | the clients of both sites |
//! | `records` | what the clients have seen, for the linearizability and watch checkers |
//! | `operator`, `convergence`, `snapshots` | the operator's tools and checks |
//! | `episodes`, `replacement` | what happens in a run |

mod calls;
mod clients;
mod convergence;
mod episodes;
mod faults;
mod ledger;
mod machines;
mod operator;
mod records;
mod replacement;
mod rpc;
mod snapshots;
mod watchers;
mod workload;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Index, IndexMut};

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{NodeNumber, Tuning};

use self::operator::Operator;
use crate::fault::log_uniform;
use crate::panics::catch;
use crate::plan::kebab_case;
use crate::violation::{Property, Violation};

/// The name by which `--with` selects all standby runs.
const FEATURE: &str = "standby";
const EPISODES: usize = 3;

/// What happens to a primary and its standby. The functions of the same names describe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpisodeKind {
    PassingCompaction,
    Drill,
    InterruptedSwitchover,
    Failover,
    ReplacedPrimary,
    DisguisedPrimary,
}

/// The kinds with the most variants are drawn more often.
const EPISODE_KINDS: [EpisodeKind; 9] = [
    EpisodeKind::PassingCompaction,
    EpisodeKind::Drill,
    EpisodeKind::InterruptedSwitchover,
    EpisodeKind::InterruptedSwitchover,
    EpisodeKind::InterruptedSwitchover,
    EpisodeKind::Failover,
    EpisodeKind::Failover,
    EpisodeKind::ReplacedPrimary,
    EpisodeKind::DisguisedPrimary,
];

/// An episode starts when both sites have converged, and has its own random numbers. So a plan
/// still makes sense without any of its episodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Episode {
    pub kind: EpisodeKind,
    pub seed: u64,
}

/// The input of a standby run. The same plan always gives the same run.
#[derive(Clone, Debug, PartialEq)]
pub struct StandbyPlan {
    pub seed: u64,
    pub episodes: Vec<Episode>,
    nodes: BySite<NodeNumber>,
    /// The release of etcd that the first primary imitates, if any.
    etcd_version: Option<&'static str>,
    has_auth: bool,
    /// Whether a standby has a client certificate instead of a password.
    has_certificate: bool,
    election_ms: u32,
    snapshot_count: u32,
    /// The one-way delays within a site, and between the sites.
    delay_us: u64,
    link_delay_us: u64,
    disk_latency_us: u32,
    tuning: Tuning,
}

/// The result of a standby run.
#[derive(Debug, Default, PartialEq)]
pub struct StandbyOutcome {
    /// The first violation, which ends the run.
    pub violation: Option<Violation>,
    /// How often each notable event has happened, such as an undone switchover.
    pub counts: BTreeMap<&'static str, u64>,
    /// The operator's actions, the faults, and the members' logs.
    pub trace: String,
}

/// The first primary is in the east.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Site {
    East,
    West,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct BySite<T>([T; 2]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Address {
    site: Site,
    node: NodeNumber,
}

impl StandbyPlan {
    /// The plan for `seed`. If `nodes` is `None`, the seed also determines the size of each site.
    pub fn draw(seed: u64, nodes: Option<NodeNumber>) -> StandbyPlan {
        let random = &mut SplitMix64(seed ^ 0x57a4_db11);
        let sizes = Site::ALL.map(|_| nodes.unwrap_or(pick(random, &[1, 1, 3, 3, 3, 3, 3, 5])));
        let episode = |_| Episode { kind: pick(random, &EPISODE_KINDS), seed: random.next_u64() };
        let episodes = (0..EPISODES).map(episode).collect();
        let tuning = Tuning {
            segment_bytes: log_uniform(random, 16 * 1024, 256 * 1024) as u32,
            pre_vote: random.chance(85),
            batch_interval_ms: log_uniform(random, 100, 5_000) as u32,
            low_limits: random.chance(70),
            loses_unsynced: true,
            compare_seconds: Some(7),
            bootstraps: true,
            ..Tuning::default()
        };
        StandbyPlan {
            seed,
            episodes,
            nodes: BySite(sizes),
            etcd_version: pick(random, &[None, None, None, Some("3.5.10"), Some("3.7.1")]),
            has_auth: random.chance(40),
            has_certificate: random.chance(30),
            election_ms: 500 + random.next_below(500) as u32,
            snapshot_count: log_uniform(random, 20, 5_000) as u32,
            delay_us: log_uniform(random, 200, 5_000),
            link_delay_us: log_uniform(random, 500, 50_000),
            disk_latency_us: log_uniform(random, 100, 5_000) as u32,
            tuning,
        }
    }

    /// Whether `--with` selects standby runs by `name`.
    pub fn is_feature(name: &str) -> bool {
        name == FEATURE || EPISODE_KINDS.iter().any(|kind| kind.to_string() == name)
    }

    /// Whether the plan has the feature `name`.
    pub fn has_feature(&self, name: &str) -> bool {
        name == FEATURE || self.episodes.iter().any(|episode| episode.kind.to_string() == name)
    }

    /// Runs the plan. A panic counts as a violation.
    pub fn run(&self) -> StandbyOutcome {
        catch(|| Operator::new(self).run()).unwrap_or_else(|message| StandbyOutcome {
            violation: Some(Violation::new(Property::NoPanic, message)),
            ..StandbyOutcome::default()
        })
    }

    /// Removes the episodes without which the run still violates `property`.
    pub fn shrink(&self, property: Property) -> StandbyPlan {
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

/// One of `choices`, which must not be empty.
fn pick<T: Copy>(random: &mut SplitMix64, choices: &[T]) -> T {
    choices[random.next_below(choices.len() as u64) as usize]
}

impl Site {
    const ALL: [Site; 2] = [Site::East, Site::West];

    fn other(self) -> Site {
        match self {
            Site::East => Site::West,
            Site::West => Site::East,
        }
    }
}

impl<T> Index<Site> for BySite<T> {
    type Output = T;

    fn index(&self, site: Site) -> &T {
        &self.0[site as usize]
    }
}

impl<T> IndexMut<Site> for BySite<T> {
    fn index_mut(&mut self, site: Site) -> &mut T {
        &mut self.0[site as usize]
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", kebab_case(self.site), self.node)
    }
}

impl fmt::Display for EpisodeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&kebab_case(self))
    }
}
