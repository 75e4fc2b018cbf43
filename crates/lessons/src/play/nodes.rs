//! Finds the nodes behind names such as `leader`.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, Lab, NodeNumber, NodeView};

/// The state at the beginning of a step, for goals about changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Beginning {
    pub leader: Option<NodeNumber>,
    pub term: u64,
    /// The latest leader when the previous goal was reached.
    pub(super) leader_at_goal: Option<NodeNumber>,
    /// The latest leader, which `leader` names in a goal while no node leads.
    pub(super) latest_leader: Option<NodeNumber>,
    /// Whether the learner found a majority of the disks lost.
    pub(super) has_lost_disks: bool,
}

impl Beginning {
    pub fn of(lab: &Lab) -> Beginning {
        Beginning { leader: leader(lab), term: term(lab), ..Beginning::default() }
    }
}

/// The newest term that any node knows.
pub(super) fn term(lab: &Lab) -> u64 {
    lab.nodes.iter().map(|node| node.term).max().unwrap_or(0)
}

fn is_voter(node: &&NodeView) -> bool {
    node.condition != Condition::Removed && node.role != Role::Learner
}

pub(super) fn up(lab: &Lab) -> impl Iterator<Item = &NodeView> {
    lab.nodes.iter().filter(|node| node.condition == Condition::Up)
}

/// The nodes that follow this one. A node without a connection to its leader does not count, even
/// if it has not noticed the loss yet.
fn followers(lab: &Lab, leader: NodeNumber) -> impl Iterator<Item = &NodeView> {
    let is_cut = move |other| {
        lab.links.iter().any(|link| link.cut && (link.from, link.to) == (leader, other))
    };
    up(lab).filter(move |node| node.leader == Some(leader) && !is_cut(node.id))
}

/// The node that a majority follows.
pub fn leader(lab: &Lab) -> Option<NodeNumber> {
    let voters = lab.nodes.iter().filter(is_voter).count();
    let leads = |node: &&NodeView| {
        let followers = followers(lab, node.id).filter(is_voter).count();
        node.role == Role::Leader && followers * 2 > voters
    };
    up(lab).filter(leads).max_by_key(|node| node.term).map(|node| node.id)
}

/// The node to which a name in a script refers.
pub fn node(name: &str, lab: &Lab, beginning: Beginning) -> Option<NodeNumber> {
    let leader = leader(lab);
    let follower = |which: usize| {
        let followers = followers(lab, leader?).map(|node| node.id);
        followers.filter(|node| Some(*node) != leader).nth(which)
    };
    match name {
        "leader" => leader,
        "old-leader" => beginning.leader,
        "follower" => follower(0),
        "other-follower" => follower(1),
        number => number.parse().ok(),
    }
}

/// Whether a name can refer to this node. `follower` can refer to every node that follows the
/// leader.
pub(super) fn is_called(number: NodeNumber, name: &str, lab: &Lab, beginning: Beginning) -> bool {
    match (name, leader(lab)) {
        ("follower" | "other-follower", Some(leader)) => {
            number != leader && followers(lab, leader).any(|node| node.id == number)
        }
        ("leader", None) => beginning.latest_leader == Some(number),
        (name, _) => node(name, lab, beginning) == Some(number),
    }
}
