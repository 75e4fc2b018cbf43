//! Calls that make openraft do something for which it has no function.
//!
//! Each relies on how openraft works inside. Its test shows both that openraft still needs it and
//! that it still works, so an update of openraft that changes either makes the test fail.

#[cfg(test)]
mod tests;

use openraft::AsyncRuntime;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};

use super::types::{CommittedLeaderId, LogId, NO_MEMBER, TypeConfig, Vote};
use super::{Consensus, PeerError};

impl<R: AsyncRuntime> Consensus<R> {
    /// Votes by Raft's rules alone.
    ///
    /// openraft has one lease for two purposes: its followers grant no vote during it, and its
    /// leader accepts no write after it. Slow links need a long one, and elections a short one. So
    /// the lease is long, rule 4 replaces it for votes, and each request is marked as a leadership
    /// transfer, for which openraft ignores the lease.
    pub(super) async fn vote_ignoring_lease(
        &self,
        vote: Vote,
        last_log_id: Option<LogId>,
    ) -> Result<VoteResponse<TypeConfig<R>>, PeerError> {
        let request = VoteRequest { vote, last_log_id, leadership_transfer: true };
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
    /// and claims the longest possible log for it.
    pub(super) async fn enter_term_without_voting(&self, term: u64) {
        let longest = LogId { leader_id: CommittedLeaderId::new(term), index: u64::MAX };
        // Fails only if Raft has stopped, which is reported elsewhere.
        let _ = self.vote_ignoring_lease(Vote::new(term, NO_MEMBER), Some(longest)).await;
    }
}
