//! Checks whether a fault changes the leader, in the runs whose plan specifies the expected result.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, MILLISECOND, NodeNumber};

use super::Run;
use crate::fault::Fault;
use crate::plan::ExpectedLeader::*;
use crate::violation::{Property, Violation};

/// The cluster must commit an entry within this many milliseconds before a fault ends.
const COMMIT_WINDOW_MS: u64 = 15_000;

/// A term and its leader.
pub(super) type Leader = (u64, NodeNumber);

impl Run<'_> {
    /// Records the current leader, just before `fault` begins.
    pub(super) fn record_leader(&mut self, fault: Fault) {
        if self.plan.expected_leader.is_some() {
            self.leader_before = self.leader().map(|leader| (fault, leader));
        }
    }

    pub(super) fn check_leader(&mut self) {
        let now = self.now() / MILLISECOND;
        if self.leader_before.is_some_and(|(fault, _)| now + COMMIT_WINDOW_MS >= fault.end)
            && self.commit_before.is_none()
        {
            self.commit_before = Some(self.max_commit_index());
        }
        let ended = self.leader_before.take_if(|(fault, _)| now >= fault.end);
        let (Some(expected), Some((fault, before))) = (self.plan.expected_leader, ended) else {
            return;
        };
        let after = self.leader();
        let holds = match expected {
            SameLeader | SameLeaderCommits => after == Some(before),
            OtherLeader | OtherLeaderCommits => after.is_some_and(|(_, node)| node != before.1),
            AnyLeaderCommits => true,
        };
        let has_committed = self.commit_before.take() < Some(self.max_commit_index());
        if !has_committed && !matches!(expected, SameLeader | OtherLeader) {
            let detail =
                format!("{fault}: nothing was committed in its last {COMMIT_WINDOW_MS} ms");
            self.cluster.violations.push(Violation::new(Property::Liveness, detail));
        }
        if !holds {
            let detail = format!(
                "{fault}: expected {expected:?}, but term and leader were {before:?}, and are \
                 {after:?}"
            );
            self.cluster.violations.push(Violation::new(Property::Leadership, detail));
        }
    }

    fn max_commit_index(&self) -> u64 {
        self.cluster.state().nodes.iter().map(|view| view.commit).max().unwrap_or_default()
    }

    fn leader(&self) -> Option<Leader> {
        let nodes = self.cluster.state().nodes.into_iter();
        // Include paused nodes, because a CPU-starved leader is paused most of the time.
        let running = nodes.filter(|it| matches!(it.condition, Condition::Up | Condition::Paused));
        let leaders = running.filter(|it| it.role == Role::Leader);
        leaders.map(|view| (view.term, view.id)).max()
    }
}
