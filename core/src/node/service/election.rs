//! The Election service. The leader is the first in a wait queue, and its key holds the proclaimed
//! value. EL-01, CC-03.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::concurrency::{
    WaitQueue, dequeue_txn, first_key_request, queue_range, to_etcd_client_error, unknown_error,
    watch_key,
};
use super::kv::KvService;
use super::watch::{NodeWatch, WatchService};
use crate::api::etcdserverpb::compare::TargetUnion::CreateRevision;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::{Compare, PutRequest, ResponseHeader, TxnRequest, WatchResponse};
use crate::api::mvccpb::event::EventType;
use crate::api::v3electionpb as pb;
use crate::auth::Caller;
use crate::error::Error;

const NOT_LEADER: &str = "election: not leader";

/// The Election service. It is stateless: an election is stored as keys.
pub(in crate::node) struct ElectionService {
    kv: Arc<KvService>,
    watch: Arc<WatchService>,
    queue: Arc<WaitQueue>,
}

impl ElectionService {
    pub(in crate::node) fn new(
        kv: &Arc<KvService>,
        watch: &Arc<WatchService>,
        queue: &Arc<WaitQueue>,
    ) -> Arc<Self> {
        Arc::new(ElectionService { kv: kv.clone(), watch: watch.clone(), queue: queue.clone() })
    }

    /// Election.Campaign: waits until the session is the leader. If the call is cancelled before
    /// that, the session leaves the queue.
    pub(in crate::node) async fn campaign_in(
        &self,
        by: &Caller,
        request: pb::CampaignRequest,
    ) -> Result<pb::CampaignResponse, Error> {
        self.run_campaign(by, request).await.map_err(to_etcd_client_error)
    }

    async fn run_campaign(
        &self,
        by: &Caller,
        request: pb::CampaignRequest,
    ) -> Result<pb::CampaignResponse, Error> {
        let pb::CampaignRequest { name, lease, value } = request;
        let lease = self.queue.session_lease(by, lease).await?;
        let queue_key = self.queue.enqueue(by, &name, value.clone(), lease).await?;
        let leader =
            pb::LeaderKey { name, key: queue_key.key.clone(), rev: queue_key.revision, lease };
        if queue_key.previous_value.as_ref().is_some_and(|former| *former != value)
            && let Err(error) = self.put_leader_value(by, &leader, value).await
        {
            // The update failed, so leave the queue: the session must not become the leader with
            // its previous value.
            let _ = self.kv.txn(by, dequeue_txn(&leader.key, leader.rev)).await;
            return Err(error);
        }
        if !queue_key.is_first
            && self.queue.wait_until_first(by, &leader.name, &queue_key).await?.is_none()
        {
            return Err(unknown_error(NOT_LEADER));
        }
        let header = queue_key.header;
        queue_key.keep();
        Ok(pb::CampaignResponse { header, leader: Some(leader) })
    }

    /// Election.Proclaim: stores a new value if the session still leads.
    pub(in crate::node) async fn proclaim(
        &self,
        by: &Caller,
        request: pb::ProclaimRequest,
    ) -> Result<pb::ProclaimResponse, Error> {
        let mut leader = request.leader.ok_or_else(missing_leader_key_error)?;
        let put_leader_value = async {
            leader.lease = self.queue.session_lease(by, leader.lease).await?;
            self.put_leader_value(by, &leader, request.value).await
        };
        let header = put_leader_value.await.map_err(to_etcd_client_error)?;
        Ok(pb::ProclaimResponse { header })
    }

    async fn put_leader_value(
        &self,
        by: &Caller,
        leader: &pb::LeaderKey,
        value: Bytes,
    ) -> Result<Option<ResponseHeader>, Error> {
        let key = leader.key.clone();
        let put = PutRequest { key, value, lease: leader.lease, ..Default::default() };
        let request = TxnRequest {
            compare: vec![Compare::equal(leader.key.clone(), CreateRevision(leader.rev))],
            success: vec![OpRequest::RequestPut(put).into()],
            failure: Vec::new(),
        };
        let response = self.kv.txn(by, request).await?;
        if response.succeeded { Ok(response.header) } else { Err(unknown_error(NOT_LEADER)) }
    }

    /// Election.Leader: the current leader.
    pub(in crate::node) async fn leader(
        &self,
        by: &Caller,
        request: pb::LeaderRequest,
    ) -> Result<pb::LeaderResponse, Error> {
        let found = self
            .kv
            .range(by, first_key_request(&request.name))
            .await
            .map_err(to_etcd_client_error)?;
        match found.kvs.into_iter().next() {
            Some(kv) => Ok(pb::LeaderResponse { header: found.header, kv: Some(kv) }),
            None => Err(unknown_error("election: no leader")),
        }
    }

    /// Election.Observe: streams every leader and every proclaimed value from now on.
    pub(in crate::node) fn observe(
        self: &Arc<Self>,
        caller: Caller,
        request: pb::LeaderRequest,
    ) -> NodeObserver {
        let (service, pending) = (self.clone(), VecDeque::new());
        NodeObserver { service, caller, name: request.name, leader_watch: None, pending }
    }

    /// Waits until a key is put into the empty queue `name`.
    async fn wait_for_first_key(
        &self,
        by: &Caller,
        name: &[u8],
        revision: i64,
    ) -> Result<pb::LeaderResponse, Error> {
        let (key, range_end) = queue_range(name);
        let mut watch = self.watch.watch(by.clone()).await;
        watch_key(&mut watch, key, range_end, revision);
        loop {
            let response = watch.next().await.ok_or_else(|| watch.close_reason())?;
            match response {
                WatchResponse { canceled: false, .. } => {}
                WatchResponse { compact_revision: 0, .. } => return Err(Error::PermissionDenied),
                _ => return Err(Error::Compacted),
            }
            let mut events = response.events.into_iter();
            if let Some(put) = events.find(|event| event.r#type() == EventType::Put) {
                let seen = put.kv.as_ref().map_or(0, |kv| kv.mod_revision);
                let header =
                    response.header.map(|header| ResponseHeader { revision: seen, ..header });
                return Ok(pb::LeaderResponse { header, kv: put.kv });
            }
        }
    }

    /// Election.Resign: removes the session's key from the queue. Succeeds even if the session was
    /// not the leader.
    pub(in crate::node) async fn resign(
        &self,
        by: &Caller,
        request: pb::ResignRequest,
    ) -> Result<pb::ResignResponse, Error> {
        let leader = request.leader.ok_or_else(missing_leader_key_error)?;
        let left = self
            .kv
            .txn(by, dequeue_txn(&leader.key, leader.rev))
            .await
            .map_err(to_etcd_client_error)?;
        Ok(pb::ResignResponse { header: left.header })
    }
}

fn missing_leader_key_error() -> Error {
    unknown_error("\"leader\" field must be provided")
}

/// A stream of an election's leaders. It is lazy: it reads only when the next one is requested.
pub struct NodeObserver {
    service: Arc<ElectionService>,
    caller: Caller,
    name: Bytes,
    /// A watch of the leader's key.
    leader_watch: Option<NodeWatch>,
    pending: VecDeque<pb::LeaderResponse>,
}

impl NodeObserver {
    /// The next leader, or the next value that the current one proclaims.
    pub async fn next(&mut self) -> Result<pb::LeaderResponse, Error> {
        loop {
            if let Some(pending) = self.pending.pop_front() {
                return Ok(pending);
            }
            let Some(watch) = &mut self.leader_watch else {
                let leader = self.next_leader().await.map_err(to_etcd_client_error)?;
                return Ok(leader);
            };
            let response = watch.next().await;
            let response = response.ok_or_else(|| to_etcd_client_error(watch.close_reason()))?;
            self.handle_watch_response(response);
        }
    }

    /// Waits for a leader, then starts to watch its key.
    async fn next_leader(&mut self) -> Result<pb::LeaderResponse, Error> {
        let found = self.service.kv.range(&self.caller, first_key_request(&self.name)).await?;
        self.caller = self.service.kv.authenticator.outlasting_token(&self.caller);
        let revision = found.header.map_or(0, |header| header.revision);
        let pending = match found.kvs.into_iter().next() {
            Some(kv) => pb::LeaderResponse { header: found.header, kv: Some(kv) },
            None => self.service.wait_for_first_key(&self.caller, &self.name, revision + 1).await?,
        };
        let (key, seen) = match (&pending.kv, &pending.header) {
            (Some(kv), Some(header)) => (kv.key.clone(), header.revision),
            _ => return Err(Error::Stopped),
        };
        let mut watch = self.service.watch.watch(self.caller.clone()).await;
        watch_key(&mut watch, key, Bytes::new(), seen + 1);
        self.leader_watch = Some(watch);
        Ok(pending)
    }

    /// Queues the values that the leader proclaimed. When its key is deleted or the watch is
    /// cancelled, the next call looks up the leader again, which fails if access was removed.
    fn handle_watch_response(&mut self, response: WatchResponse) {
        if response.canceled {
            self.leader_watch = None;
        }
        for event in response.events {
            if event.r#type() == EventType::Delete {
                self.leader_watch = None;
                return;
            }
            self.pending.push_back(pb::LeaderResponse { header: response.header, kv: event.kv });
        }
    }
}
