//! Wipes and rollbacks of any number of members, and whether the members can know of them.
//!
//! A wiped member with `--initial-cluster-state=existing` always learns of its loss. One that was
//! rolled back, or has the flags of a new cluster, learns of it only while all other members answer
//! it. If they may not, or if no majority is intact, the run is *deceived*: writes may be lost, and
//! only the properties that [survive any loss](Property::survives_any_loss) are checked.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, Fault as DiskFault, Lab, NodeNumber, NodeView};

use super::{Cluster, newest_entry};
use crate::fault::{Fault, Kind};
use crate::violation::{Property, Violation};

impl Cluster {
    pub(super) fn begin_loss(&mut self, fault: Fault, victim: NodeNumber, state: &Lab) {
        let has_others = matches!(fault.kind, Kind::CopyDisks | Kind::RollBack | Kind::Wipe);
        let is_hit = |view: &&NodeView| {
            view.id == victim || (has_others && fault.amount >> (view.id % 32) & 1 == 1)
        };
        let voters: Vec<u64> = self.membership.borrow().newest().iter().map(|it| it.id).collect();
        for view in state.nodes.iter().filter(is_hit) {
            // The operator is replacing or adding this member.
            if view.disk_lost || self.lab.conductor.has_membership_change(view.id) {
                continue;
            }
            match fault.kind {
                Kind::CopyDisks if view.condition != Condition::Up => {}
                Kind::CopyDisks => {
                    self.histories.borrow_mut().copy(view.id);
                    self.member(view.id).copied_with.clone_from(&voters);
                    self.act(self.actions(fault, view.id, &[]));
                }
                _ => self.lose(fault, view, state, &voters),
            }
        }
    }

    fn lose(&mut self, fault: Fault, view: &NodeView, state: &Lab, voters: &[u64]) {
        let is_rollback = fault.kind == Kind::RollBack;
        if is_rollback && !self.histories.borrow_mut().roll_back(view.id) {
            return;
        }
        let is_changing = |it: &NodeView| {
            it.role == Role::Learner
                || it.disk_lost
                || self.lab.conductor.has_membership_change(it.id)
        };
        let have_started = self.membership.borrow().newest().iter().all(|it| it.has_started);
        self.is_deceived |= !have_started
            || state.nodes.len() != voters.len()
            || state.nodes.iter().any(is_changing)
            || fault.kind == Kind::AlterValue
            || (is_rollback && self.member(view.id).copied_with != voters);
        self.checks.borrow_mut().tampered(view.id);
        if fault.kind == Kind::LateDamage {
            self.checks.borrow_mut().damage.note(view.id);
        }
        let member = self.member(view.id);
        member.lacks = member.lacks.max(newest_entry(state));
        member.damaged = view.member;
        member.must_ask |= is_rollback || (fault.kind == Kind::Wipe && fault.amount & 1 == 1);
        member.held += u32::from(matches!(fault.kind, Kind::RollBack | Kind::Wipe));
        let lost = self.members.values().filter(|member| member.lacks.is_some()).count();
        self.is_deceived |= 2 * lost >= voters.len();
        self.strike(fault, view.id, &[], state);
    }

    /// Notes whether a member that depends on the others' answers may not get them.
    pub(super) fn note_silence(&mut self) {
        if self.is_deceived || self.members.values().all(|member| !member.must_ask) {
            return;
        }
        let state = self.state();
        let asking = state.nodes.iter().filter(|view| {
            self.members.get(&view.id).is_some_and(|member| member.must_ask && member.held == 0)
        });
        let is_unanswered = |asks: &NodeView| {
            let answers = |other: &NodeView| {
                other.id == asks.id
                    || (other.condition == Condition::Up
                        && !self.lab.conductor.has_membership_change(other.id)
                        && self.lab.conductor.can_call(asks.id, other.id))
            };
            let may_delay = |(fault, victim): &(Fault, NodeNumber)| match fault.kind {
                // These only cut links, which is checked above.
                Kind::Isolate | Kind::HalfIsolate | Kind::Partition | Kind::ClosedLink => false,
                Kind::NotDialling => *victim == asks.id,
                kind => !kind.is_loss(),
            };
            !state.nodes.iter().all(answers) || self.active.iter().any(may_delay)
        };
        self.is_deceived = asking.into_iter().any(is_unanswered);
    }

    pub(super) fn expect_no_difference(&mut self, state: &Lab) {
        for view in state.nodes.iter().filter(|_| !self.is_deceived) {
            if let Some(found) = self.lab.standing(view.id).and_then(|mut it| it.divergences.pop())
            {
                let (other, evidence) = (found.member.id, found.finding.describe());
                let detail = format!("node {} differs from member {other:x}: {evidence}", view.id);
                self.violations.push(Violation::new(Property::NoFalseDifference, detail));
            }
        }
    }

    /// Whether `node` runs, and refuses its clients.
    pub fn refuses(&self, node: NodeNumber) -> bool {
        self.lab.standing(node).is_some_and(|standing| standing.is_rejecting)
    }

    /// Does the operator's explicit step.
    pub fn replace_data(&mut self, node: NodeNumber) {
        self.histories.borrow_mut().give_up(node);
        self.act([Action::Fault(node, DiskFault::ReplaceData), Action::Restart(node)]);
    }

    /// Starts `node` again, without links to the others.
    pub fn restart_alone(&mut self, node: NodeNumber) {
        self.act([Action::Isolate(node), Action::Crash(node), Action::Restart(node)]);
    }

    pub fn mend_links(&mut self, node: NodeNumber) {
        let others = self.state().nodes.into_iter().map(|view| view.id).filter(|id| *id != node);
        self.act(others.map(|other| Action::Mend(node, other)));
    }
}
