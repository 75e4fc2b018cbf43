//! Whether the cluster can commit a write, according to its processes, disks and links. The nodes'
//! own knowledge, such as who leads, can be outdated and does not count.

use coracle_core::trace::Role;

use crate::protocol::{Condition, Lab, NodeNumber, NodeView, Refusal};
pub use crate::trouble::Trouble;
use crate::trouble::{network, trouble};

/// A link that loses this share of the messages, in millionths, delivers nothing.
const ALL_PPM: u32 = 1_000_000;

/// The result of a write that a client makes now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// The leader reaches this number of voters, including itself. It is a majority and commits the
    /// write. If a write may fail at the node that the terminal uses by default, `only_through`
    /// lists the voters at which it succeeds.
    Commits { leader: NodeNumber, reached: usize, only_through: Option<Vec<NodeNumber>> },
    /// The leader reaches a majority, but not reliably or not in time. The write may fail.
    Uncertain { leader: NodeNumber, trouble: Trouble },
    /// The leader reaches a majority, but the cluster rejects puts.
    Refused { leader: NodeNumber, refusal: Refusal },
    /// A node reaches a majority of the voters, but no such node leads. The write waits for an
    /// election.
    Waits,
    /// No node reaches a majority of the voters. `reached` is the largest number that a node
    /// reaches, including itself.
    Blocked { reached: usize },
}

/// The voters of the cluster, according to the latest leader.
#[derive(Clone, Debug, PartialEq)]
pub struct Voters<'a> {
    /// The voters that have a node in the laboratory.
    pub nodes: Vec<&'a NodeView>,
    /// The number of all voters.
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
    // The member of a node that lost its disk before the page was loaded is unknown. It was a
    // voter.
    let votes = |node: &&NodeView| {
        newest.voters.contains(&node.member) || (node.disk_lost && node.member == 0)
    };
    Voters { nodes: lab.nodes.iter().filter(votes).collect(), count: newest.voters.len() }
}

/// Determines the result of a write that a client makes now.
pub fn outlook(lab: &Lab) -> Outlook {
    let able = || lab.nodes.iter().filter(|node| works(node) && node.voters.contains(&node.member));

    // A voter with a later term rejects this leader's messages.
    let leaders = able().filter(|node| node.role == Role::Leader);
    let leader = leaders
        .map(|node| (node, reached(lab, node, node.term)))
        .filter(|(node, reached)| is_majority(node, reached.len()))
        .max_by_key(|(node, _)| node.term);
    if let Some((leader, reached)) = leader {
        return under_leader(lab, leader, &reached);
    }
    let counts = able().map(|node| (node, reached(lab, node, u64::MAX).len()));
    let best = counts.max_by_key(|(node, count)| {
        // Nodes may have different memberships.
        (is_majority(node, *count), *count)
    });
    match best {
        Some((node, count)) if is_majority(node, count) => Outlook::Waits,
        best => Outlook::Blocked { reached: best.map_or(0, |(_, count)| count) },
    }
}

/// The node that serves a command without a node: the first running one that is not a learner.
pub fn default_node(lab: &Lab) -> Option<&NodeView> {
    lab.nodes.iter().find(|node| node.condition == Condition::Up && node.role != Role::Learner)
}

/// The node to ask for a write or a linearizable read, if a command without a node would go to one
/// that cannot serve it. During an election, it is a node that reaches a majority.
pub fn better_node(lab: &Lab) -> Option<NodeNumber> {
    // Unlike `default_node`, this can be a node that delays the request or passes it on.
    let runs = |it: &&NodeView| matches!(it.condition, Condition::Starting | Condition::Up);
    let default = lab.nodes.iter().find(runs)?;
    let is_connected = |node: &NodeView| {
        works(node) && node.role != Role::Learner && isolation(lab, node.id).is_none()
    };
    match outlook(lab) {
        Outlook::Commits { only_through: None, .. } if is_connected(default) => None,
        Outlook::Commits { leader, .. }
        | Outlook::Uncertain { leader, .. }
        | Outlook::Refused { leader, .. } => Some(leader).filter(|it| *it != default.id),
        Outlook::Waits if !is_connected(default) => {
            lab.nodes.iter().find(|it| is_connected(it)).map(|it| it.id)
        }
        Outlook::Waits | Outlook::Blocked { .. } => None,
    }
}

/// Why a running node cannot serve writes and linearizable reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// It reaches this number of the voters, including itself if it is one.
    Minority { reached: usize, voters: usize },
    /// It reaches a majority, but not the leader.
    FromLeader(NodeNumber),
}

/// Returns `None` if the node reaches a working leader or can elect one, or does not run.
pub fn isolation(lab: &Lab, node: NodeNumber) -> Option<Isolation> {
    let node = lab.nodes.iter().find(|it| it.id == node).filter(|it| works(it))?;
    let leader = match outlook(lab) {
        Outlook::Commits { leader, .. }
        | Outlook::Uncertain { leader, .. }
        | Outlook::Refused { leader, .. } => Some(leader),
        Outlook::Waits | Outlook::Blocked { .. } => None,
    };
    if node.voters.is_empty() || leader.is_some_and(|it| it == node.id || talk(lab, node.id, it)) {
        return None;
    }
    let reached = reached(lab, node, u64::MAX).len();
    match is_majority(node, reached) {
        true => leader.map(Isolation::FromLeader),
        false => Some(Isolation::Minority { reached, voters: node.voters.len() }),
    }
}

/// The outlook if `leader` reaches these voters, which are a majority.
fn under_leader(lab: &Lab, leader: &NodeView, reached: &[&NodeView]) -> Outlook {
    let first = default_node(lab).unwrap_or(leader);
    let first_refusal = first.refusal.filter(|_| reached.contains(&first));
    if let Some(refusal) = leader.refusal.or(first_refusal) {
        return Outlook::Refused { leader: leader.id, refusal };
    }
    let (mut sound, mut troubles) = (Vec::new(), Vec::new());
    for node in reached {
        match trouble(lab, leader, node) {
            Some(trouble) => troubles.push(trouble),
            None => sound.push(node.id),
        }
    }
    match troubles.into_iter().min() {
        Some(trouble) if !is_majority(leader, sound.len()) => {
            Outlook::Uncertain { leader: leader.id, trouble }
        }
        _ => Outlook::Commits {
            leader: leader.id,
            reached: reached.len(),
            only_through: (!sound.contains(&first.id)).then_some(sound),
        },
    }
}

/// The working voters up to this term that `node` reaches, including itself.
fn reached<'a>(lab: &'a Lab, node: &NodeView, up_to_term: u64) -> Vec<&'a NodeView> {
    let others = lab.nodes.iter().filter(|other| {
        node.voters.contains(&other.member)
            && other.term <= up_to_term
            && works(other)
            && (other.id == node.id || talk(lab, node.id, other.id))
    });
    others.collect()
}

fn is_majority(node: &NodeView, count: usize) -> bool {
    count > node.voters.len() / 2
}

/// Whether a node can store a write: it runs, and its disk has space.
fn works(node: &NodeView) -> bool {
    node.condition == Condition::Up && !node.disk_full
}

/// Whether two nodes reach each other in both directions, since a write needs a message and an
/// answer.
fn talk(lab: &Lab, one: NodeNumber, other: NodeNumber) -> bool {
    let passes = |from: NodeNumber, to: NodeNumber| {
        let way = lab.links.iter().find(|way| way.from == from && way.to == to);
        !way.is_some_and(|way| way.cut) && network(lab, from, to).loss_ppm < ALL_PPM
    };
    passes(one, other) && passes(other, one)
}

#[cfg(test)]
#[path = "outlook_tests.rs"]
mod tests;
