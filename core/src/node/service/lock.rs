//! The Lock service: a mutex whose owner is the first of a queue. LK-01.

use std::sync::Arc;

use bytes::Bytes;

use super::concurrency::{WaitQueue, as_its_client_says, raw};
use super::kv::KvService;
use crate::api::etcdserverpb::DeleteRangeRequest;
use crate::api::v3lockpb as pb;
use crate::auth::Caller;
use crate::error::Error;

/// Has no state of its own: a lock consists of keys.
pub(in crate::node) struct LockService {
    kv: Arc<KvService>,
    queue: Arc<WaitQueue>,
}

impl LockService {
    pub(in crate::node) fn new(kv: &Arc<KvService>, queue: &Arc<WaitQueue>) -> Arc<Self> {
        Arc::new(LockService { kv: kv.clone(), queue: queue.clone() })
    }

    /// Lock.Lock: waits until the session owns the lock. If the call is dropped earlier, the
    /// session leaves the queue.
    pub(in crate::node) async fn lock(
        &self,
        by: &Caller,
        request: pb::LockRequest,
    ) -> Result<pb::LockResponse, Error> {
        self.acquire(by, request).await.map_err(as_its_client_says)
    }

    async fn acquire(
        &self,
        by: &Caller,
        request: pb::LockRequest,
    ) -> Result<pb::LockResponse, Error> {
        let lease = self.queue.session(by, request.lease).await?;
        let place = self.queue.queue_up(by, &request.name, Bytes::new(), lease).await?;
        let header = if place.is_first {
            place.header
        } else {
            let turn = self.queue.wait_turn(by, &request.name, &place).await?;
            Some(turn.ok_or_else(|| raw("mutex: session is expired"))?)
        };
        let key = place.key.clone();
        place.keep();
        Ok(pb::LockResponse { header, key })
    }

    /// Lock.Unlock deletes the lock's key, without asking which session owns it.
    pub(in crate::node) async fn unlock(
        &self,
        by: &Caller,
        request: pb::UnlockRequest,
    ) -> Result<pb::UnlockResponse, Error> {
        let delete = DeleteRangeRequest { key: request.key, ..Default::default() };
        let deleted = self.kv.delete_range(by, delete).await.map_err(as_its_client_says)?;
        Ok(pb::UnlockResponse { header: deleted.header })
    }
}
