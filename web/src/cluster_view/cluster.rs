//! Looks up the nodes and links of the cluster that is shown.

use coracle_lab::protocol::{Condition, LinkView, NodeNumber, NodeView};

use super::layout::groups;
use crate::state::State;

impl State {
    pub(crate) fn node(&self, node: NodeNumber) -> Option<&NodeView> {
        self.lab.nodes.iter().find(|view| view.id == node)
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

    /// The groups of a divided network.
    pub(crate) fn groups(&self) -> Vec<Vec<NodeNumber>> {
        // A member does not know whether those that it cannot reach still reach each other.
        if self.is_read_only() { Vec::new() } else { groups::groups(&self.ring(), &self.lab.links) }
    }

    /// One direction of a link.
    pub(crate) fn way(&self, from: NodeNumber, to: NodeNumber) -> LinkView {
        let found = self.lab.links.iter().find(|link| link.from == from && link.to == to);
        found.copied().unwrap_or(LinkView { from, to, cut: false, own: None })
    }
}
