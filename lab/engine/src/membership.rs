//! The membership changes of a run. The terminal's process executes them as an operator would, and
//! their results start or remove nodes.

use std::time::Duration;

use coracle_core::trace::Role;

use crate::client::MembershipChange;
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::network::Links;
use crate::protocol::{Nanos, NodeNumber};

/// The membership changes in progress.
#[derive(Default)]
pub struct Membership {
    changes: Vec<MembershipChange>,
    /// The timeout after which the first attempts at a change are cancelled.
    cancel_after: Option<Duration>,
}

impl Membership {
    /// Whether a membership change for this node is in progress.
    pub fn is_changing(&self, node: NodeNumber) -> bool {
        self.changes.iter().any(|operation| operation.node() == node)
    }

    /// Whether the node is a learner whose promotion is pending. It is already a member, so its
    /// process can be started.
    pub fn awaits_promotion(&self, node: NodeNumber) -> bool {
        let of_node = self.changes.iter().filter(|operation| operation.node() == node);
        let mut promotions =
            of_node.map(|operation| *operation == MembershipChange::Promote { node });
        promotions.next() == Some(true) && promotions.all(|is_one| is_one)
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.changes.is_empty()
    }

    /// Whether the node is being added as a learner.
    pub(crate) fn is_joining(&self, node: NodeNumber) -> bool {
        self.changes.contains(&MembershipChange::Add { node })
    }

    pub(crate) fn set_cancel_after(&mut self, timeout: Option<Duration>) {
        self.cancel_after = timeout;
    }

    /// Starts a membership change, which sends its requests to all running nodes except `excluded`.
    pub(crate) fn start(
        &mut self,
        change: MembershipChange,
        excluded: NodeNumber,
        cluster: &Cluster,
        clients: &mut Clients,
    ) {
        let mut nodes = cluster.nodes.running();
        // Try the leader first, because nodes in a minority partition cannot execute the change.
        let leader = cluster.nodes.leader();
        nodes.sort_by_key(|node| Some(*node) != leader);
        if nodes.len() > 1 {
            nodes.retain(|number| *number != excluded);
        }
        if nodes.is_empty() {
            // If no node is running, the client tries all nodes until one responds.
            nodes =
                cluster.nodes.numbers().into_iter().filter(|number| *number != excluded).collect();
        }
        if nodes.is_empty() {
            nodes.push(excluded);
        }
        self.changes.push(change);
        let timeout = Duration::from_millis(cluster.settings().election_ms.into());
        clients.terminal.process.start_membership_change(change, nodes, timeout, self.cancel_after);
    }

    /// Starts to remove `node`. A leader hands over to the first of the configured successors that
    /// follows it; left to itself, it would choose the follower that responds first.
    pub(crate) fn remove(
        &mut self,
        node: NodeNumber,
        now: Nanos,
        links: &Links,
        cluster: &mut Cluster,
        clients: &mut Clients,
    ) {
        // A second request, as from a double click, would fail once the first has succeeded.
        if self.changes.contains(&MembershipChange::Remove { node }) {
            return;
        }
        let follows = |number: &NodeNumber| {
            cluster.nodes.get(*number).is_some_and(|it| {
                it.is_running()
                    && it.status().role == Role::Follower
                    && links.are_connected(node, *number)
            })
        };
        let successor = cluster.settings().successors.iter().copied().find(follows);
        if let Some(successor) = successor.filter(|_| cluster.nodes.leader() == Some(node)) {
            cluster.transfer_leadership(successor, now);
        }
        self.start(MembershipChange::Remove { node }, node, cluster, clients);
    }

    /// Starts a node that is down. If it has lost its disk, it must first become a new member.
    pub(crate) fn restart(
        &mut self,
        node: NodeNumber,
        now: Nanos,
        cluster: &mut Cluster,
        clients: &mut Clients,
    ) {
        if !cluster.nodes.entry(node).has_lost_disk() {
            cluster.spawn(node, None, now);
        } else if !self.is_changing(node) {
            self.replace(node, now, cluster, clients);
        }
    }

    /// Replaces a member that lost its disk with a new member. If it was the only member, all data
    /// is lost, and a new cluster is bootstrapped.
    pub(crate) fn replace(
        &mut self,
        node: NodeNumber,
        now: Nanos,
        cluster: &mut Cluster,
        clients: &mut Clients,
    ) {
        if cluster.nodes.iter().count() == 1 {
            return cluster.spawn_empty(node, false, now);
        }
        cluster.nodes.entry(node).set_auto_promote(true);
        self.start(MembershipChange::Replace { node }, node, cluster, clients);
    }

    /// Handles the end of a membership change.
    pub(crate) fn finish(
        &mut self,
        change: MembershipChange,
        has_succeeded: bool,
        now: Nanos,
        cluster: &mut Cluster,
        clients: &mut Clients,
    ) {
        use MembershipChange::{Add, AddVoter, Promote, Remove, Replace};
        if let Some(index) = self.changes.iter().position(|other| *other == change) {
            self.changes.remove(index);
        }
        let node = change.node();
        match change {
            Add { .. } | AddVoter { .. } if !has_succeeded => cluster.nodes.discard(node),
            _ if !has_succeeded => {}
            Add { .. } | AddVoter { .. } | Replace { .. } => {
                let Some(state) = cluster.nodes.get(node) else { return };
                let promote = state.is_auto_promoted();
                // A `Heal` action may have started the process while the cluster was rejecting the
                // change.
                if !state.has_process() {
                    cluster.spawn_empty(node, true, now);
                }
                if promote {
                    self.start(Promote { node }, node, cluster, clients);
                }
            }
            Promote { .. } => {
                if let Some(state) = cluster.nodes.get_mut(node) {
                    state.set_auto_promote(false);
                }
                cluster.save_metadata();
            }
            // A running node notices that it was removed, and exits on its own.
            Remove { .. } => {
                if cluster.nodes.get(node).is_some_and(|state| !state.has_process()) {
                    cluster.remove_node(node);
                }
            }
        }
    }
}
