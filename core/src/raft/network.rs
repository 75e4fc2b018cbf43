//! Sends Raft's messages to the other members, over the host's transport.
//!
//! There is one [`Network`] per member. openraft decides when to send, and what to do after a
//! failure; this module encodes messages in Coracle's protobuf and decodes the answers. As far as
//! openraft allows, it also decides how long an answer may take: openraft would wait for one
//! heartbeat interval, and a round trip may take longer.

#[cfg(test)]
mod tests;
mod transfer;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, join, select};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::impls::EmptyNode;
use openraft::network::{Backoff, RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::{AsyncRuntime, OptionalSend, RaftNetworkFactory, RaftNetworkV2};

use super::acknowledged::{Acknowledged, Refusals};
use super::ask::ask_until_answered;
use super::ballot::{Answer, Ballot};
use super::followers::{Contact, Followers};
use super::lease::LeaseKeepers;
use super::longest_log::Completeness;
use super::only_voter::OnlyVoter;
use super::options::ConsensusOptions;
use super::storage::snapshot::RaftSnapshot;
use super::types::{CommittedLeaderId, LogId, TypeConfig, Vote};
use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::cluster::{MemberIdentity, Members};
use crate::humanize::humanize_bytes;
use crate::meters::Meters;
use crate::platform::{Transport, TransportError};
use crate::trace::{Event, Note, Trace};
pub use transfer::AT_WORK_TEXT;

/// The text that tells a member that it was removed.
pub const REMOVED_TEXT: &str = "the member has been permanently removed from the cluster";
/// Pause between attempts to reach an unreachable member.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(100);

/// Over a link of at least this many bytes a second, entries are sent only once.
const SLOW_LINK_RATE: u64 = 64 * 1024;
/// Down to this rate, the time limit for entries grows until they arrive.
const SLOWEST_LINK_RATE: u64 = 1024;

/// Creates the networks for the members to which Raft replicates.
#[derive(Clone)]
pub struct NetworkFactory {
    pub members: Arc<Members>,
    pub transport: Arc<dyn Transport>,
    pub own: MemberIdentity,
    /// Called when a member answers that this one was removed from the cluster.
    pub on_removed: Arc<dyn Fn() + Send + Sync>,
    pub meters: Arc<Meters>,
    pub options: ConsensusOptions,
    pub followers: Arc<Followers>,
    pub lease_keepers: Arc<LeaseKeepers>,
    pub ballot: Arc<Ballot>,
    pub acknowledged: Arc<Acknowledged>,
    pub completeness: Arc<Completeness>,
    pub only_voter: Arc<OnlyVoter>,
    pub trace: Trace,
}

impl NetworkFactory {
    fn network(&self, target: u64) -> Network {
        let patience = self.options.heartbeat_interval;
        let refusals = Refusals::default();
        Network { factory: self.clone(), target, patience, refusals, failed_transfers: 0 }
    }

    /// Whether member `id` answers a request that changes nothing there.
    pub(super) async fn answers(&self, id: u64) -> bool {
        let timeout = self.options.election_timeout * 2;
        self.network(id).call(Request::Members(pb::Members {}), timeout).await.is_ok()
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<TypeConfig<R>> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Network {
        self.network(target)
    }
}

/// Sends messages to one member. Its URLs are looked up for every message, because they may change.
pub struct Network {
    factory: NetworkFactory,
    target: u64,
    /// The time limit for the answer to entries: twice the time of the last answer, doubled each
    /// time that none comes; at least a heartbeat interval. Their size adds to it.
    patience: Duration,
    refusals: Refusals,
    /// The number of failed snapshot transfers in a row.
    failed_transfers: u32,
}

impl Network {
    fn with_contact<T>(&self, access: impl FnOnce(&mut Contact) -> T) -> T {
        let new = || Contact::new(self.factory.meters.now(), self.factory.options.election_timeout);
        access(self.factory.followers.contacts().entry(self.target).or_insert_with(new))
    }

    /// Sends a request. An error in the answer is returned as an error.
    async fn call(&self, request: Request, timeout: Duration) -> Result<Response, TransportError> {
        match self.exchange(request, timeout).await? {
            Response::Error(status) => Err(TransportError::Broken(status.message)),
            response => Ok(response),
        }
    }

    async fn exchange(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, TransportError> {
        if let Request::AppendEntries(pb::AppendEntries { vote: Some(vote), .. }) = &request
            && self.factory.followers.has_resigned(vote.term)
        {
            return Err(TransportError::Unreachable("this leader has resigned".to_owned()));
        }
        let Some(member) = self.factory.members.raft_peer(self.target) else {
            return Err(TransportError::Unreachable(format!(
                "member {:x} is not in the member table",
                self.target
            )));
        };
        let target = self.factory.members.target(member);
        let request = pb::PeerRequest { request: Some(request), asker: None };
        let answer = self.factory.transport.call(target, request, timeout).await;
        // A request that is abandoned early and repeated is not a failure yet. The node counts
        // members that do not answer at all, through its probes.
        if !matches!(answer, Ok(_) | Err(TransportError::Timeout(_))) {
            self.factory.meters.peer(self.target).send_failures.add(1);
        }
        let answer = answer?;
        let response = answer.response;
        if let Some(Response::Error(status)) = &response
            && status.message == REMOVED_TEXT
        {
            (self.factory.on_removed)();
        }
        response.ok_or_else(|| TransportError::Broken("an empty answer".to_owned()))
    }

    async fn raft_call<R: AsyncRuntime>(
        &self,
        action: RPCTypes,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, RPCError<TypeConfig<R>>> {
        let answer = self.call(request, timeout).await;
        answer.map_err(|error| self.raft_error(action, error))
    }

    async fn send_append<R: AsyncRuntime>(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        let heartbeat = rpc.entries.is_empty();
        self.factory.only_voter.tell(rpc.leader_commit.map_or(0, |commit| commit.index));
        let request = Request::AppendEntries(pb::AppendEntries {
            vote: Some(rpc.vote.into()),
            prev_log_id: rpc.prev_log_id.map(Into::into),
            entries: rpc.entries.into_iter().map(Into::into).collect(),
            leader_commit: rpc.leader_commit.map(Into::into),
            quorum_silence_millis: self.factory.followers.quorum_silence.load(Ordering::Relaxed),
            call_back: self.factory.followers.call_back.load(Ordering::Relaxed),
        });
        let start = self.factory.meters.now();
        let answer = match heartbeat {
            true => self.send_heartbeat(request, option.hard_ttl()).await,
            false => self.send_entries(request).await,
        };
        let Response::AppendEntries(answer) = answer? else {
            return Err(unexpected("not the answer to append entries"));
        };
        let now = self.factory.meters.now();
        self.with_contact(|contact| {
            contact.heard = now;
            contact.cannot_call = answer.cannot_call_leader;
            if heartbeat {
                contact.round_trip = (now - start).min(self.factory.options.round_trip_limit());
            }
        });
        self.factory.lease_keepers.note(self.target, answer.keeps_leases);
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
    async fn send_entries<R: AsyncRuntime>(
        &mut self,
        request: Request,
    ) -> Result<Response, RPCError<TypeConfig<R>>> {
        let start = self.factory.meters.now();
        let bytes = request.encoded_len() as u64;
        let transfer = |rate: u64| Duration::from_millis(bytes * 1_000 / rate);
        let answer = self.call(request, self.patience + transfer(SLOW_LINK_RATE)).await;
        let ConsensusOptions { heartbeat_interval: shortest, election_timeout, .. } =
            self.factory.options;
        let wanted = match &answer {
            Ok(_) => self.factory.meters.since(start) * 2,
            Err(TransportError::Timeout(_)) => self.patience * 2,
            Err(_) => shortest,
        };
        // While heartbeats are answered, the entries are probably still on their way, and a second
        // copy would only delay them.
        let contact = self.with_contact(|contact| *contact);
        let mut longest = election_timeout * 2;
        if contact.silence(self.factory.meters.now()) < election_timeout {
            longest = longest.max(contact.round_trip * 2) + transfer(SLOWEST_LINK_RATE);
        }
        self.patience = wanted.min(longest).max(shortest);
        answer.map_err(|error| self.raft_error(RPCTypes::AppendEntries, error))
    }

    /// Sends a heartbeat, and repeats it until there is an answer: otherwise one lost message would
    /// silence the leader for the whole time limit. An answer to any of them counts.
    async fn send_heartbeat<R: AsyncRuntime>(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, RPCError<TypeConfig<R>>> {
        let ask = || -> BoxFuture<'_, _> { Box::pin(self.call(request.clone(), timeout)) };
        let ConsensusOptions { heartbeat_interval, election_timeout, .. } = self.factory.options;
        // A follower must receive one of several heartbeats before it stands for election.
        let longest = election_timeout / 4;
        let answer = ask_until_answered::<R, _>(heartbeat_interval, longest, ask).await;
        answer.map_err(|error| self.raft_error(RPCTypes::AppendEntries, error))
    }

    fn raft_error<R: AsyncRuntime>(
        &self,
        action: RPCTypes,
        error: TransportError,
    ) -> RPCError<TypeConfig<R>> {
        match error {
            TransportError::Timeout(timeout) => RPCError::Timeout(Timeout {
                action,
                id: self.factory.own.member_id,
                target: self.target,
                timeout,
            }),
            TransportError::Broken(_) => unexpected(&error.to_string()),
            TransportError::Unreachable(_) | TransportError::Refused(_) => {
                RPCError::Unreachable(Unreachable::from_string(error))
            }
        }
    }

    /// Asks for a vote, and records the answer for the log.
    async fn ask_for_vote<R: AsyncRuntime>(
        &self,
        rpc: VoteRequest<TypeConfig<R>>,
        pre_vote: bool,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        let (term, last_log_id) = (rpc.vote.leader_id.term, rpc.last_log_id);
        let ballot = &self.factory.ballot;
        ballot.asked(term, pre_vote, self.target);
        let request = vote_request(rpc);
        let may_lead = self.factory.may_elect::<R>(&request);
        let request = if pre_vote { Request::PreVote(request) } else { Request::Vote(request) };
        let (answer, may_lead) = join(self.vote_call(request, timeout), may_lead).await;
        let noted = match &answer {
            _ if !may_lead => Answer::MayLackEntries,
            Ok(answer) if answer.vote_granted => Answer::Granted,
            Ok(answer) => Answer::refused(&answer.vote, answer.last_log_id, last_log_id),
            Err(error) => Answer::Failed(error.to_string()),
        };
        ballot.answered(term, pre_vote, self.target, noted);
        if may_lead { answer } else { Err(unexpected("another voter may have newer entries")) }
    }

    async fn vote_call<R: AsyncRuntime>(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        match self.raft_call(RPCTypes::Vote, request, timeout).await? {
            Response::Vote(answer) | Response::PreVote(answer) => match answer.vote {
                Some(vote) => Ok(VoteResponse {
                    vote: vote.into(),
                    vote_granted: answer.granted,
                    last_log_id: answer.last_log_id.map(LogId::from),
                }),
                None => Err(unexpected("a vote answer without a vote")),
            },
            _ => Err(unexpected("not the answer to a vote request")),
        }
    }

    async fn send_snapshot<R: AsyncRuntime>(
        &mut self,
        vote: Vote,
        snapshot: OutgoingSnapshot,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let RaftSnapshot::View(view) = snapshot.snapshot else {
            return Err(network_error("a received snapshot cannot be sent on"));
        };
        let first = pb::SnapshotChunk {
            // Lets the receiver tell transfers apart.
            transfer: self.factory.meters.now().as_nanos() as u64,
            vote: Some(vote.into()),
            last_log_id: snapshot.meta.last_log_id.map(Into::into),
            membership: Some((&snapshot.meta.last_membership).into()),
            ..pb::SnapshotChunk::default()
        };
        // If its host is down, nothing refuses messages, and the time limit for a chunk is long.
        if let Err(error @ (TransportError::Timeout(_) | TransportError::Unreachable(_))) =
            self.exchange(Request::Members(pb::Members {}), self.answer_time()).await
        {
            return Err(StreamingError::Unreachable(Unreachable::new(&error)));
        }
        let mut offset = 0;
        let snapshot_index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        self.with_contact(|contact| contact.snapshot = Some(snapshot_index));
        let remote_peer_id = format!("{:x}", self.target);
        tracing::info!(snapshot_index, remote_peer_id, "sending database snapshot");
        let receiver = MemberIdentity { member_id: self.target, ..self.factory.own };
        let own = vec![receiver.record()];
        let mut chunks = view.chunks_for(own, self.factory.options.snapshot_chunk_bytes);
        loop {
            let data = match chunks.next() {
                None => None,
                Some(Ok(data)) => Some(data),
                Some(Err(fatal)) => return Err(network_error(&fatal.to_string())),
            };
            let chunk = pb::SnapshotChunk {
                offset,
                done: data.is_none(),
                data: data.unwrap_or_else(Bytes::new),
                ..first.clone()
            };
            offset += chunk.data.len() as u64;
            let done = chunk.done;
            let answered: Vote = match self.send_chunk::<R>(chunk).await {
                Ok(answered) => answered.into(),
                Err(error @ TransportError::Unreachable(_)) => {
                    return Err(StreamingError::Unreachable(Unreachable::new(&error)));
                }
                Err(error) => return Err(network_error(&error.to_string())),
            };
            if done {
                let size = humanize_bytes(offset);
                tracing::info!(
                    snapshot_index,
                    remote_peer_id,
                    bytes = offset,
                    size,
                    "sent database snapshot"
                );
            }
            // A higher vote means that another leader has taken over, and makes openraft step down.
            if done || answered != vote {
                return Ok(SnapshotResponse::new(answered));
            }
        }
    }
}

type OutgoingSnapshot = Snapshot<CommittedLeaderId, u64, EmptyNode, RaftSnapshot>;

impl<R: AsyncRuntime> RaftNetworkV2<TypeConfig<R>> for Network {
    type SnapshotData = RaftSnapshot;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        let (vote, previous) = (rpc.vote, rpc.prev_log_id);
        let last = rpc.entries.last().map(|entry| entry.log_id);
        let answer = self.send_append(rpc, option).await;
        if matches!(answer, Ok(AppendEntriesResponse::Success)) {
            self.factory.acknowledged.note(self.target, vote, last.or(previous));
            if let Some(LogId { index: upto, .. }) = last {
                let member = self.target;
                self.factory.trace.emit(|| Event::Note(Note::Acknowledged { member, upto }));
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
        if is_conflict && self.factory.acknowledged.was_lost(self.target, vote, previous) {
            // openraft assumes that a member keeps what it has acknowledged.
            return Err(unexpected("the member has lost entries that it had acknowledged"));
        }
        answer
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        self.ask_for_vote(rpc, false, option.hard_ttl()).await
    }

    // openraft's default implementation grants every pre-vote, which would make it useless.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        self.ask_for_vote(rpc, true, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: OutgoingSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let meters = self.factory.meters.clone();
        let peer = meters.peer(self.target);
        let start = meters.now();
        peer.snapshots_sending.add(1);
        let sending = Box::pin(self.send_snapshot(vote, snapshot));
        let mut cancel = Box::pin(cancel);
        let result = match select(sending, &mut cancel).await {
            Either::Left((result, _)) => result,
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        };
        peer.snapshots_sending.subtract(1);
        peer.snapshot_send.took(meters.since(start));
        match &result {
            Ok(_) => {
                peer.snapshots_sent.add(1);
                self.failed_transfers = 0;
            }
            Err(error) => {
                peer.snapshots_failed.add(1);
                self.with_contact(|contact| contact.snapshot = None);
                if matches!(error, StreamingError::Network(_)) {
                    self.failed_transfers += 1;
                    let remote_peer_id = format!("{:x}", self.target);
                    tracing::warn!(remote_peer_id, %error, "failed to send database snapshot");
                    let pause = R::sleep(transfer::pause_after(self.failed_transfers));
                    select(Box::pin(pause), cancel).await;
                }
            }
        }
        result
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        let message = Request::TransferLeader(pb::TransferLeader {
            from: Some((*request.from_leader()).into()),
            to: *request.to_node_id(),
            last_log_id: request.last_log_id().map(|id| (*id).into()),
        });
        match self.raft_call(RPCTypes::TransferLeader, message, option.hard_ttl()).await? {
            Response::TransferLeader(_) => Ok(Ok(())),
            _ => Err(unexpected("not the answer to a leadership transfer")),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(UNREACHABLE_BACKOFF)))
    }
}

fn vote_request<R: AsyncRuntime>(rpc: VoteRequest<TypeConfig<R>>) -> pb::VoteRequest {
    pb::VoteRequest {
        vote: Some(rpc.vote.into()),
        last_log_id: rpc.last_log_id.map(Into::into),
        leadership_transfer: rpc.leadership_transfer,
    }
}

fn unexpected<R: AsyncRuntime>(what: &str) -> RPCError<TypeConfig<R>> {
    RPCError::Network(NetworkError::from_string(what))
}

fn network_error<R: AsyncRuntime>(what: &str) -> StreamingError<TypeConfig<R>> {
    StreamingError::Network(NetworkError::from_string(what))
}
