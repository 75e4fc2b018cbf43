//! Sends a candidate's vote and pre-vote requests.

use std::sync::Arc;

use futures_util::future::join;
use openraft::AsyncRuntime;
use openraft::network::RPCTypes;
use openraft::raft::{VoteRequest, VoteResponse};

use super::ballot::VoteOutcome;
use super::rollback_guard::RollbackGuard;
use super::timer::Failover;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::raft::network::{Peer, RpcResult, unexpected_response};
use crate::raft::replication::followers::VoterInfo;
use crate::raft::types::{LogId, TypeConfig};

/// Requests the votes of one peer.
pub(in crate::raft) struct VoteRequester<R: AsyncRuntime> {
    peer: Peer<R>,
    rollback_guard: Arc<RollbackGuard<R>>,
}

impl<R: AsyncRuntime> VoteRequester<R> {
    pub(in crate::raft) fn new(peer: Peer<R>, rollback_guard: Arc<RollbackGuard<R>>) -> Self {
        VoteRequester { peer, rollback_guard }
    }

    /// Requests a vote or pre-vote from this peer, and records the response in the ballot.
    pub(in crate::raft) async fn request_vote(
        &self,
        rpc: VoteRequest<TypeConfig<R>>,
        pre_vote: bool,
    ) -> RpcResult<R, VoteResponse<TypeConfig<R>>> {
        let (context, term) = (&self.peer.context, rpc.vote.leader_id.term);
        assert_eq!(rpc.vote.leader_id.voted_for, context.host.identity.member_id);
        assert!(!rpc.vote.committed, "a leader asks for no votes");
        context.state().ballot.record_request(term, pre_vote, self.peer.id);
        let message = pb::VoteRequest {
            vote: Some(rpc.vote.into()),
            last_log_id: rpc.last_log_id.map(Into::into),
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
            leader_ended: context.state().timer.is_failing_over(),
        };
        let request = if pre_vote { Request::PreVote(message) } else { Request::Vote(message) };
        let (mut response, may_lead) =
            join(self.send_vote_rpc(term, request), self.rollback_guard.may_elect(&message)).await;
        if pre_vote && context.state().timer.failover() == Some(Failover::Yielded) {
            response = Err(unexpected_response("this member supports another candidate"));
        }
        let outcome = match &response {
            _ if !may_lead => VoteOutcome::MayLackEntries,
            Ok(response) if response.vote_granted => VoteOutcome::Granted,
            Ok(response) => {
                VoteOutcome::from_rejection(&response.vote, response.last_log_id, rpc.last_log_id)
            }
            Err(error) => VoteOutcome::Failed(error.to_string()),
        };
        context.state().ballot.record_outcome(term, pre_vote, self.peer.id, outcome);
        if may_lead {
            response
        } else {
            Err(unexpected_response("another voter may have newer entries"))
        }
    }

    async fn send_vote_rpc(
        &self,
        term: u64,
        request: Request,
    ) -> RpcResult<R, VoteResponse<TypeConfig<R>>> {
        let (context, start) = (&self.peer.context, self.peer.context.now());
        let is_vote = matches!(request, Request::Vote(_));
        let limit = if is_vote { context.timeouts.vote } else { context.timeouts.response };
        context.state().followers.votes.retain(|_, response| response.term == term);
        let response = self.peer.call(request, limit).await;
        let response = response.map_err(|error| self.peer.rpc_error(RPCTypes::Vote, error))?;
        let (Response::Vote(response) | Response::PreVote(response)) = response else {
            return Err(unexpected_response("not the answer to a vote request"));
        };
        if let Some(last) = response.last_log_id {
            // Cap the measured round trip, because it determines the timeout for the first
            // AppendEntries, which may be lost.
            let vote_latency = context.since(start).min(context.timeouts.longest_round_trip);
            let vote_info = VoterInfo { term, last_index: last.index, vote_latency };
            context.state().followers.votes.insert(self.peer.id, vote_info);
        }
        Ok(VoteResponse {
            vote: response
                .vote
                .ok_or_else(|| unexpected_response("an answer without a vote"))?
                .into(),
            vote_granted: response.granted,
            last_log_id: response.last_log_id.map(LogId::from),
        })
    }
}
