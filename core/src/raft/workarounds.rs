//! Workarounds for operations that openraft has no API for.
//!
//! Each relies on openraft's internals. Its test shows both that the workaround is still needed and
//! that it still works, so an openraft update that changes either makes the test fail.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use openraft::errors::RaftError;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::{AsyncRuntime, LinearizerOption};

use super::context::Context;
use super::handles::Openraft;
use super::network::Peer;
use super::replication::append::AppendMessage;
use super::status::StatusReader;
use super::types::{CommittedLeaderId, LogId, NO_MEMBER, TypeConfig, Vote};
use super::{PeerError, ProposeError};

/// The operations that Coracle's rules need, built from openraft's other calls.
pub(super) struct Workarounds<R: AsyncRuntime> {
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    status: Arc<StatusReader<R>>,
}

impl<R: AsyncRuntime> Workarounds<R> {
    pub(super) fn new(
        raft: &Openraft<R>,
        context: &Arc<Context<R>>,
        status: &Arc<StatusReader<R>>,
    ) -> Self {
        Workarounds { raft: raft.clone(), context: context.clone(), status: status.clone() }
    }

    /// Handles a vote request by plain Raft rules, bypassing openraft's leader lease.
    ///
    /// openraft uses one lease for two purposes: followers grant no vote while it lasts, and the
    /// leader accepts no write after it expires. Slow links need a long lease, but fast elections
    /// need a short one. So the lease is long, and rule 4 replaces it for votes. To make openraft
    /// ignore the lease, each request is marked as a leadership transfer from this member's current
    /// leader.
    ///
    /// If this member starts to follow another leader concurrently, openraft rejects the vote.
    pub(super) async fn vote_ignoring_lease(
        &self,
        vote: Vote,
        last_log_id: Option<LogId>,
    ) -> Result<VoteResponse<TypeConfig<R>>, PeerError> {
        // Read the vote from the log store, because asking openraft would add an `await` between
        // rule 4's check and this vote.
        let leadership_transfer_from = self.context.log.hard_state().0;
        let request = VoteRequest { vote, last_log_id, leadership_transfer_from };
        self.raft.vote(request).await.map_err(PeerError::failed)
    }

    /// Handles a pre-vote request, bypassing openraft's leader lease. The transfer flag has no
    /// effect on pre-votes, so the decision is recomputed from the vote and the last log id in
    /// openraft's response.
    pub(super) async fn pre_vote_ignoring_lease(
        &self,
        vote: Vote,
        last_log_id: Option<LogId>,
    ) -> Result<VoteResponse<TypeConfig<R>>, PeerError> {
        let request = VoteRequest::new(vote, last_log_id);
        let mut response = self.raft.pre_vote(request).await.map_err(PeerError::failed)?;
        response.vote_granted = last_log_id >= response.last_log_id && vote >= response.vote;
        Ok(response)
    }

    /// Ends openraft's leader lease, during which it requests no pre-votes, by reporting a
    /// leadership transfer to no member. Returns `None` if Raft has stopped.
    pub(super) async fn end_lease(&self) -> Option<()> {
        let transfer =
            TransferLeaderRequest::new(self.status.current_vote().into(), NO_MEMBER, None);
        self.raft.handle_transfer_leader(transfer).await.ok()?.ok()
    }

    /// Becomes a follower in `term` without voting for any member, which Raft allows.
    ///
    /// openraft enters a term only by voting in it, so this method votes for a nonexistent member
    /// that claims the longest possible log. On return the member is in `term` or a later one,
    /// unless Raft has stopped, which is reported elsewhere.
    pub(super) async fn enter_term_without_voting(&self, term: u64) {
        let longest = LogId { leader_id: CommittedLeaderId::new(term), index: u64::MAX };
        let mut leadership_transfer_from = self.context.log.hard_state().0;
        loop {
            let (vote, last_log_id) = (Vote::new(term, NO_MEMBER), Some(longest));
            let request = VoteRequest { vote, last_log_id, leadership_transfer_from };
            match self.raft.vote(request).await {
                // openraft first handled a queued message from a leader, which started a new lease,
                // so retry.
                Ok(VoteResponse { vote: own, .. })
                    if own.leader_id.term < term && leadership_transfer_from != Some(own) =>
                {
                    leadership_transfer_from = Some(own);
                }
                Ok(_) | Err(_) => return,
            }
        }
    }

    /// Returns the read index if openraft considers this member the leader: its term and commit
    /// index, or the first entry of its term if that is later. Leadership is not confirmed, so
    /// another leader may exist.
    ///
    /// openraft's own read confirmation always takes a heartbeat round, with only one heartbeat in
    /// flight per member, and cannot use a follower's request or a leader lease instead. So this
    /// call accepts heartbeat responses of any age within openraft's lease, and rules 15 to 17
    /// confirm the leadership.
    pub(super) async fn unconfirmed_read_index(&self) -> Result<LogId, ProposeError> {
        let any_age = LinearizerOption::new(Some(self.context.timeouts.openraft_lease), true);
        match self.raft.get_read_log_id(any_age).await {
            Ok((read, _)) => Ok(*read.log_id()),
            Err(RaftError::APIError(_)) => Err(ProposeError::NotAccepted),
            Err(RaftError::Fatal(_)) => Err(ProposeError::Stopped),
        }
    }

    /// Makes a leader that has stepped down a follower in openraft too.
    pub(super) async fn leave_stepped_down_term(&self) {
        let Some(term) = self.status.elected_term().filter(|_| !self.status.is_active_leader())
        else {
            return;
        };
        self.enter_term_without_voting(term + 1).await;
    }
}

/// Builds a message with the entries that this peer probably lacks, to send instead of a new
/// leader's first `message`.
///
/// If a member rejects the leader's first entry, openraft does a binary search of the whole log
/// for the last common entry, with a round trip and up to a megabyte for each step. The Raft
/// paper starts at the end, where the logs usually agree. If the member accepts this message,
/// the pipeline responds to all steps of the search locally.
pub(super) fn build_tail_append<R: AsyncRuntime>(
    peer: &Peer<R>,
    message: &AppendMessage,
) -> Option<AppendMessage> {
    let (context, vote, commit) = (&peer.context, message.vote, message.commit);
    let before_last = context.log.last_log_id()?.index.checked_sub(1)?;
    let after = {
        let state = context.state();
        if state.ack_tracker.last_acked(peer.id, vote).is_some() {
            return None;
        }
        let response = state.followers.votes.get(&peer.id);
        response.map_or(before_last, |response| response.last_index.min(before_last))
    };
    if message.prev_log_id.is_some_and(|previous| after < previous.index) {
        return None;
    }
    let (previous, entries) =
        context.log.reader().read_after(vote, after, context.options.max_payload_entries)?;
    Some(AppendMessage { vote, prev_log_id: Some(previous), entries, commit, is_pipelined: false })
}
