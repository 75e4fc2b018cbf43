//! Calls that make openraft do something for which it has no function.
//!
//! Each relies on how openraft works inside. Its test shows both that openraft still needs it and
//! that it still works, so an update of openraft that changes either makes the test fail.

#[cfg(test)]
mod tests;

use std::time::Duration;

use openraft::errors::RaftError;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::{AsyncRuntime, LinearizerOption};
use rand::RngExt;

use super::network::Peer;
use super::replication::append::Append;
use super::types::{CommittedLeaderId, LogId, NO_MEMBER, TypeConfig, Vote};
use super::{Consensus, PeerError, ProposeError};

/// Draws the random duration that the openraft of earlier releases drew at each start, for a timer
/// that it no longer has.
///
/// openraft and the election timer take their numbers from one sequence. Without this draw, each
/// seed of the laboratory would elect other leaders, but links, lessons and homework name nodes by
/// their numbers. The range determines how many numbers the draw takes.
pub(super) fn keep_elections_of_seeds<R: AsyncRuntime>(openraft_heartbeat_millis: u64) {
    let period = Duration::from_millis((openraft_heartbeat_millis.saturating_mul(13) / 64).max(1));
    R::thread_rng().random_range(period..period * 2);
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Votes by Raft's rules alone.
    ///
    /// openraft has one lease for two purposes: its followers grant no vote during it, and its
    /// leader accepts no write after it. Slow links need a long one, and elections a short one. So
    /// the lease is long, rule 4 replaces it for votes, and each request is marked as a leadership
    /// transfer by the leader that this member follows, for which openraft ignores the lease.
    ///
    /// If this member begins to follow another leader at this moment, openraft refuses the vote.
    pub(super) async fn vote_ignoring_lease(
        &self,
        vote: Vote,
        last_log_id: Option<LogId>,
    ) -> Result<VoteResponse<TypeConfig<R>>, PeerError> {
        // Asking openraft for its vote would put an `await` between rule 4's check and this vote.
        let leadership_transfer_from = self.context.log.hard_state().0;
        let request = VoteRequest { vote, last_log_id, leadership_transfer_from };
        self.raft.vote(request).await.map_err(PeerError::failed)
    }

    /// The same for a pre-vote, where that mark has no effect. openraft's answer has the vote and
    /// the end of the log, from which the decision follows.
    pub(super) async fn pre_vote_ignoring_lease(
        &self,
        vote: Vote,
        last_log_id: Option<LogId>,
    ) -> Result<VoteResponse<TypeConfig<R>>, PeerError> {
        let request = VoteRequest::new(vote, last_log_id);
        let mut answer = self.raft.pre_vote(request).await.map_err(PeerError::failed)?;
        answer.vote_granted = last_log_id >= answer.last_log_id && vote >= answer.vote;
        Ok(answer)
    }

    /// Ends openraft's lease, during which it asks for no pre-votes, by reporting a transfer of the
    /// leadership to no member. Returns `None` if Raft has stopped.
    pub(super) async fn end_lease(&self) -> Option<()> {
        let transfer = TransferLeaderRequest::new(self.current_vote().into(), NO_MEMBER, None);
        self.raft.handle_transfer_leader(transfer).await.ok()?.ok()
    }

    /// Becomes a follower in `term`, and withholds the vote in it, which Raft allows.
    ///
    /// openraft enters a term only by voting in it. So this votes for a member that does not exist,
    /// and claims the longest possible log for it. Returns in `term` or a later one, unless Raft
    /// has stopped, which is reported elsewhere.
    pub(super) async fn enter_term_without_voting(&self, term: u64) {
        let longest = LogId { leader_id: CommittedLeaderId::new(term), index: u64::MAX };
        let mut leadership_transfer_from = self.context.log.hard_state().0;
        loop {
            let (vote, last_log_id) = (Vote::new(term, NO_MEMBER), Some(longest));
            let request = VoteRequest { vote, last_log_id, leadership_transfer_from };
            match self.raft.vote(request).await {
                // A leader's message was ahead in openraft's queue, and has begun another lease.
                Ok(VoteResponse { vote: own, .. })
                    if own.leader_id.term < term && leadership_transfer_from != Some(own) =>
                {
                    leadership_transfer_from = Some(own);
                }
                Ok(_) | Err(_) => return,
            }
        }
    }

    /// If openraft takes this member for the leader: its term and commit index, or the first entry
    /// of its term if that is later. Another leader may exist.
    ///
    /// openraft's own confirmation of reads always takes a round of its heartbeats, of which each
    /// member has one at a time, and knows neither a follower's request nor promises. So this call
    /// accepts answers of any age within openraft's lease, and rules 15 to 17 confirm the leader.
    pub(super) async fn unconfirmed_read_index(&self) -> Result<LogId, ProposeError> {
        let any_answers = LinearizerOption::new(Some(self.context.timeouts.openraft_lease), true);
        match self.raft.get_read_log_id(any_answers).await {
            Ok((read, _)) => Ok(*read.log_id()),
            Err(RaftError::APIError(_)) => Err(ProposeError::NotAccepted),
            Err(RaftError::Fatal(_)) => Err(ProposeError::Stopped),
        }
    }
}

impl<R: AsyncRuntime> Peer<R> {
    /// The entries that this member probably lacks, in place of a new leader's first `message`.
    ///
    /// If a member refuses the leader's first entry, openraft searches the whole log for the last
    /// common one by halving it, with a round trip and up to a megabyte for each step. The paper
    /// begins at the end, where the logs usually agree. If the member accepts this message, the
    /// pipeline answers all steps itself.
    pub(super) fn tail_instead_of(&self, message: &Append) -> Option<Append> {
        let (context, vote, commit) = (&self.context, message.vote, message.commit);
        let before_last = context.log.last_log_id()?.index.checked_sub(1)?;
        let after = {
            let state = context.state();
            if state.acknowledged.last(self.id, vote).is_some() {
                return None;
            }
            let answer = state.followers.votes.get(&self.id);
            answer.map_or(before_last, |answer| answer.last_index.min(before_last))
        };
        if message.previous.is_some_and(|previous| after < previous.index) {
            return None;
        }
        let (previous, entries) =
            context.log.read_after(vote, after, context.options.payload_entries)?;
        Some(Append { vote, previous: Some(previous), entries, commit, is_pipelined: false })
    }
}
