//! Sends requests other than Raft's own messages to other members.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, select};

use super::leader_reachability::LeaderLink;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::{Request, Request as PeerMessage};
use crate::api::coraclepb::peer_response::{Response, Response as PeerReply};
use crate::api::identity::Identity;
use crate::backend::Backend;
use crate::cluster::{MemberIdentity, Members};
use crate::node::config::NodeConfig;
use crate::node::failure::removal::RemovalNotices;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::platform::{Clock, PeerMismatch, Runtime, Transport, TransportError};
use crate::raft::PeerError;
use crate::raft::hedge::hedged_request;

/// Calls members by ID. Records if a peer responds that this member has been removed.
pub(in crate::node) struct PeerClient {
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    clock: Clock,
    transport: Arc<dyn Transport>,
    leader_state: Arc<LeaderState>,
    leader_link: Arc<LeaderLink>,
    removal_notices: Arc<RemovalNotices>,
    backend: Arc<Backend>,
    /// When the node was started, according to `clock`.
    started_at: Duration,
}

impl PeerClient {
    pub(in crate::node) fn new(handles: &Handles, leader_link: &Arc<LeaderLink>) -> Arc<Self> {
        Arc::new(PeerClient {
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            transport: handles.transport.clone(),
            leader_state: handles.leader_state.clone(),
            leader_link: leader_link.clone(),
            removal_notices: handles.removal_notices.clone(),
            backend: handles.state.backend.clone(),
            started_at: handles.clock.now(),
        })
    }

    /// Sends `request` to member `id`, without the identity of a client.
    pub(in crate::node) async fn call_peer(
        &self,
        id: u64,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, TransportError> {
        self.call_peer_for(&Identity::Anonymous, id, request, timeout).await
    }

    /// Sends an idempotent request to `leader`. Gives up when the leader changes, because the
    /// former leader may never respond.
    pub(in crate::node) async fn call_leader(
        &self,
        who: &Identity,
        leader: u64,
        request: Request,
    ) -> Result<Response, TransportError> {
        let call = pin!(self.call_peer_for(who, leader, request, self.config.request_timeout()));
        match select(call, self.leader_state.changed()).await {
            Either::Left((reply, _)) => reply,
            Either::Right(_) => Err(TransportError::Broken("the leader has changed".to_owned())),
        }
    }

    /// Sends `request` to member `id` on behalf of `who`.
    async fn call_peer_for(
        &self,
        who: &Identity,
        id: u64,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, TransportError> {
        let Some(member) = self.members.get(id) else {
            return Err(TransportError::Unreachable(format!("member {id:x} is not known")));
        };
        let target = self.members.peer_target(member);
        let request =
            pb::PeerRequest { requester: who.to_requester(), ..pb::PeerRequest::new(request) };
        let is_leader = self.leader_state.role().leader == Some(id);
        if is_leader {
            self.leader_link.expect_response();
        }
        let reply = self.transport.call(target, request, timeout).await?;
        if is_leader {
            self.leader_link.record_response();
        }
        match reply.response {
            Some(Response::Error(status))
                if PeerError::from_wire(&status) == PeerError::Removed =>
            {
                self.removal_notices.receive(id);
                Err(TransportError::Refused(PeerMismatch::Other(status.message)))
            }
            Some(response) => {
                if matches!(response, Response::Members(_)) {
                    self.removal_notices.set_outsider(id, false, &self.backend);
                }
                Ok(response)
            }
            None => Err(TransportError::Broken("an empty response".to_owned())),
        }
    }

    /// The IDs of all other members of the cluster.
    pub(in crate::node) fn peer_ids(&self) -> Vec<u64> {
        let members = self.members.list().into_iter().map(|member| member.id);
        members.filter(|id| *id != self.identity.member_id).collect()
    }

    /// The uptime of member `id`; `None` if it does not respond within two election timeouts: one
    /// for the round trip, which may take that long, and one for lost messages.
    pub(in crate::node) fn uptime(&self, id: u64) -> BoxFuture<'_, Option<Duration>> {
        let (pause, timeout) = (self.config.heartbeat_interval, self.config.election_timeout * 2);
        let send = move || -> BoxFuture<'_, _> {
            Box::pin(self.call_peer(id, PeerMessage::Members(pb::Members {}), timeout))
        };
        Box::pin(async move {
            if id == self.identity.member_id {
                return Some(self.local_uptime());
            }
            match hedged_request(self.runtime, pause, Duration::MAX, send).await {
                Ok(PeerReply::Members(reply)) => Some(Duration::from_millis(reply.up_millis)),
                _ => None,
            }
        })
    }

    pub(in crate::node) fn local_uptime(&self) -> Duration {
        self.clock.since(self.started_at)
    }
}
