//! Resolves node names such as `leader` to node numbers.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, Lab, NodeNumber, NodeView};

/// The state of the cluster when a step began, as the baseline for goals about changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StepStart {
    pub leader: Option<NodeNumber>,
    pub highest_term: u64,
    /// The value of `latest_leader` when the previous goal was reached.
    pub(super) leader_at_goal: Option<NodeNumber>,
    /// The most recent leader. In goals, `leader` refers to it while the cluster has no leader.
    pub(super) latest_leader: Option<NodeNumber>,
    /// Whether a majority of the disks was already lost when the learner started.
    pub(super) has_lost_disks: bool,
}

impl StepStart {
    pub fn capture(lab: &Lab) -> StepStart {
        StepStart { leader: leader(lab), highest_term: highest_term(lab), ..StepStart::default() }
    }
}

/// The highest term on any node.
pub(super) fn highest_term(lab: &Lab) -> u64 {
    lab.nodes.iter().map(|node| node.term).max().unwrap_or(0)
}

fn is_voter(node: &&NodeView) -> bool {
    node.condition != Condition::Removed && node.role != Role::Learner
}

pub(super) fn running_nodes(lab: &Lab) -> impl Iterator<Item = &NodeView> {
    lab.nodes.iter().filter(|node| node.condition == Condition::Up)
}

/// The followers of `leader`. Excludes a node that is partitioned from the leader, even if it has
/// not timed out yet.
fn followers(lab: &Lab, leader: NodeNumber) -> impl Iterator<Item = &NodeView> {
    let is_cut = move |other| {
        lab.links.iter().any(|link| link.cut && (link.from, link.to) == (leader, other))
    };
    running_nodes(lab).filter(move |node| node.leader == Some(leader) && !is_cut(node.id))
}

/// The leader that a majority of the nodes recognises, if any.
pub fn leader(lab: &Lab) -> Option<NodeNumber> {
    let voters = lab.nodes.iter().filter(is_voter).count();
    let leads = |node: &&NodeView| {
        let followers = followers(lab, node.id).filter(is_voter).count();
        node.role == Role::Leader && followers * 2 > voters
    };
    running_nodes(lab).filter(leads).max_by_key(|node| node.term).map(|node| node.id)
}

/// The node to which a name in a script refers.
pub fn resolve_name(name: &str, lab: &Lab, step_start: StepStart) -> Option<NodeNumber> {
    let leader = leader(lab);
    let follower = |which: usize| {
        let followers = followers(lab, leader?).map(|node| node.id);
        followers.filter(|node| Some(*node) != leader).nth(which)
    };
    match name {
        "leader" => leader,
        "old-leader" => step_start.leader,
        "follower" => follower(0),
        "other-follower" => follower(1),
        number => number.parse().ok(),
    }
}

/// Whether `name` can refer to this node. `follower` matches any node that follows the leader.
pub(super) fn matches_name(
    number: NodeNumber,
    name: &str,
    lab: &Lab,
    step_start: StepStart,
) -> bool {
    match (name, leader(lab)) {
        ("follower" | "other-follower", Some(leader)) => {
            number != leader && followers(lab, leader).any(|node| node.id == number)
        }
        ("leader", None) => step_start.latest_leader == Some(number),
        (name, _) => resolve_name(name, lab, step_start) == Some(number),
    }
}
