//! The end of a run in which members have lost data without being able to know it.
//!
//! Writes may be lost then, and the cluster may be unable to go on. But members must not go on
//! serving different data, and the operator's explicit step must bring a refusing member back.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, LabResponse, MILLISECOND, NodeNumber, NodeView, Request};

use super::Run;
use crate::violation::{Property, Violation};

impl Run<'_> {
    /// Drops the violations that the loss explains.
    pub(super) fn excuse_if_deceived(&mut self) {
        if self.cluster.is_deceived {
            let counts = |violation: &Violation| violation.property.survives_any_loss();
            self.cluster.violations.retain(counts);
            self.cluster.checks.borrow_mut().violations.retain(counts);
            self.watchers.violations.clear();
        }
    }

    pub(super) fn judge_deceived(&mut self) -> Result<(), Violation> {
        self.is_loaded = false;
        self.cluster.mend();
        self.wait(self.patience(), |run| run.cluster.is_well());
        // The members compare their stored data meanwhile.
        let election = u64::from(self.plan.settings.election_ms);
        let interval = u64::from(self.plan.settings.tuning.compare_seconds.unwrap_or(0));
        self.wait((2_000 * interval + 12 * election) * MILLISECOND, |_| false);
        self.expect_equal_data()?;
        let nodes = self.cluster.state().nodes.into_iter().map(|view| view.id);
        let refusing: Vec<NodeNumber> = nodes.filter(|id| self.cluster.refuses(*id)).collect();
        refusing.into_iter().try_for_each(|node| self.bring_back(node))?;
        self.expect_equal_data()
    }

    fn expect_equal_data(&mut self) -> Result<(), Violation> {
        let Ok(LabResponse::State(state)) = self.cluster.lab.ask(|id| Request::State { id }) else {
            return Err(Violation::new(Property::NoSilentDifference, "no state"));
        };
        let running = state.nodes.iter().filter(|node| node.condition == Condition::Up);
        let serving: Vec<_> = running.filter(|node| !self.cluster.refuses(node.id)).collect();
        let views = self.cluster.state().nodes;
        let view = |id| views.iter().find(|view| view.id == id);
        // Only a leader proposes the marks at which they compare their stored data.
        let has_marks =
            self.plan.settings.tuning.compare_seconds.is_some() && self.serving_leader().is_some();
        for (one, other) in serving.iter().flat_map(|one| serving.iter().map(move |it| (one, it))) {
            // A member contacts only those that it lists.
            let both = view(one.id).zip(view(other.id));
            if !both.is_some_and(|(one, other)| one.voters.contains(&other.member)) {
                continue;
            }
            let has_other_hash =
                has_marks && one.applied == other.applied && one.store_hash != other.store_hash;
            if has_other_hash || self.cluster.histories.borrow().differ(one.id, other.id) {
                let detail = format!("both serve: {one:#?}\n{other:#?}");
                return Err(Violation::new(Property::NoSilentDifference, detail));
            }
        }
        Ok(())
    }

    /// A leader that a majority of serving members follows.
    fn serving_leader(&self) -> Option<NodeView> {
        let mut nodes = self.cluster.state().nodes;
        nodes.retain(|view| view.condition == Condition::Up && !self.cluster.refuses(view.id));
        let has_majority = |leader: &&NodeView| {
            let follows =
                |it: &&NodeView| it.leader == Some(leader.id) && leader.voters.contains(&it.member);
            nodes.iter().filter(follows).count() > leader.voters.len() / 2
        };
        nodes.iter().filter(|view| view.role == Role::Leader).find(has_majority).cloned()
    }

    /// Checks that the refusal of `node` survives a restart, and ends with the explicit step.
    fn bring_back(&mut self, node: NodeNumber) -> Result<(), Violation> {
        // The replacement of another member may have given this one a majority.
        if !self.cluster.refuses(node) {
            return Ok(());
        }
        self.cluster.restart_alone(node);
        let runs = self.wait(5_000 * MILLISECOND, |run| run.cluster.lab.standing(node).is_some());
        if runs && !self.cluster.refuses(node) {
            let detail = format!("node {node} serves again after a restart");
            return Err(Violation::new(Property::NoSilentDifference, detail));
        }
        self.cluster.mend_links(node);
        let view =
            move |run: &Run<'_>| run.cluster.state().nodes.into_iter().find(|it| it.id == node);
        let member = view(self).map_or(0, |view| view.member);
        let Some(leader) = self.serving_leader().filter(|it| it.voters.contains(&member)) else {
            return Ok(());
        };
        // It learns the addresses of its peers from their messages.
        self.wait(4 * u64::from(self.plan.settings.election_ms) * MILLISECOND, |_| false);
        self.cluster.replace_data(node);
        let is_back = |run: &mut Run<'_>| {
            let is_equal =
                run.cluster.lab.standing(node).is_some_and(|it| it.divergences.is_empty());
            is_equal
                && view(run).is_some_and(|it| it.leader.is_some() && it.applied >= leader.applied)
        };
        if self.wait(self.patience(), is_back) || self.has_failed() {
            return Ok(());
        }
        let detail = format!("node {node} has not returned: {:#?}", self.cluster.state().nodes);
        Err(Violation::new(Property::Replacement, detail))
    }
}
