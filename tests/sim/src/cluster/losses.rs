//! Wipes and rollbacks of any number of members, and whether the members can detect them.
//!
//! A wiped member with `--initial-cluster-state=existing` always detects its loss. A member that
//! was rolled back, or has the flags of a new cluster, detects it only if all other members respond
//! to it. If they might not, or if no majority is intact, the run has *silent data loss*: writes
//! may be lost, and only the properties that [survive any loss](Property::survives_any_loss) are
//! checked.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, Fault as DiskFault, Lab, NodeNumber, NodeView};

use super::{Cluster, max_last_index};
use crate::fault::{Fault, FaultKind};
use crate::violation::{Property, Violation};

impl Cluster {
    pub(super) fn start_data_loss(&mut self, fault: Fault, victim: NodeNumber, state: &Lab) {
        let has_others =
            matches!(fault.kind, FaultKind::CopyDisks | FaultKind::RollBack | FaultKind::Wipe);
        let is_hit = |view: &&NodeView| {
            view.id == victim || (has_others && fault.amount >> (view.id % 32) & 1 == 1)
        };
        let voters: Vec<u64> = self.membership.borrow().newest().iter().map(|it| it.id).collect();
        for view in state.nodes.iter().filter(is_hit) {
            // Skip a member that the operator is replacing or adding.
            if view.disk_lost || self.lab.conductor.simulation().membership.is_changing(view.id) {
                continue;
            }
            match fault.kind {
                FaultKind::CopyDisks if view.condition != Condition::Up => {}
                FaultKind::CopyDisks => {
                    self.histories.borrow_mut().record_disk_copy(view.id);
                    self.member(view.id).voters_at_copy.clone_from(&voters);
                    self.act(self.fault_actions(fault, view.id, &[]));
                }
                _ => self.inject_data_loss(fault, view, state, &voters),
            }
        }
    }

    fn inject_data_loss(&mut self, fault: Fault, view: &NodeView, state: &Lab, voters: &[u64]) {
        let is_rollback = fault.kind == FaultKind::RollBack;
        if is_rollback && !self.histories.borrow_mut().roll_back(view.id) {
            return;
        }
        let is_changing = |it: &NodeView| {
            it.role == Role::Learner
                || it.disk_lost
                || self.lab.conductor.simulation().membership.is_changing(it.id)
        };
        let have_started = self.membership.borrow().newest().iter().all(|it| it.has_started);
        self.has_silent_loss |= !have_started
            || state.nodes.len() != voters.len()
            || state.nodes.iter().any(is_changing)
            || fault.kind == FaultKind::AlterValue
            || (is_rollback && self.member(view.id).voters_at_copy != voters);
        self.checks.borrow_mut().forget_node(view.id);
        if fault.kind == FaultKind::LateDamage {
            self.checks.borrow_mut().corruption.record(view.id);
        }
        let member = self.member(view.id);
        member.data_loss_index = member.data_loss_index.max(max_last_index(state));
        member.corrupt_id = view.member;
        member.needs_all_peers |=
            is_rollback || (fault.kind == FaultKind::Wipe && fault.amount & 1 == 1);
        member.blocking_faults +=
            u32::from(matches!(fault.kind, FaultKind::RollBack | FaultKind::Wipe));
        let lost = self.members.values().filter(|member| member.data_loss_index.is_some()).count();
        self.has_silent_loss |= 2 * lost >= voters.len();
        self.inject(fault, view.id, &[], state);
    }

    /// Sets `has_silent_loss` if a member needs responses from all its peers to detect its data
    /// loss, and might not get them.
    pub(super) fn update_silent_loss(&mut self) {
        if self.has_silent_loss || self.members.values().all(|member| !member.needs_all_peers) {
            return;
        }
        let state = self.state();
        let asking = state.nodes.iter().filter(|view| {
            self.members
                .get(&view.id)
                .is_some_and(|member| member.needs_all_peers && member.blocking_faults == 0)
        });
        let is_unanswered = |asks: &NodeView| {
            let answers = |other: &NodeView| {
                other.id == asks.id
                    || (other.condition == Condition::Up
                        && !self.lab.conductor.simulation().membership.is_changing(other.id)
                        && self
                            .lab
                            .conductor
                            .simulation()
                            .network
                            .links
                            .can_call(asks.id, other.id))
            };
            let may_delay = |(fault, victim): &(Fault, NodeNumber)| match fault.kind {
                // These faults only partition the network, which the reachability check above
                // already covers.
                FaultKind::Isolate
                | FaultKind::HalfIsolate
                | FaultKind::Partition
                | FaultKind::ClosedLink => false,
                FaultKind::NotDialling => *victim == asks.id,
                kind => !kind.is_data_loss(),
            };
            !state.nodes.iter().all(answers) || self.active_faults.iter().any(may_delay)
        };
        self.has_silent_loss = asking.into_iter().any(is_unanswered);
    }

    pub(super) fn check_no_divergence(&mut self, state: &Lab) {
        for view in state.nodes.iter().filter(|_| !self.has_silent_loss) {
            if let Some(found) =
                self.lab.divergence_status(view.id).and_then(|mut it| it.divergences.pop())
            {
                let (other, evidence) = (found.member.id, found.finding.describe());
                let detail = format!("node {} differs from member {other:x}: {evidence}", view.id);
                self.violations.push(Violation::new(Property::NoFalseDifference, detail));
            }
        }
    }

    /// Whether `node` is running but rejects its clients because of divergence.
    pub fn is_rejecting(&self, node: NodeNumber) -> bool {
        self.lab
            .divergence_status(node)
            .is_some_and(|divergence_status| divergence_status.is_rejecting)
    }

    /// Runs the operator's `replace-data` on `node`, and restarts it.
    pub fn replace_data(&mut self, node: NodeNumber) {
        self.histories.borrow_mut().discard_data(node);
        self.act([Action::Fault(node, DiskFault::ReplaceData), Action::Restart(node)]);
    }

    /// Restarts `node`, isolated from the others.
    pub fn restart_isolated(&mut self, node: NodeNumber) {
        self.act([Action::Isolate(node), Action::Crash(node), Action::Restart(node)]);
    }

    pub fn heal_links(&mut self, node: NodeNumber) {
        let others = self.state().nodes.into_iter().map(|view| view.id).filter(|id| *id != node);
        self.act(others.map(|other| Action::Mend(node, other)));
    }
}
