//! Looks up the nodes and links of the cluster that is shown.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, Lab, LinkView, NodeNumber, NodeView};

use super::layout::groups;
use super::{ClusterView, Selection};

/// The role with which a node is drawn. A node that is not running is drawn as a plain follower,
/// unless it is a learner.
pub(crate) fn drawn_role(view: &NodeView, has_roles: bool) -> Role {
    let is_running = matches!(view.condition, Condition::Up | Condition::Paused);
    let is_known = is_running || view.role == Role::Learner;
    if has_roles && is_known { view.role } else { Role::Follower }
}

/// The leader of the newest term.
pub(crate) fn leader(lab: &Lab) -> Option<NodeNumber> {
    let up = lab.nodes.iter().filter(|node| node.condition == Condition::Up);
    let leaders = up.filter(|node| node.role == Role::Leader);
    leaders.max_by_key(|node| node.term).map(|node| node.id)
}

impl ClusterView {
    pub(crate) fn node(&self, node: NodeNumber) -> Option<&NodeView> {
        self.lab.nodes.iter().find(|view| view.id == node)
    }

    /// The node that is selected with the keyboard.
    pub(crate) fn keyboard_selected_node(&self) -> Option<&NodeView> {
        match self.selection {
            Some(Selection::Node(node)) if self.is_keyboard_selection => self.node(node),
            _ => None,
        }
    }

    /// Whether the cluster contains data. The revision of an empty store is 1.
    pub(crate) fn has_data(&self) -> bool {
        self.lab.nodes.iter().any(|node| node.revision > 1)
    }

    /// The nodes on the ring.
    pub(crate) fn ring(&self) -> Vec<NodeNumber> {
        let present = self.lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
        present.map(|node| node.id).collect()
    }

    /// The groups of nodes in a network partition.
    pub(crate) fn groups(&self) -> Vec<Vec<NodeNumber>> {
        // Show no groups for a real cluster: a member cannot know whether its unreachable peers
        // still reach each other.
        if self.is_read_only() { Vec::new() } else { groups::groups(&self.ring(), &self.lab.links) }
    }

    /// The state of the link from one node to another, in that direction only.
    pub(crate) fn directed_link(&self, from: NodeNumber, to: NodeNumber) -> LinkView {
        let found = self.lab.links.iter().find(|link| link.from == from && link.to == to);
        found.copied().unwrap_or(LinkView { from, to, cut: false, own: None })
    }
}
