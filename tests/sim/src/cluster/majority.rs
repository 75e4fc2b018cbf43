//! Heals a majority of the listed voters and the links between them, while all other faults
//! persist.

use coracle_core::platform::SplitMix64;
use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, Lab, NodeNumber, NodeView};

use super::Cluster;
use crate::fault::Fault;
use crate::membership::{Voter, is_majority};

/// The probability, in percent, of preferring fault-free members for the healed majority. Without
/// this bias, healing would often clear every fault.
const PREFER_HEALTHY_PERCENT: u64 = 80;

impl Cluster {
    /// Makes all faults persist until [`Cluster::heal_all`], and heals nodes until they form a
    /// majority of the newest member list and of each healed node's own list. Returns whether it
    /// healed any.
    pub fn heal_majority(&mut self, random: &mut SplitMix64) -> bool {
        self.trigger = None;
        self.healed.get_or_insert_default();
        let state = self.state();
        let mut has_healed = false;
        while let Some(mut candidates) = self.heal_candidates(&state) {
            let is_healthy = |node: &NodeNumber| !self.has_fault(*node);
            if candidates.iter().any(is_healthy) && random.chance(PREFER_HEALTHY_PERCENT) {
                candidates.retain(is_healthy);
            }
            self.heal(candidates[random.next_below(candidates.len() as u64) as usize]);
            has_healed = true;
        }
        has_healed
    }

    /// Finds the first member list that has no healed majority yet, and returns its nodes that can
    /// still be healed.
    fn heal_candidates(&self, state: &Lab) -> Option<Vec<NodeNumber>> {
        let membership = self.membership.borrow();
        let healed = state.nodes.iter().filter(|view| self.is_healed(view.id));
        let reported = healed.map(|view| membership.reported_by(view.id));
        [membership.newest()].into_iter().chain(reported).find_map(|list| {
            let usable = list.iter().filter(|voter| self.has_intact_data(voter, state));
            let (healed, others): (Vec<_>, Vec<_>) =
                usable.map(|voter| voter.node).partition(|node| self.is_healed(*node));
            (healed.len() <= list.len() / 2 && !others.is_empty()).then_some(others)
        })
    }

    /// Whether the voter's node exists, and has not lost the disk or the entries of this member.
    fn has_intact_data(&self, voter: &Voter, state: &Lab) -> bool {
        let Some(view) = state.nodes.iter().find(|view| view.id == voter.node) else {
            return false;
        };
        let is_corrupt = self.members.get(&view.id).is_some_and(|member| {
            member.data_loss_index.is_some() && member.corrupt_id == voter.id
        });
        [0, voter.id].contains(&view.member) && !view.disk_lost && !is_corrupt
    }

    fn is_healed(&self, node: NodeNumber) -> bool {
        self.healed.as_ref().is_some_and(|healed| healed.contains(&node))
    }

    fn has_fault(&self, node: NodeNumber) -> bool {
        self.active_faults.iter().any(|(fault, victim)| *victim == node && fault.kind.can_persist())
    }

    /// Ends the faults of `node`, and those of its links to the other healed nodes.
    pub fn heal(&mut self, node: NodeNumber) {
        let is_own = |(fault, victim): &mut (Fault, NodeNumber)| {
            *victim == node && !fault.kind.affects_links()
        };
        let ended: Vec<_> = self.active_faults.extract_if(.., is_own).collect();
        for (fault, _) in ended {
            self.end_fault(fault, node);
        }
        for other in self.healed.clone().unwrap_or_default() {
            // Per-link settings override the global ones, which exempts this link from network-wide
            // faults.
            self.act([Action::Mend(node, other), Action::Link(node, other, self.normal_network())]);
        }
        self.healed.get_or_insert_default().insert(node);
    }

    /// The healed nodes that are voters in the newest member list.
    pub fn healed_voters(&self) -> Vec<NodeNumber> {
        let membership = self.membership.borrow();
        let listed = membership.newest().iter().map(|voter| voter.node);
        let mut nodes: Vec<_> = listed.filter(|node| self.is_healed(*node)).collect();
        nodes.sort_unstable();
        nodes
    }

    /// A leader that was not healed and has a faulty link to a healed voter, but is connected to
    /// a majority in both directions.
    pub fn leader_behind_faulty_link(&self) -> Option<NodeView> {
        let (state, conductor) = (self.state(), &self.lab.conductor);
        let running = || state.nodes.iter().filter(|view| view.condition == Condition::Up);
        let leaders = running().filter(|view| view.role == Role::Leader);
        let leader = leaders.max_by_key(|view| view.term)?;
        let follows = |voter: &Voter| {
            running().any(|view| view.id == voter.node)
                && conductor.simulation().network.links.are_connected(leader.id, voter.node)
        };
        let has_quorum = is_majority(self.membership.borrow().newest(), follows);
        let is_faulty = |node| !conductor.simulation().network.links.is_healthy(leader.id, node);
        let has_faulty_link =
            !self.is_healed(leader.id) && self.healed_voters().into_iter().any(is_faulty);
        (has_quorum && has_faulty_link).then(|| leader.clone())
    }
}
