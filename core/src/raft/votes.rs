//! Answers requests for votes and pre-votes. The rules and their reasons are in [the parent
//! module](super).

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};

use super::consensus::Consensus;
use super::types::{LogId, TypeConfig};
use crate::api::coraclepb as pb;
use crate::trace::VoteRefusal;

impl<R: AsyncRuntime> Consensus<R> {
    /// Answers a candidate's request for a vote.
    pub async fn vote(&self, mut message: pb::VoteRequest) -> Result<pb::VoteResponse, String> {
        let asked = message;
        if self.keeps_lease_from(&message) {
            self.tell_refused(&asked, false, VoteRefusal::KeepsPromise);
            return Ok(self.refusal());
        }
        if !self.network.may_elect::<R>(&message).await {
            self.tell_refused(&asked, false, VoteRefusal::MayLackEntries);
            return Ok(self.refusal());
        }
        // Nothing may be awaited between this check and the vote: a heartbeat that is acknowledged
        // in between would renew the leader's lease.
        if self.hears_leader() && !message.leadership_transfer {
            let leader = self.current_vote().node_id;
            self.tell_refused(&asked, false, VoteRefusal::HearsLeader { leader });
            return Ok(self.refusal());
        }
        // With this flag, openraft does not apply its own, much longer lease.
        message.leadership_transfer = true;
        let begun = self.timer.meters.now();
        let answer = self.raft.vote(vote_request(message)?).await;
        let answer = answer.map(vote_response).map_err(|error| error.to_string())?;
        if answer.granted {
            self.timer.note_vote(asked.vote.map_or(0, |vote| vote.node_id), begun);
        } else {
            self.timer.note_asked(asked.vote.map_or(0, |vote| vote.term));
            self.tell_refused(&asked, false, self.why_refused(&asked, &answer));
        }
        Ok(answer)
    }

    /// Answers a member that asks whether it would win an election.
    pub async fn pre_vote(&self, message: pb::VoteRequest) -> Result<pb::VoteResponse, String> {
        let has_leader = self.keeps_lease_from(&message)
            || self.hears_leader()
            || self.timer.has_voted(self.options.election_timeout);
        let asked = message;
        let candidate = message.vote.map_or(0, |vote| vote.node_id);
        let their_log = message.last_log_id;
        let request = vote_request(message)?;
        let (vote, last_log_id) = (request.vote, request.last_log_id);
        let mut answer = self.raft.pre_vote(request).await.map_err(|error| error.to_string())?;
        // openraft's decision without its lease.
        answer.vote_granted = last_log_id >= answer.last_log_id && vote >= answer.vote;
        let mut answer = vote_response(answer);
        let waits =
            self.ballot.is_pre_vote() && candidate < self.own_id && answer.last_log_id == their_log;
        if !answer.granted || has_leader {
            self.tell_refused(&asked, true, self.why_refused(&asked, &answer));
        } else if waits {
            self.tell_refused(&asked, true, VoteRefusal::StandsItself);
        }
        // A refusal also contains the end of this log, because a member that may lack entries needs
        // it.
        answer.committed = self.metrics.borrow_watched().local_committed.map(Into::into);
        answer.granted &= !has_leader && !waits;
        Ok(answer)
    }

    /// Whether this member has heard a leader within an election timeout, or as the leader a
    /// majority.
    pub(super) fn hears_leader(&self) -> bool {
        let timeout = self.options.election_timeout;
        self.timer.follows(self.term(), timeout)
            || (self.leads() && self.quorum_silence() < timeout)
    }

    /// Whether a vote could depose a leader that still relies on what this member promised before
    /// its restart.
    fn keeps_lease_from(&self, message: &pb::VoteRequest) -> bool {
        self.options.keeps_leases
            && !message.leadership_transfer
            && self.timer.age() < self.options.election_timeout
    }

    fn refusal(&self) -> pb::VoteResponse {
        pb::VoteResponse { vote: Some(self.current_vote()), ..Default::default() }
    }
}

fn vote_request<R: AsyncRuntime>(
    message: pb::VoteRequest,
) -> Result<VoteRequest<TypeConfig<R>>, String> {
    Ok(VoteRequest {
        vote: message.vote.ok_or("a vote request without a vote")?.into(),
        last_log_id: message.last_log_id.map(LogId::from),
        leadership_transfer: message.leadership_transfer,
    })
}

fn vote_response<R: AsyncRuntime>(answer: VoteResponse<TypeConfig<R>>) -> pb::VoteResponse {
    pb::VoteResponse {
        vote: Some(answer.vote.into()),
        granted: answer.vote_granted,
        last_log_id: answer.last_log_id.map(Into::into),
        committed: None,
    }
}
