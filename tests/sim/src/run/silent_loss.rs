//! The final checks of a run with silent data loss, which the members cannot detect.
//!
//! Writes may then be lost, and the cluster may be unable to make progress. But diverged members
//! must not keep serving, and `replace-data` must recover a member that rejects its clients.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, LabResponse, MILLISECOND, NodeNumber, NodeView, Request};

use super::Run;
use crate::violation::{Property, Violation};

impl Run<'_> {
    /// Drops the violations that a silent data loss explains.
    pub(super) fn drop_expected_violations(&mut self) {
        if self.cluster.has_silent_loss {
            let counts = |violation: &Violation| violation.property.survives_any_loss();
            self.cluster.violations.retain(counts);
            self.cluster.checks.borrow_mut().violations.retain(counts);
            self.watchers.violations.clear();
        }
    }

    pub(super) fn verify_after_silent_loss(&mut self) -> Result<(), Violation> {
        self.is_load_active = false;
        self.cluster.heal_all();
        self.wait_until(self.recovery_timeout(), |run| run.cluster.is_healthy());
        // Give the members time to compare their stored data.
        let election = u64::from(self.plan.settings.election_ms);
        let interval = u64::from(self.plan.settings.tuning.compare_seconds.unwrap_or(0));
        self.wait_until((2_000 * interval + 12 * election) * MILLISECOND, |_| false);
        self.expect_equal_data()?;
        let nodes = self.cluster.state().nodes.into_iter().map(|view| view.id);
        let rejecting: Vec<NodeNumber> =
            nodes.filter(|id| self.cluster.is_rejecting(*id)).collect();
        rejecting.into_iter().try_for_each(|node| self.check_replacement(node))?;
        self.expect_equal_data()
    }

    fn expect_equal_data(&mut self) -> Result<(), Violation> {
        let Ok(LabResponse::State(state)) = self.cluster.lab.request(|id| Request::State { id })
        else {
            return Err(Violation::new(Property::NoSilentDifference, "no state"));
        };
        let running = state.nodes.iter().filter(|node| node.condition == Condition::Up);
        let serving: Vec<_> = running.filter(|node| !self.cluster.is_rejecting(node.id)).collect();
        let views = self.cluster.state().nodes;
        let view = |id| views.iter().find(|view| view.id == id);
        // Hashes are only compared at hash checkpoints, which only a leader proposes.
        let has_marks =
            self.plan.settings.tuning.compare_seconds.is_some() && self.serving_leader().is_some();
        for (one, other) in serving.iter().flat_map(|one| serving.iter().map(move |it| (one, it))) {
            // A member contacts only the peers in its own member list.
            let both = view(one.id).zip(view(other.id));
            if !both.is_some_and(|(one, other)| one.voters.contains(&other.member)) {
                continue;
            }
            let has_other_hash =
                has_marks && one.applied == other.applied && one.store_hash != other.store_hash;
            if has_other_hash || self.cluster.histories.borrow().have_diverged(one.id, other.id) {
                let detail = format!("both serve: {one:#?}\n{other:#?}");
                return Err(Violation::new(Property::NoSilentDifference, detail));
            }
        }
        Ok(())
    }

    /// A leader that a majority of serving members follows.
    fn serving_leader(&self) -> Option<NodeView> {
        let mut nodes = self.cluster.state().nodes;
        nodes.retain(|view| view.condition == Condition::Up && !self.cluster.is_rejecting(view.id));
        let has_majority = |leader: &&NodeView| {
            let follows =
                |it: &&NodeView| it.leader == Some(leader.id) && leader.voters.contains(&it.member);
            nodes.iter().filter(follows).count() > leader.voters.len() / 2
        };
        nodes.iter().filter(|view| view.role == Role::Leader).find(has_majority).cloned()
    }

    /// Checks that `node` still rejects clients after a restart, and that `replace-data` recovers
    /// it.
    fn check_replacement(&mut self, node: NodeNumber) -> Result<(), Violation> {
        // Replacing another member's data may have put this member back in the majority.
        if !self.cluster.is_rejecting(node) {
            return Ok(());
        }
        self.cluster.restart_isolated(node);
        let runs = self.wait_until(5_000 * MILLISECOND, |run| {
            run.cluster.lab.divergence_status(node).is_some()
        });
        if runs && !self.cluster.is_rejecting(node) {
            let detail = format!("node {node} serves again after a restart");
            return Err(Violation::new(Property::NoSilentDifference, detail));
        }
        self.cluster.heal_links(node);
        let view =
            move |run: &Run<'_>| run.cluster.state().nodes.into_iter().find(|it| it.id == node);
        let member = view(self).map_or(0, |view| view.member);
        let Some(leader) = self.serving_leader().filter(|it| it.voters.contains(&member)) else {
            return Ok(());
        };
        // Wait until the node has learned its peers' addresses from their messages.
        self.wait_until(4 * u64::from(self.plan.settings.election_ms) * MILLISECOND, |_| false);
        self.cluster.replace_data(node);
        let is_back = |run: &mut Run<'_>| {
            let is_equal =
                run.cluster.lab.divergence_status(node).is_some_and(|it| it.divergences.is_empty());
            is_equal
                && view(run).is_some_and(|it| it.leader.is_some() && it.applied >= leader.applied)
        };
        if self.wait_until(self.recovery_timeout(), is_back) || self.has_failed() {
            return Ok(());
        }
        let detail = format!("node {node} has not returned: {:#?}", self.cluster.state().nodes);
        Err(Violation::new(Property::Replacement, detail))
    }
}
