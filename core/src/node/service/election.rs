//! The Election service: the leader is the first in a queue, and the value of its key is what it
//! proclaims. EL-01, CC-03.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::concurrency::{
    WaitQueue, as_its_client_says, created_at, first_of, leave, op, queue_range, raw, watch_key,
};
use super::kv::KvService;
use super::watch::{NodeWatch, WatchService};
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::{PutRequest, ResponseHeader, TxnRequest, WatchResponse};
use crate::api::mvccpb::event::EventType;
use crate::api::v3electionpb as pb;
use crate::auth::Caller;
use crate::error::Error;

const NOT_LEADER: &str = "election: not leader";

/// Has no state of its own: an election consists of keys.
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

    /// Election.Campaign: waits until the session leads. If the call is dropped earlier, the
    /// session leaves the queue.
    pub(in crate::node) async fn campaign_in(
        &self,
        by: &Caller,
        request: pb::CampaignRequest,
    ) -> Result<pb::CampaignResponse, Error> {
        self.win(by, request).await.map_err(as_its_client_says)
    }

    async fn win(
        &self,
        by: &Caller,
        request: pb::CampaignRequest,
    ) -> Result<pb::CampaignResponse, Error> {
        let pb::CampaignRequest { name, lease, value } = request;
        let lease = self.queue.session(by, lease).await?;
        let place = self.queue.queue_up(by, &name, value.clone(), lease).await?;
        let leader = pb::LeaderKey { name, key: place.key.clone(), rev: place.revision, lease };
        if place.former.as_ref().is_some_and(|former| *former != value)
            && let Err(error) = self.announce(by, &leader, value).await
        {
            // The session must not lead with its former value.
            let _ = self.kv.txn(by, leave(&leader.key, leader.rev)).await;
            return Err(error);
        }
        if !place.is_first && self.queue.wait_turn(by, &leader.name, &place).await?.is_none() {
            return Err(raw(NOT_LEADER));
        }
        let header = place.header;
        place.keep();
        Ok(pb::CampaignResponse { header, leader: Some(leader) })
    }

    /// Election.Proclaim: stores a new value if the session still leads.
    pub(in crate::node) async fn proclaim(
        &self,
        by: &Caller,
        request: pb::ProclaimRequest,
    ) -> Result<pb::ProclaimResponse, Error> {
        let mut leader = request.leader.ok_or_else(missing_leader)?;
        let announce = async {
            leader.lease = self.queue.session(by, leader.lease).await?;
            self.announce(by, &leader, request.value).await
        };
        let header = announce.await.map_err(as_its_client_says)?;
        Ok(pb::ProclaimResponse { header })
    }

    async fn announce(
        &self,
        by: &Caller,
        leader: &pb::LeaderKey,
        value: Bytes,
    ) -> Result<Option<ResponseHeader>, Error> {
        let key = leader.key.clone();
        let put = PutRequest { key, value, lease: leader.lease, ..Default::default() };
        let request = TxnRequest {
            compare: vec![created_at(&leader.key, leader.rev)],
            success: vec![op(OpRequest::RequestPut(put))],
            failure: Vec::new(),
        };
        let response = self.kv.txn(by, request).await?;
        if response.succeeded { Ok(response.header) } else { Err(raw(NOT_LEADER)) }
    }

    /// Election.Leader: the current leader.
    pub(in crate::node) async fn leader(
        &self,
        by: &Caller,
        request: pb::LeaderRequest,
    ) -> Result<pb::LeaderResponse, Error> {
        let found = self.kv.range(by, first_of(&request.name)).await.map_err(as_its_client_says)?;
        match found.kvs.into_iter().next() {
            Some(kv) => Ok(pb::LeaderResponse { header: found.header, kv: Some(kv) }),
            None => Err(raw("election: no leader")),
        }
    }

    /// Election.Observe: every leader, and everything that it proclaims, from now on.
    pub(in crate::node) fn observe(
        self: &Arc<Self>,
        by: Caller,
        request: pb::LeaderRequest,
    ) -> NodeObserver {
        let (service, told) = (self.clone(), VecDeque::new());
        NodeObserver { service, by, name: request.name, leader: None, told }
    }

    /// Waits for the first key in an empty queue.
    async fn first_put(
        &self,
        by: &Caller,
        name: &[u8],
        revision: i64,
    ) -> Result<pb::LeaderResponse, Error> {
        let (key, range_end) = queue_range(name);
        let mut watch = self.watch.watch(by.clone()).await;
        watch_key(&mut watch, key, range_end, revision);
        loop {
            let response = watch.next().await.ok_or(Error::Stopped)?;
            if response.canceled {
                return Err(Error::Compacted);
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

    /// Election.Resign: leaves the queue. It is no error if the session did not lead.
    pub(in crate::node) async fn resign(
        &self,
        by: &Caller,
        request: pb::ResignRequest,
    ) -> Result<pb::ResignResponse, Error> {
        let leader = request.leader.ok_or_else(missing_leader)?;
        let left =
            self.kv.txn(by, leave(&leader.key, leader.rev)).await.map_err(as_its_client_says)?;
        Ok(pb::ResignResponse { header: left.header })
    }
}

fn missing_leader() -> Error {
    raw("\"leader\" field must be provided")
}

/// The leaders of an election, one after the other. It reads on only when the next one is asked
/// for.
pub struct NodeObserver {
    service: Arc<ElectionService>,
    by: Caller,
    name: Bytes,
    /// A watch of the leader's key.
    leader: Option<NodeWatch>,
    told: VecDeque<pb::LeaderResponse>,
}

impl NodeObserver {
    /// The next leader, or the next value that the current one proclaims.
    pub async fn next(&mut self) -> Result<pb::LeaderResponse, Error> {
        loop {
            if let Some(told) = self.told.pop_front() {
                return Ok(told);
            }
            let Some(watch) = &mut self.leader else {
                let leader = self.next_leader().await.map_err(as_its_client_says)?;
                return Ok(leader);
            };
            let response = watch.next().await.ok_or(as_its_client_says(Error::Stopped))?;
            self.take(response);
        }
    }

    /// Waits for a leader, then starts to watch its key.
    async fn next_leader(&mut self) -> Result<pb::LeaderResponse, Error> {
        let found = self.service.kv.range(&self.by, first_of(&self.name)).await?;
        let revision = found.header.map_or(0, |header| header.revision);
        let told = match found.kvs.into_iter().next() {
            Some(kv) => pb::LeaderResponse { header: found.header, kv: Some(kv) },
            None => self.service.first_put(&self.by, &self.name, revision + 1).await?,
        };
        let (key, seen) = match (&told.kv, &told.header) {
            (Some(kv), Some(header)) => (kv.key.clone(), header.revision),
            _ => return Err(Error::Stopped),
        };
        let mut watch = self.service.watch.watch(self.by.clone()).await;
        watch_key(&mut watch, key, Bytes::new(), seen + 1);
        self.leader = Some(watch);
        Ok(told)
    }

    /// Queues what the leader proclaimed. When its key is deleted, or a compaction cancels the
    /// watch, the next call looks for the leader again.
    fn take(&mut self, response: WatchResponse) {
        if response.canceled {
            self.leader = None;
        }
        for event in response.events {
            if event.r#type() == EventType::Delete {
                self.leader = None;
                return;
            }
            self.told.push_back(pb::LeaderResponse { header: response.header, kv: event.kv });
        }
    }
}
