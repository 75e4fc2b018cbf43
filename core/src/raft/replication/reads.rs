//! ReadIndex: the log index that a linearizable read must wait for (rules 15 to 17).

use std::sync::Arc;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::append::{append, empty_append};
use super::confirmations::is_majority;
use crate::raft::ProposeError;
use crate::raft::context::Context;
use crate::raft::handles::Handles;
use crate::raft::types::{LogId, Metrics, Vote};
use crate::raft::workarounds::Workarounds;

/// Evidence that can confirm leadership without further messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeadershipEvidence {
    /// Whether the leader lease may be used. The read is then linearizable only if the clocks of
    /// all members run at the same speed.
    pub lease: bool,
    /// The ID of the follower at which the read began, and its [`Reads::term_following`] after
    /// the read began.
    pub follower: Option<(u64, u64)>,
}

/// Decides when a linearizable read may be served.
pub(in crate::raft) struct Reads<R: AsyncRuntime> {
    local_id: u64,
    context: Arc<Context<R>>,
    metrics: Metrics<R>,
    workarounds: Arc<Workarounds<R>>,
}

impl<R: AsyncRuntime> Reads<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>) -> Self {
        Reads {
            local_id: handles.context.host.identity.member_id,
            context: handles.context.clone(),
            metrics: handles.metrics.clone(),
            workarounds: handles.workarounds.clone(),
        }
    }

    /// Confirms that this member leads; returns the index that must be applied before a
    /// linearizable read that began before this call.
    pub(in crate::raft) async fn read_index(
        &self,
        evidence: LeadershipEvidence,
    ) -> Result<u64, ProposeError> {
        let LogId { leader_id, index } = self.workarounds.unconfirmed_read_index().await?;
        let (context, term) = (&self.context, leader_id.term);
        let (membership, is_settled) = {
            let metrics = self.metrics.borrow_watched();
            let last = metrics.membership_config.clone();
            let is_committed = last.log_id() == metrics.committed_membership_config.log_id();
            let is_joint = last.membership().get_joint_config().len() > 1;
            (last, is_committed && !is_joint)
        };
        let follows =
            |id| id == self.local_id || (is_settled && evidence.follower == Some((id, term)));
        let confirmed = {
            let (mut state, now) = (context.state(), context.now());
            if state.followers.has_stepped_down(term) {
                return Err(ProposeError::NotAccepted);
            }
            if is_majority(&membership, follows)
                || (evidence.lease && state.read_confirmations.has_lease(term, &membership, now))
            {
                return Ok(index);
            }
            state.read_confirmations.begin_read(term, membership.clone(), now)
        };
        for voter in membership.membership().voter_ids().filter(|id| *id != self.local_id) {
            send_heartbeat(&self.context, voter, term);
        }
        // Allow two round trips: if these heartbeats are lost, only the regular heartbeat after the
        // one in flight can confirm the read.
        let confirmed = R::timeout(context.timeouts.longest_round_trip * 2, confirmed).await;
        if matches!(confirmed, Ok(Ok(()))) { Ok(index) } else { Err(ProposeError::NotAccepted) }
    }

    /// The term in which this member currently follows `leader`; `None` if it does not, or while
    /// its disk may have been rolled back and so may lack a later vote.
    pub(in crate::raft) fn term_following(&self, leader: u64) -> Option<u64> {
        // A vote reaches the log before it is sent, but may reach openraft's metrics later.
        let Vote { leader_id, committed } = self.context.log.hard_state().0?;
        let is_intact = self.context.state().recovery.has_all_committed_entries();
        (committed && leader_id.voted_for == leader && is_intact).then_some(leader_id.term)
    }

    /// Whether a linearizable read needs no confirmation, because this member is the only voter and
    /// the state with everything up to `applied` has all acknowledged writes.
    pub(in crate::raft) fn may_read_alone(&self, applied: u64) -> bool {
        self.context.log.only_voter().may_read(applied)
    }

    /// Enables reads without a quorum if this member is the only voter. Called after
    /// [`Reads::read_index`], once that index is applied.
    pub(in crate::raft) fn record_read_confirmed(&self) {
        let metrics = self.metrics.borrow_watched();
        let membership = &metrics.membership_config;
        if membership.membership().voter_ids().eq([self.local_id]) {
            let index = membership.log_id().map_or(0, |log_id| log_id.index);
            self.context.log.only_voter().confirm(index);
        }
    }
}

/// Sends a heartbeat now. openraft would first wait for the response to its previous one.
pub(super) fn send_heartbeat<R: AsyncRuntime>(context: &Arc<Context<R>>, voter: u64, term: u64) {
    if !context.state().read_confirmations.begin_heartbeat(voter) {
        return;
    }
    let peer = context.peer(voter);
    drop(R::spawn(async move {
        let limit = peer.context.timeouts.longest_round_trip;
        // The result is ignored: `append` records the confirmation itself, and openraft learns
        // of conflicts and higher terms from its own heartbeats.
        let _ = append(peer.clone(), empty_append(&peer, term), limit).await;
        peer.context.state().read_confirmations.end_heartbeat(voter);
    }));
}
