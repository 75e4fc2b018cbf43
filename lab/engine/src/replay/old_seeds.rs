//! What a seed meant in the runs and lessons that were saved before 0.8.0.
//!
//! They name nodes by number and contain lease IDs, but store neither who led nor which lease was
//! meant. Both followed from the random numbers of each process, at positions that this module
//! knows. Lessons still take the order of their nodes from it, so that it does not change with
//! Raft.

use coracle_core::platform::SplitMix64;

use crate::experiment::{BootConfig, ClusterMetadata};
use crate::protocol::{MAX_NODES, NodeNumber, Settings};
use crate::seeds::{derive_seed, process_seed};

/// The random numbers that a process drew, in order.
pub(super) fn draws(seed: u64, node: NodeNumber, incarnation: u32) -> impl Iterator<Item = u64> {
    let mut random =
        SplitMix64(SplitMix64(process_seed(seed, node, incarnation) ^ (1 << 32)).next_u64());
    std::iter::repeat_with(move || random.next_u64())
}

/// The first election of a cluster.
pub(super) struct FirstElection<'a> {
    settings: &'a Settings,
    /// How many times a cluster was started on the same disks before.
    boots: u64,
    nodes: Vec<NodeNumber>,
}

impl FirstElection<'_> {
    pub(super) fn of(boot: &BootConfig) -> FirstElection<'_> {
        let memory = boot.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        match memory {
            None => FirstElection::of_new_cluster(&boot.settings),
            Some(ClusterMetadata { boots, nodes, .. }) => {
                let nodes = nodes.iter().filter(|it| !it.disk_lost).map(|it| it.number).collect();
                FirstElection { settings: &boot.settings, boots, nodes }
            }
        }
    }

    fn of_new_cluster(settings: &Settings) -> FirstElection<'_> {
        FirstElection { settings, boots: 0, nodes: (1..=settings.nodes.min(MAX_NODES)).collect() }
    }

    /// The position of the number that chose a process's first election timeout. A node that
    /// bootstrapped the cluster had drawn one more by then.
    fn first_timeout_position(&self, incarnation: u32) -> usize {
        3 + usize::from(self.boots == 0 && incarnation == 1)
    }

    /// The random part of a timeout, in milliseconds, from a range of `tenths` of the election
    /// timeout.
    fn timeout(&self, node: NodeNumber, position: usize, tenths: u64) -> u64 {
        let mut draws = draws(derive_seed(self.settings.seed, self.boots), node, 1);
        let range = u64::from(self.settings.election_ms) * tenths / 10;
        draws.nth(position).unwrap_or_default() % range.max(1)
    }

    /// Whether a process's first timeout was a short one, which it replaced when it knew a leader.
    fn campaigns_early(&self) -> bool {
        self.settings.tuning.pre_vote && !self.settings.tuning.lease_reads
    }

    fn first_timeout(&self, node: NodeNumber) -> u64 {
        let tenths = if self.campaigns_early() { 8 } else { 9 };
        self.timeout(node, self.first_timeout_position(1), tenths)
    }

    fn winner(&self) -> Option<NodeNumber> {
        self.nodes.iter().copied().min_by_key(|node| self.first_timeout(*node))
    }

    /// How many numbers a process drew for each election that it won.
    pub(super) fn draws_per_win(&self) -> usize {
        3 + usize::from(self.settings.tuning.pre_vote) + usize::from(self.saw_each_round())
    }

    /// Whether a candidate, which polled 20 times per election timeout, saw its pre-vote in
    /// progress.
    fn saw_each_round(&self) -> bool {
        let Settings { election_ms, network, tuning, .. } = self.settings;
        tuning.pre_vote && u64::from(*election_ms) * 50 < u64::from(network.delay_us) * 4
    }

    /// How many numbers a process had drawn when it first knew a leader. The last of them chose
    /// the timeout that it kept until it campaigned.
    pub(super) fn draws_until_settled(&self, node: NodeNumber, incarnation: u32) -> usize {
        let pre_vote = self.settings.tuning.pre_vote;
        let follower =
            self.first_timeout_position(incarnation) + 1 + usize::from(self.campaigns_early());
        let Some(winner) = self.winner().filter(|_| incarnation == 1) else { return follower };
        // The winner's vote request arrived after a round trip and a half.
        let lead = u64::from(self.settings.network.delay_us) * 35 / 10_000;
        match node == winner {
            true => follower + self.draws_per_win() - usize::from(self.campaigns_early()),
            false if pre_vote && self.first_timeout(node) <= self.first_timeout(winner) + lead => {
                follower + 2
            }
            false => follower,
        }
    }

    fn complete(self) -> Settings {
        let mut settings = self.settings.clone();
        settings.leader = settings.leader.or(self.winner());
        if settings.successors.is_empty() {
            settings.successors.clone_from(&self.nodes);
            let timeout = |node| self.timeout(node, self.draws_until_settled(node, 1) - 1, 9);
            settings.successors.sort_by_key(|node| timeout(*node));
        }
        settings
    }
}

/// Fills in [`Settings::leader`] and [`Settings::successors`] from the seed, unless they are set.
pub fn with_seeded_leaders(settings: &Settings) -> Settings {
    FirstElection::of_new_cluster(settings).complete()
}

/// The settings with which a run that was saved before 0.8.0 most likely elects the same leaders.
pub(super) fn migrate_settings(boot: &BootConfig) -> Settings {
    FirstElection::of(boot).complete()
}
