//! Connects openraft to the other members, over the host's transport.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{BoxStream, Stream, StreamExt};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::impls::EmptyNode;
use openraft::network::{Backoff, RPCOption, RPCTypes};
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{AsyncRuntime, OptionalSend, RaftNetworkFactory, RaftNetworkV2};

use super::context::Context;
use super::election::request_vote::VoteRequester;
use super::election::rollback_guard::RollbackGuard;
use super::error::PeerError;
use super::replication::acknowledged::RejectionBackoff;
use super::replication::append::AppendMessage;
use super::replication::followers::FollowerContact;
use super::replication::pipeline::{Pipeline, ReplicationReport};
use super::replication::snapshot::{OutgoingSnapshot, SnapshotSender};
use super::replication::window::SendWindow;
use super::storage::snapshot::RaftSnapshot;
use super::types::{TypeConfig, Vote};
use super::validation::check_response;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::platform::TransportError;

/// Pause between attempts to reach an unreachable member.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(100);

pub(super) type RpcResult<R, T> = Result<T, RPCError<TypeConfig<R>>>;

/// A handle to another member. Its URLs are looked up for every message, because they may change.
pub(super) struct Peer<R: AsyncRuntime> {
    pub context: Arc<Context<R>>,
    pub id: u64,
}

impl<R: AsyncRuntime> Clone for Peer<R> {
    fn clone(&self) -> Self {
        self.context.peer(self.id)
    }
}

impl<R: AsyncRuntime> Peer<R> {
    pub(super) fn with_contact<T>(&self, access: impl FnOnce(&mut FollowerContact) -> T) -> T {
        let context = &self.context;
        access(context.state().followers.contact(self.id, context.now(), &context.timeouts))
    }

    /// Whether the member responds to a read-only probe.
    pub(super) async fn probe(self) -> bool {
        self.call(Request::Members(pb::Members {}), self.context.timeouts.response).await.is_ok()
    }

    /// Sends a request, and converts an error response into a transport error.
    pub(super) async fn call(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, TransportError> {
        match self.call_raw(request, timeout).await? {
            Response::Error(status) => Err(TransportError::Broken(status.message)),
            response => Ok(response),
        }
    }

    pub(super) async fn call_raw(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, TransportError> {
        let Some(member) = self.context.host.members.raft_peer(self.id) else {
            return Err(TransportError::Unreachable(format!(
                "member {:x} is not in the member table",
                self.id
            )));
        };
        let target = self.context.host.members.peer_target(member);
        let request = pb::PeerRequest::new(request);
        let reply = self.context.host.transport.call(target, request, timeout).await;
        // Timeouts are not counted as send failures, because the request may have timed out early
        // and will be retried. The node's probes count members that do not respond at all.
        if !matches!(reply, Ok(_) | Err(TransportError::Timeout(_))) {
            self.context.host.node_metrics.peer(self.id).send_failures.add(1);
        }
        let reply = reply?;
        let response = reply.response;
        if let Some(Err(malformed)) = response.as_ref().map(check_response) {
            return Err(TransportError::Broken(malformed.to_string()));
        }
        if let Some(Response::Error(status)) = &response
            && PeerError::from_wire(status) == PeerError::Removed
        {
            (self.context.host.on_removed)(self.id);
        }
        response.ok_or_else(|| TransportError::Broken("an empty answer".to_owned()))
    }

    pub(super) fn rpc_error(
        &self,
        action: RPCTypes,
        error: TransportError,
    ) -> RPCError<TypeConfig<R>> {
        match error {
            TransportError::Timeout(timeout) => RPCError::Timeout(Timeout {
                action,
                id: self.context.host.identity.member_id,
                target: self.id,
                timeout,
            }),
            TransportError::Broken(_) => unexpected_response(&error.to_string()),
            TransportError::Unreachable(_)
            | TransportError::NoGreeting(_)
            | TransportError::Refused(_) => RPCError::Unreachable(Unreachable::from_string(error)),
        }
    }
}

pub(super) struct NetworkFactory<R: AsyncRuntime> {
    pub context: Arc<Context<R>>,
    pub rollback_guard: Arc<RollbackGuard<R>>,
}

impl<R: AsyncRuntime> RaftNetworkFactory<TypeConfig<R>> for NetworkFactory<R> {
    type Network = Network<R>;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Network<R> {
        let round_trip =
            self.context.state().followers.votes.get(&target).map(|reply| reply.vote_latency);
        Network {
            peer: self.context.peer(target),
            window: SendWindow::new(round_trip.unwrap_or_default(), &self.context.timeouts),
            has_rejected_tail: false,
            rejection_backoff: RejectionBackoff::default(),
            votes: VoteRequester::new(self.context.peer(target), self.rollback_guard.clone()),
            snapshots: SnapshotSender::new(self.context.peer(target)),
        }
    }
}

/// The connection of one of openraft's tasks to one member.
pub(super) struct Network<R: AsyncRuntime> {
    pub peer: Peer<R>,
    pub window: SendWindow,
    /// Whether the member has rejected the tail of the log, so that openraft has to search for the
    /// last common entry.
    pub has_rejected_tail: bool,
    pub rejection_backoff: RejectionBackoff,
    votes: VoteRequester<R>,
    snapshots: SnapshotSender<R>,
}

impl<R: AsyncRuntime> RaftNetworkV2<TypeConfig<R>> for Network<R> {
    type SnapshotData = RaftSnapshot;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<R, BoxStream<'s, ReplicationReport<R>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + OptionalSend + Unpin + 'static,
    {
        let messages = input.map(|request| AppendMessage {
            vote: request.vote,
            prev_log_id: request.prev_log_id,
            entries: request.entries,
            commit: request.leader_commit,
            is_pipelined: false,
        });
        Box::pin(ready(Ok(Pipeline::run(self, messages.boxed()))))
    }

    async fn append_entries(
        &mut self,
        _rpc: AppendEntriesRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> ReplicationReport<R> {
        unreachable!("only openraft's default `stream_append` calls this")
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> RpcResult<R, VoteResponse<TypeConfig<R>>> {
        self.votes.request_vote(rpc, false).await
    }

    // Overridden because openraft's default implementation grants every pre-vote, which would
    // defeat its purpose.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> RpcResult<R, VoteResponse<TypeConfig<R>>> {
        self.votes.request_vote(rpc, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: OutgoingSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        self.snapshots.transfer_snapshot(vote, snapshot, cancel).await
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(UNREACHABLE_BACKOFF)))
    }
}

pub(super) fn unexpected_response<R: AsyncRuntime>(message: &str) -> RPCError<TypeConfig<R>> {
    RPCError::Network(NetworkError::from_string(message))
}
