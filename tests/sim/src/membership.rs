//! Tracks the voters that `member list` shows at each node, and the steps of membership changes.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::Member;
use coracle_core::trace::{Change, Event, Note};
use coracle_lab::node::{NodeProcess, node_at_url};
use coracle_lab::protocol::{Nanos, NodeNumber, StepOutput};

use crate::violation::{Property, Violation};

/// A listed member that is not a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voter {
    pub id: u64,
    pub node: NodeNumber,
    /// Whether it has published its name.
    pub has_started: bool,
}

#[derive(Default)]
pub struct Membership {
    voters_by_node: BTreeMap<NodeNumber, Vec<Voter>>,
    /// The voters listed by the node that has applied the most entries, and its applied index at
    /// that time.
    newest: (Vec<Voter>, u64),
    /// The term and index of the newest membership change entry that was created.
    last_created: (u64, u64),
    /// The index of the newest membership change entry that was applied.
    last_applied: u64,
    /// Raft's voter set as of the last applied membership change entry.
    raft_voters: Vec<u64>,
    /// The times of all steps of membership changes. A step is the creation of an entry, or its
    /// first application.
    pub step_times: Vec<Nanos>,
}

impl Membership {
    /// The newest voter list that any node has reported.
    pub fn newest(&self) -> &[Voter] {
        &self.newest.0
    }

    /// The last voter list that `node` has reported.
    pub fn reported_by(&self, node: NodeNumber) -> &[Voter] {
        self.voters_by_node.get(&node).map_or(&[], Vec::as_slice)
    }

    /// Processes a step of `node`. If that replaces the newest list, returns the former one.
    pub fn observe(
        &mut self,
        node: NodeNumber,
        output: &StepOutput,
        process: &NodeProcess,
    ) -> Option<Vec<Voter>> {
        for (at, event) in &output.events {
            self.record_step(*at, event);
        }
        if !output.events.iter().any(|(_, event)| may_change_voters(event)) {
            return None;
        }
        let members = process.members()?;
        // A new member reports outdated lists while it applies the entries before its own addition.
        let is_listed = members.iter().any(|member| member.id == output.status.member);
        let voters: Vec<Voter> = members.iter().filter_map(voter).collect();
        self.voters_by_node.insert(node, if is_listed { voters.clone() } else { Vec::new() });
        let applied = output.status.applied;
        let is_newest = applied > self.newest.1 || self.newest.0.is_empty();
        is_newest.then(|| std::mem::replace(&mut self.newest, (voters, applied)).0)
    }

    /// Checks that every majority of the newest list is also a Raft quorum. Otherwise a majority of
    /// the listed voters could not elect a leader if the others failed at this moment.
    pub fn check_majorities(&self) -> Option<Violation> {
        let listed: Vec<u64> = self.newest().iter().map(|voter| voter.id).collect();
        let in_raft = &self.raft_voters;
        if listed.is_empty() || in_raft.is_empty() {
            return None;
        }
        let only_listed = listed.iter().filter(|id| !in_raft.contains(id)).count();
        let fewest_votes = (listed.len() / 2 + 1).saturating_sub(only_listed);
        let detail = || {
            format!(
                "at entry {}, a majority of the listed voters {listed:x?} need not be one of \
                 Raft's voters {in_raft:x?}",
                self.newest.1
            )
        };
        (fewest_votes <= in_raft.len() / 2).then(|| Violation::new(Property::Liveness, detail()))
    }

    fn record_step(&mut self, at: Nanos, event: &Event) {
        match event {
            Event::Note(Note::Entry { index, term, change, .. })
                if is_membership_step(change) && (*term, *index) > self.last_created =>
            {
                self.last_created = (*term, *index);
            }
            Event::Applied { index, change, .. }
                if is_membership_step(change) && *index > self.last_applied =>
            {
                self.last_applied = *index;
                if let Change::Membership { voters, .. } = change {
                    self.raft_voters.clone_from(voters);
                }
            }
            _ => return,
        }
        self.step_times.push(at);
    }
}

/// Whether `counts` holds for more than half of `voters`.
pub fn is_majority<T>(voters: &[T], counts: impl Fn(&T) -> bool) -> bool {
    voters.iter().filter(|voter| counts(voter)).count() > voters.len() / 2
}

fn voter(member: &Member) -> Option<Voter> {
    let node = node_at_url(member.peer_ur_ls.first()?)?;
    let has_started = !member.name.is_empty();
    (!member.is_learner).then_some(Voter { id: member.id, node, has_started })
}

fn is_membership_step(change: &Change) -> bool {
    matches!(
        change,
        Change::Membership { .. }
            | Change::MemberAdd { .. }
            | Change::MemberRemove { .. }
            | Change::MemberPromote { .. }
    )
}

fn may_change_voters(event: &Event) -> bool {
    match event {
        Event::Started { .. } | Event::SnapshotInstalled { .. } => true,
        Event::Applied { change, .. } => {
            is_membership_step(change) || matches!(change, Change::MemberPublish { .. })
        }
        _ => false,
    }
}
