//! Predicts whether the cluster can commit a write, from its processes, disks and links. The
//! prediction uses their actual state, and does not rely on the nodes' own views, such as who the
//! leader is, because those can be stale.

use coracle_core::trace::Role;

use crate::protocol::{Condition, Lab, NodeNumber, NodeView, PutRejection};
pub use crate::write_risk::WriteRisk;
use crate::write_risk::{link_settings, write_risk};

/// A packet loss rate of 100%, in parts per million.
const TOTAL_LOSS_PPM: u32 = 1_000_000;

/// The predicted result of a write that a client sends now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WritePrediction {
    /// The leader commits the write. It reaches `reachable` voters, including itself, which form a
    /// quorum. If the write may fail at the terminal's default node, `only_through` lists the
    /// voters at which it succeeds.
    Commits { leader: NodeNumber, reachable: usize, only_through: Option<Vec<NodeNumber>> },
    /// The leader reaches a majority, but not reliably or not in time. The write may fail.
    Uncertain { leader: NodeNumber, risk: WriteRisk },
    /// The leader reaches a majority, but the cluster rejects puts.
    Rejected { leader: NodeNumber, rejection: PutRejection },
    /// Some node reaches a quorum, but none of those nodes is the leader. The write waits for an
    /// election.
    AwaitsElection,
    /// No node reaches a quorum. `reachable` is the most voters that any node reaches, including
    /// itself.
    NoQuorum { reachable: usize },
}

/// The voters of the cluster, according to the latest leader.
#[derive(Clone, Debug, PartialEq)]
pub struct Voters<'a> {
    /// The voters that have a node in the laboratory.
    pub nodes: Vec<&'a NodeView>,
    /// The total number of voters.
    pub count: usize,
}

impl Voters<'_> {
    pub fn majority(&self) -> usize {
        self.count / 2 + 1
    }
}

/// The cluster's voters.
pub fn voters(lab: &Lab) -> Voters<'_> {
    let knows = |node: &&NodeView| !node.voters.is_empty();
    // The node with the longest log knows the latest membership, which may not be committed yet.
    let newest = lab.nodes.iter().filter(knows).max_by_key(|node| (node.term, node.last_index));
    let Some(newest) = newest else {
        // No node has started yet.
        return Voters { nodes: lab.nodes.iter().collect(), count: lab.nodes.len() };
    };
    // A node that lost its disk before the web UI was loaded has an unknown member ID. Count it as
    // a voter.
    let votes = |node: &&NodeView| {
        newest.voters.contains(&node.member) || (node.disk_lost && node.member == 0)
    };
    Voters { nodes: lab.nodes.iter().filter(votes).collect(), count: newest.voters.len() }
}

/// Predicts the result of a write that a client sends now.
pub fn predict_write(lab: &Lab) -> WritePrediction {
    let working_voters = || {
        lab.nodes.iter().filter(|node| can_store_writes(node) && node.voters.contains(&node.member))
    };

    // A voter with a later term rejects this leader's messages.
    let leaders = working_voters().filter(|node| node.role == Role::Leader);
    let leader = leaders
        .map(|node| (node, reachable_voters(lab, node, node.term)))
        .filter(|(node, reached)| is_majority(node, reached.len()))
        .max_by_key(|(node, _)| node.term);
    if let Some((leader, reached)) = leader {
        return predict_with_leader(lab, leader, &reached);
    }
    let counts = working_voters().map(|node| (node, reachable_voters(lab, node, u64::MAX).len()));
    let best = counts.max_by_key(|(node, count)| {
        // Prefer a node that reaches a quorum over one with a higher count, because nodes may
        // disagree on the membership, and so on the quorum size.
        (is_majority(node, *count), *count)
    });
    match best {
        Some((node, count)) if is_majority(node, count) => WritePrediction::AwaitsElection,
        best => WritePrediction::NoQuorum { reachable: best.map_or(0, |(_, count)| count) },
    }
}

/// The node that serves a command without explicit endpoints: the first running node that is not a
/// learner.
pub fn default_node(lab: &Lab) -> Option<&NodeView> {
    lab.nodes.iter().find(|node| node.condition == Condition::Up && node.role != Role::Learner)
}

/// The node to use for a write or a linearizable read, if the default node cannot serve it. During
/// an election, this is a node that reaches a quorum.
pub fn fallback_node(lab: &Lab) -> Option<NodeNumber> {
    // Unlike `default_node`, this includes starting nodes and learners, which delay or forward the
    // request.
    let runs = |it: &&NodeView| matches!(it.condition, Condition::Starting | Condition::Up);
    let default = lab.nodes.iter().find(runs)?;
    let is_connected = |node: &NodeView| {
        can_store_writes(node) && node.role != Role::Learner && isolation(lab, node.id).is_none()
    };
    match predict_write(lab) {
        WritePrediction::Commits { only_through: None, .. } if is_connected(default) => None,
        WritePrediction::Commits { leader, .. }
        | WritePrediction::Uncertain { leader, .. }
        | WritePrediction::Rejected { leader, .. } => Some(leader).filter(|it| *it != default.id),
        WritePrediction::AwaitsElection if !is_connected(default) => {
            lab.nodes.iter().find(|it| is_connected(it)).map(|it| it.id)
        }
        WritePrediction::AwaitsElection | WritePrediction::NoQuorum { .. } => None,
    }
}

/// Why a running node cannot serve writes and linearizable reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// The node reaches only `reachable` of the voters, including itself if it is a voter.
    Minority { reachable: usize, voters: usize },
    /// The node reaches a quorum, but not the leader.
    FromLeader(NodeNumber),
}

/// Why `node` is isolated. Returns `None` if it reaches a working leader, can elect one, or is not
/// running.
pub fn isolation(lab: &Lab, node: NodeNumber) -> Option<Isolation> {
    let node = lab.nodes.iter().find(|it| it.id == node).filter(|it| can_store_writes(it))?;
    let leader = match predict_write(lab) {
        WritePrediction::Commits { leader, .. }
        | WritePrediction::Uncertain { leader, .. }
        | WritePrediction::Rejected { leader, .. } => Some(leader),
        WritePrediction::AwaitsElection | WritePrediction::NoQuorum { .. } => None,
    };
    if node.voters.is_empty()
        || leader.is_some_and(|it| it == node.id || are_connected(lab, node.id, it))
    {
        return None;
    }
    let reached = reachable_voters(lab, node, u64::MAX).len();
    match is_majority(node, reached) {
        true => leader.map(Isolation::FromLeader),
        false => Some(Isolation::Minority { reachable: reached, voters: node.voters.len() }),
    }
}

/// Predicts the result of a write, given that `leader` reaches the voters in `reachable`, which
/// form a quorum.
fn predict_with_leader(lab: &Lab, leader: &NodeView, reachable: &[&NodeView]) -> WritePrediction {
    let first = default_node(lab).unwrap_or(leader);
    let first_rejection = first.refusal.filter(|_| reachable.contains(&first));
    if let Some(rejection) = leader.refusal.or(first_rejection) {
        return WritePrediction::Rejected { leader: leader.id, rejection };
    }
    let (mut reliable, mut risks) = (Vec::new(), Vec::new());
    for node in reachable {
        match write_risk(lab, leader, node) {
            Some(risk) => risks.push(risk),
            None => reliable.push(node.id),
        }
    }
    match risks.into_iter().min() {
        Some(risk) if !is_majority(leader, reliable.len()) => {
            WritePrediction::Uncertain { leader: leader.id, risk }
        }
        _ => WritePrediction::Commits {
            leader: leader.id,
            reachable: reachable.len(),
            only_through: (!reliable.contains(&first.id)).then_some(reliable),
        },
    }
}

/// The working voters that `node` reaches, including itself, whose term is at most `up_to_term`.
fn reachable_voters<'a>(lab: &'a Lab, node: &NodeView, up_to_term: u64) -> Vec<&'a NodeView> {
    let others = lab.nodes.iter().filter(|other| {
        node.voters.contains(&other.member)
            && other.term <= up_to_term
            && can_store_writes(other)
            && (other.id == node.id || are_connected(lab, node.id, other.id))
    });
    others.collect()
}

fn is_majority(node: &NodeView, count: usize) -> bool {
    count > node.voters.len() / 2
}

/// Whether a node can store a write: it runs, and its disk has space.
fn can_store_writes(node: &NodeView) -> bool {
    node.condition == Condition::Up && !node.disk_full
}

/// Whether two nodes reach each other in both directions, since replication needs a request and a
/// response.
fn are_connected(lab: &Lab, one: NodeNumber, other: NodeNumber) -> bool {
    let passes = |from: NodeNumber, to: NodeNumber| {
        let direction =
            lab.links.iter().find(|direction| direction.from == from && direction.to == to);
        !direction.is_some_and(|direction| direction.cut)
            && link_settings(lab, from, to).loss_ppm < TOTAL_LOSS_PPM
    };
    passes(one, other) && passes(other, one)
}

#[cfg(test)]
#[path = "availability_tests.rs"]
mod tests;
