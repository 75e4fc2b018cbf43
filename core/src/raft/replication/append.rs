//! The leader's side: sends entries and heartbeats.

use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::AsyncRuntime;
use openraft::errors::RPCError;
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::platform::TransportError;
use crate::raft::ConsensusOptions;
use crate::raft::ask::ask_until_answered;
use crate::raft::network::{Network, RpcResult, unexpected};
use crate::raft::types::{LogId, TypeConfig};
use crate::trace::{Event, Note};

/// Over a link of at least this many bytes a second, entries are sent only once.
const SLOW_LINK_RATE: u64 = 64 * 1024;
/// Down to this rate, the time limit for entries grows until they arrive.
const SLOWEST_LINK_RATE: u64 = 1024;

impl<R: AsyncRuntime> Network<R> {
    pub(in crate::raft) async fn append(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> RpcResult<R, AppendEntriesResponse<TypeConfig<R>>> {
        let (vote, previous) = (rpc.vote, rpc.prev_log_id);
        let last = rpc.entries.last().map(|entry| entry.log_id);
        let answer = self.send_append(rpc, option).await;
        if matches!(answer, Ok(AppendEntriesResponse::Success)) {
            self.peer.context.state().acknowledged.note(self.peer.id, vote, last.or(previous));
            if let Some(LogId { index: upto, .. }) = last {
                let member = self.peer.id;
                self.peer
                    .context
                    .host
                    .trace
                    .emit(|| Event::Note(Note::Acknowledged { member, upto }));
            }
            self.refusals.end();
            return answer;
        }
        let is_conflict = matches!(answer, Ok(AppendEntriesResponse::Conflict));
        let is_refused = is_conflict || matches!(answer, Err(RPCError::Network(_)));
        if is_refused && last.is_some() {
            let pause = self.refusals.pause(vote, previous);
            if !pause.is_zero() {
                R::sleep(pause).await;
            }
        }
        if is_conflict
            && self.peer.context.state().acknowledged.was_lost(self.peer.id, vote, previous)
        {
            // openraft assumes that a member keeps what it has acknowledged.
            return Err(unexpected("the member has lost entries that it had acknowledged"));
        }
        answer
    }

    async fn send_append(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> RpcResult<R, AppendEntriesResponse<TypeConfig<R>>> {
        let heartbeat = rpc.entries.is_empty();
        self.peer.context.log.only_voter().tell(rpc.leader_commit.map_or(0, |commit| commit.index));
        let silence = self.peer.context.state().followers.quorum_silence;
        let request = Request::AppendEntries(pb::AppendEntries {
            vote: Some(rpc.vote.into()),
            prev_log_id: rpc.prev_log_id.map(Into::into),
            entries: rpc.entries.into_iter().map(Into::into).collect(),
            leader_commit: rpc.leader_commit.map(Into::into),
            quorum_silence_millis: silence.as_millis() as u64,
            call_back: self.peer.context.state().followers.call_back,
        });
        let start = self.peer.context.now();
        let answer = match heartbeat {
            true => self.send_heartbeat(request, option.hard_ttl()).await,
            false => self.send_entries(request).await,
        };
        let Response::AppendEntries(answer) = answer? else {
            return Err(unexpected("not the answer to append entries"));
        };
        let now = self.peer.context.now();
        self.peer.with_contact(|contact| {
            contact.heard = now;
            contact.cannot_call = answer.cannot_call_leader;
            if heartbeat {
                contact.round_trip =
                    (now - start).min(self.peer.context.timeouts.longest_round_trip);
            }
        });
        let keepers = &mut self.peer.context.state().followers.lease_keepers;
        match answer.keeps_leases {
            true => keepers.insert(self.peer.id),
            false => keepers.remove(&self.peer.id),
        };
        Ok(match answer.kind() {
            Kind::Success => AppendEntriesResponse::Success,
            Kind::PartialSuccess => {
                AppendEntriesResponse::PartialSuccess(answer.matching.map(LogId::from))
            }
            Kind::Conflict => AppendEntriesResponse::Conflict,
            Kind::HigherVote => match answer.vote {
                Some(vote) => AppendEntriesResponse::HigherVote(vote.into()),
                None => return Err(unexpected("a higher vote without a vote")),
            },
        })
    }

    /// Sends entries. They may be large, so they are sent again only when the first ones count as
    /// lost.
    async fn send_entries(&mut self, request: Request) -> RpcResult<R, Response> {
        let start = self.peer.context.now();
        let bytes = request.encoded_len() as u64;
        let transfer = |rate: u64| Duration::from_millis(bytes * 1_000 / rate);
        let answer = self.peer.call(request, self.patience + transfer(SLOW_LINK_RATE)).await;
        let ConsensusOptions { heartbeat_interval: shortest, election_timeout, .. } =
            self.peer.context.options;
        let wanted = match &answer {
            Ok(_) => self.peer.context.since(start) * 2,
            Err(TransportError::Timeout(_)) => self.patience * 2,
            Err(_) => shortest,
        };
        // While heartbeats are answered, the entries are probably still on their way, and a second
        // copy would only delay them.
        let contact = self.peer.with_contact(|contact| *contact);
        let mut longest = election_timeout * 2;
        if contact.silence(self.peer.context.now()) < election_timeout {
            longest = longest.max(contact.round_trip * 2) + transfer(SLOWEST_LINK_RATE);
        }
        self.patience = wanted.min(longest).max(shortest);
        answer.map_err(|error| self.peer.rpc_error(RPCTypes::AppendEntries, error))
    }

    /// Sends a heartbeat, and repeats it until there is an answer: otherwise one lost message would
    /// silence the leader for the whole time limit. An answer to any of them counts.
    async fn send_heartbeat(&self, request: Request, timeout: Duration) -> RpcResult<R, Response> {
        let ask = || -> BoxFuture<'_, _> { Box::pin(self.peer.call(request.clone(), timeout)) };
        let ConsensusOptions { heartbeat_interval, election_timeout, .. } =
            self.peer.context.options;
        // A follower must receive one of several heartbeats before it stands for election.
        let longest = election_timeout / 4;
        let answer = ask_until_answered::<R, _>(heartbeat_interval, longest, ask).await;
        answer.map_err(|error| self.peer.rpc_error(RPCTypes::AppendEntries, error))
    }
}
