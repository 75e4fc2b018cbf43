//! Checks that a fault changes the leader, or does not, in the runs that know which is right.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, MILLISECOND, NodeNumber};

use super::Run;
use crate::fault::Fault;
use crate::plan::Expected;
use crate::violation::{Property, Violation};

/// A term and its leader.
pub(super) type Leader = (u64, NodeNumber);

impl Run<'_> {
    /// Called before `fault` begins.
    pub(super) fn note_leader(&mut self, fault: Fault) {
        if self.plan.expects.is_some() {
            self.leader_before = self.leader().map(|leader| (fault, leader));
        }
    }

    pub(super) fn check_leader(&mut self) {
        let now = self.now() / MILLISECOND;
        let ended = self.leader_before.take_if(|(fault, _)| now >= fault.end);
        let (Some(expected), Some((fault, before))) = (self.plan.expects, ended) else { return };
        let after = self.leader();
        let holds = match expected {
            Expected::SameLeader => after == Some(before),
            Expected::OtherLeader => after.is_some_and(|(_, node)| node != before.1),
        };
        if !holds {
            let detail = format!(
                "{fault}: expected {expected:?}, but term and leader were {before:?}, and are \
                 {after:?}"
            );
            self.cluster.violations.push(Violation::new(Property::Leadership, detail));
        }
    }

    fn leader(&self) -> Option<Leader> {
        let nodes = self.cluster.state().nodes.into_iter();
        let leaders = nodes.filter(|it| it.role == Role::Leader && it.condition == Condition::Up);
        leaders.map(|view| (view.term, view.id)).max()
    }
}
