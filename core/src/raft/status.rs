//! Read access to Raft's state: term, role, membership and log progress.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{AsyncRuntime, ServerState};

use super::context::Context;
use super::handles::Openraft;
use super::types::{LogId, Membership, Metrics, TypeConfig};
use crate::api::coraclepb as pb;
use crate::trace;

/// Raft's state, as this member knows it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RaftStatus {
    pub term: u64,
    pub leader: Option<u64>,
    pub is_leader: bool,
    pub running: bool,
    pub last_log_index: u64,
    pub committed: u64,
    pub voters: BTreeSet<u64>,
    pub learners: BTreeSet<u64>,
    /// Whether the last membership change is committed, so that the next one may be made.
    pub membership_committed: bool,
    /// Whether the current membership is joint, for example because a leader stopped in the middle
    /// of a change.
    pub membership_joint: bool,
    /// On the leader: the last log index that each member has stored.
    pub matched: BTreeMap<u64, u64>,
}

/// The current leader and role, as this member knows them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Role {
    pub term: u64,
    pub leader: Option<u64>,
    pub is_leader: bool,
    pub state: trace::Role,
}

/// The log indexes that advance with every entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftProgress {
    pub last_log_index: u64,
    pub committed: u64,
}

/// Waits for changes of role or membership, and not for entries, commits or heartbeats.
pub(super) struct RoleWatch<R: AsyncRuntime> {
    receiver: WatchReceiverOf<TypeConfig<R>, RaftServerMetrics<TypeConfig<R>>>,
    /// The metrics that [`RoleWatch::changed`] compares with.
    last_seen: RaftServerMetrics<TypeConfig<R>>,
    context: Arc<Context<R>>,
}

impl<R: AsyncRuntime> RoleWatch<R> {
    /// The current role. A later [`RoleWatch::changed`] waits for a newer one.
    pub(super) fn role(&mut self) -> Role {
        self.metrics();
        let metrics = &self.last_seen;
        let term = metrics.vote.leader_id.term;
        if self.context.state().followers.has_stepped_down(term) {
            return Role { term, leader: None, is_leader: false, state: trace::Role::Follower };
        }
        Role {
            term,
            leader: metrics.current_leader,
            is_leader: metrics.state == ServerState::Leader,
            state: match metrics.state {
                ServerState::Leader => trace::Role::Leader,
                ServerState::Candidate => trace::Role::Candidate,
                ServerState::Learner => trace::Role::Learner,
                ServerState::Follower | ServerState::Shutdown => trace::Role::Follower,
            },
        }
    }

    /// The current role and memberships. A later [`RoleWatch::changed`] waits for newer ones.
    pub(super) fn metrics(&mut self) -> &RaftServerMetrics<TypeConfig<R>> {
        self.last_seen = self.receiver.borrow_and_update().clone();
        &self.last_seen
    }

    /// Waits for a change; returns false if Raft has stopped.
    pub(super) async fn changed(&mut self) -> bool {
        while self.receiver.changed().await.is_ok() {
            let current = self.receiver.borrow_and_update();
            // Ignore this timestamp: on a follower, it changes with every message from the leader.
            self.last_seen.last_leader_contact = current.last_leader_contact;
            if self.last_seen != *current {
                self.last_seen = current.clone();
                return true;
            }
        }
        false
    }
}

/// Reads and watches openraft's metrics, corrected for a leader that has stepped down.
pub(super) struct StatusReader<R: AsyncRuntime> {
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    metrics: Metrics<R>,
}

impl<R: AsyncRuntime> StatusReader<R> {
    pub(super) fn new(raft: &Openraft<R>, context: &Arc<Context<R>>, metrics: &Metrics<R>) -> Self {
        StatusReader { raft: raft.clone(), context: context.clone(), metrics: metrics.clone() }
    }

    pub(super) fn status(&self) -> RaftStatus {
        let status = status(&self.metrics.borrow_watched());
        match self.context.state().followers.has_stepped_down(status.term) {
            true => RaftStatus { leader: None, is_leader: false, ..status },
            false => status,
        }
    }

    pub(super) fn progress(&self) -> RaftProgress {
        let metrics = self.metrics.borrow_watched();
        RaftProgress {
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.map_or(0, |log_id| log_id.index),
        }
    }

    /// The voters of the last membership in this member's log.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        self.context.voters()
    }

    /// The highest log index known to be committed.
    pub(super) fn committed(&self) -> u64 {
        self.metrics.borrow_watched().local_committed.map_or(0, |log_id| log_id.index)
    }

    /// The number of committed entries that openraft has not seen applied yet.
    pub(super) fn backlog(&self) -> u64 {
        let metrics = self.metrics.borrow_watched();
        let index = |log_id: Option<LogId>| log_id.map_or(0, |log_id| log_id.index);
        index(metrics.local_committed).saturating_sub(index(metrics.last_applied))
    }

    /// This member's current term.
    pub(super) fn term(&self) -> u64 {
        self.metrics.borrow_watched().current_term
    }

    pub(super) fn current_vote(&self) -> pb::Vote {
        self.metrics.borrow_watched().vote.into()
    }

    /// Whether this member has applied an entry of the current term, and therefore all entries of
    /// earlier terms.
    pub(super) fn has_applied_this_term(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let applied = metrics.last_applied.as_ref();
        applied.is_some_and(|last| last.leader_id.term == metrics.current_term)
    }

    /// Waits until an entry of a later term than `term` is applied here, or Raft has stopped.
    pub(super) async fn wait_applied_after(&self, term: u64) {
        self.wait_for_applied(|entry| entry.leader_id.term > term).await;
    }

    /// Waits until Raft reports entry `index` as applied, or has stopped.
    pub(super) async fn wait_applied(&self, index: u64) {
        self.wait_for_applied(|entry| entry.index >= index).await;
    }

    async fn wait_for_applied(&self, is_enough: impl Fn(LogId) -> bool) {
        let mut metrics = self.metrics.clone();
        loop {
            let applied = metrics.borrow_and_update().last_applied;
            if applied.is_some_and(&is_enough) || metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// On the leader: how overdue the responses of a quorum were, measured at the last heartbeat.
    pub(super) fn quorum_silence(&self) -> Duration {
        self.context.state().followers.quorum_silence
    }

    pub(super) fn role(&self) -> Role {
        self.watch_role().role()
    }

    /// Calls `on_role` now and after each change of role or membership, until Raft has stopped.
    pub(super) async fn follow_role(&self, on_role: &(dyn Fn(Role) + Sync)) {
        let mut watch = self.watch_role();
        on_role(watch.role());
        while watch.changed().await {
            on_role(watch.role());
        }
    }

    /// Watches role and membership.
    pub(super) fn watch_role(&self) -> RoleWatch<R> {
        let mut receiver = self.raft.server_metrics();
        let last_seen = receiver.borrow_and_update().clone();
        RoleWatch { receiver, last_seen, context: self.context.clone() }
    }

    /// The term in which this member is openraft's leader, whether it has stepped down or not.
    pub(super) fn elected_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.current_term)
    }

    /// Whether this member is the leader and has not stepped down.
    pub(super) fn is_active_leader(&self) -> bool {
        self.elected_term()
            .is_some_and(|term| !self.context.state().followers.has_stepped_down(term))
    }

    /// Runs `work` until it completes, or until this member is no longer openraft's leader in
    /// `term`.
    pub(super) async fn run_during_term(&self, term: u64, work: impl Future<Output = ()>) {
        let mut roles = self.watch_role();
        let ended = async {
            while self.elected_term() == Some(term) {
                if !roles.changed().await {
                    // Raft has stopped, and the node will cancel this task.
                    std::future::pending::<()>().await;
                }
            }
        };
        select(pin!(ended), pin!(work)).await;
    }
}

fn status<R: AsyncRuntime>(metrics: &RaftMetrics<TypeConfig<R>>) -> RaftStatus {
    let membership: &Membership = metrics.membership_config.membership();
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let learners =
        membership.nodes().map(|(id, _)| *id).filter(|id| !voters.contains(id)).collect();
    let matched = metrics
        .replication
        .iter()
        .flatten()
        .map(|(id, matched)| (*id, matched.as_ref().map_or(0, |log_id| log_id.index)));
    RaftStatus {
        term: metrics.current_term,
        leader: metrics.current_leader,
        is_leader: metrics.state == ServerState::Leader,
        running: metrics.running_state.is_ok(),
        last_log_index: metrics.last_log_index.unwrap_or(0),
        committed: metrics.local_committed.map_or(0, |log_id| log_id.index),
        membership_committed: metrics.membership_config.log_id()
            == metrics.committed_membership_config.log_id(),
        membership_joint: membership.get_joint_config().len() > 1,
        matched: matched.collect(),
        voters,
        learners,
    }
}
