//! The Lock service: a mutex that is held by the first session in a wait queue. LK-01.

use std::sync::Arc;

use bytes::Bytes;

use super::concurrency::{WaitQueue, to_etcd_client_error, unknown_error};
use super::kv::KvService;
use crate::api::etcdserverpb::DeleteRangeRequest;
use crate::api::v3lockpb as pb;
use crate::auth::Caller;
use crate::error::Error;

/// The Lock service. It is stateless: a lock is stored as keys.
pub(in crate::node) struct LockService {
    kv: Arc<KvService>,
    queue: Arc<WaitQueue>,
}

impl LockService {
    pub(in crate::node) fn new(kv: &Arc<KvService>, queue: &Arc<WaitQueue>) -> Arc<Self> {
        Arc::new(LockService { kv: kv.clone(), queue: queue.clone() })
    }

    /// Lock.Lock: waits until the session owns the lock. If the call is cancelled before that, the
    /// session leaves the queue.
    pub(in crate::node) async fn lock(
        &self,
        by: &Caller,
        request: pb::LockRequest,
    ) -> Result<pb::LockResponse, Error> {
        self.acquire(by, request).await.map_err(to_etcd_client_error)
    }

    async fn acquire(
        &self,
        by: &Caller,
        request: pb::LockRequest,
    ) -> Result<pb::LockResponse, Error> {
        let lease = self.queue.session_lease(by, request.lease).await?;
        let queue_key = self.queue.enqueue(by, &request.name, Bytes::new(), lease).await?;
        let header = if queue_key.is_first {
            queue_key.header
        } else {
            let acquired = self.queue.wait_until_first(by, &request.name, &queue_key).await?;
            Some(acquired.ok_or_else(|| unknown_error("mutex: session is expired"))?)
        };
        let key = queue_key.key.clone();
        queue_key.keep();
        Ok(pb::LockResponse { header, key })
    }

    /// Lock.Unlock deletes the lock's key, without checking which session owns it.
    pub(in crate::node) async fn unlock(
        &self,
        by: &Caller,
        request: pb::UnlockRequest,
    ) -> Result<pb::UnlockResponse, Error> {
        let delete = DeleteRangeRequest { key: request.key, ..Default::default() };
        let deleted = self.kv.delete_range(by, delete).await.map_err(to_etcd_client_error)?;
        Ok(pb::UnlockResponse { header: deleted.header })
    }
}
