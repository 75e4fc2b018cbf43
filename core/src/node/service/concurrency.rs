//! The wait queue behind locks and elections. It is stored as keys, following the protocol of
//! etcd's `concurrency` package, so callers of these services and users of client libraries share
//! the same queue. CC-02.
//!
//! ```text
//!   name/694d7c8c9b6c6b0a   create revision 7    holds the lock, leads
//!   name/694d7c8c9b6c6b21   create revision 9    waits until the one above is deleted
//!   name/694d7c8c9b6c6b3f   create revision 12   waits for the one above it, and no other
//! ```
//!
//! A key is deleted by its owner, or when its session's lease expires. A caller that stops waiting
//! must leave the queue, so a [`QueueKey`] deletes its key when it is dropped, unless
//! [`QueueKey::keep`] was called (EL-02).

use std::sync::Arc;

use bytes::Bytes;
use futures_channel::oneshot;

use super::kv::KvService;
use super::lease::LeaseService;
use super::watch::{NodeWatch, WatchService};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::compare::TargetUnion;
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::mvccpb::event::EventType;
use crate::auth::Caller;
use crate::error::{Code, Error};
use crate::node::handles::Handles;
use crate::platform::Runtime;

/// The TTL, in seconds, of the lease granted to a client that specifies none. The server does not
/// renew it. LK-01.
const SESSION_TTL: i64 = 60;

/// A key in the queue, which is deleted on drop unless [`QueueKey::keep`] was called.
pub(in crate::node) struct QueueKey {
    kv: Arc<KvService>,
    caller: Caller,
    runtime: Runtime,
    pub(in crate::node) key: Bytes,
    /// The key's create revision, which is its position in the queue.
    pub(in crate::node) revision: i64,
    /// The key's previous value, if the same session was already in the queue.
    pub(in crate::node) previous_value: Option<Bytes>,
    /// Whether the key is the first in the queue.
    pub(in crate::node) is_first: bool,
    pub(in crate::node) header: Option<pb::ResponseHeader>,
    keep_on_drop: bool,
}

impl QueueKey {
    /// Keeps the key in the queue after this guard is dropped.
    pub(in crate::node) fn keep(mut self) {
        self.keep_on_drop = true;
    }
}

impl Drop for QueueKey {
    fn drop(&mut self) {
        // Keep a key that already existed, because it belongs to another call of the same session.
        // Otherwise delete the key with internal permissions, because the client's token may have
        // expired.
        if self.keep_on_drop || self.previous_value.is_some() {
            return;
        }
        let (kv, by, leave) =
            (self.kv.clone(), self.caller.clone(), dequeue_txn(&self.key, self.revision));
        self.runtime.spawn(async move {
            // If this fails, the key is deleted when its lease expires. There is no retry: the
            // session may have re-entered the queue meanwhile, and hold the lock with the same key.
            let _ = kv.propose_cleanup(&by, leave).await;
        });
    }
}

/// Enqueues sessions and waits until they are first, using the KV, Watch and Lease services as a
/// client would.
pub(in crate::node) struct WaitQueue {
    kv: Arc<KvService>,
    watch: Arc<WatchService>,
    lease: Arc<LeaseService>,
    runtime: Runtime,
}

impl WaitQueue {
    pub(in crate::node) fn new(
        handles: &Handles,
        kv: &Arc<KvService>,
        watch: &Arc<WatchService>,
        lease: &Arc<LeaseService>,
    ) -> Arc<Self> {
        Arc::new(WaitQueue {
            kv: kv.clone(),
            watch: watch.clone(),
            lease: lease.clone(),
            runtime: handles.runtime,
        })
    }

    /// Returns the session's lease: the client's `lease`, or a new one if that is 0.
    pub(in crate::node) async fn session_lease(
        &self,
        by: &Caller,
        lease: i64,
    ) -> Result<i64, Error> {
        if lease != 0 {
            return Ok(lease);
        }
        self.grant_session(by, 0).await
    }

    /// Grants a session lease. With `id` 0, the lease gets a random ID.
    pub(in crate::node) async fn grant_session(&self, by: &Caller, id: i64) -> Result<i64, Error> {
        let granted =
            self.lease.lease_grant(by, pb::LeaseGrantRequest { ttl: SESSION_TTL, id }).await;
        granted.map(|granted| granted.id).map_err(to_etcd_client_error)
    }

    /// Creates the session's key in the queue `name`, or returns the existing one.
    ///
    /// The proposal runs in its own task, so that it completes even if the caller is cancelled. Its
    /// result is needed to know which key to clean up in that case.
    pub(in crate::node) async fn enqueue(
        self: &Arc<Self>,
        by: &Caller,
        name: &[u8],
        value: Bytes,
        lease: i64,
    ) -> Result<QueueKey, Error> {
        let (this, by) = (self.clone(), by.clone());
        let (key, first) = (session_key(name, lease), first_key_request(name));
        let (sender, receiver) = oneshot::channel();
        self.runtime.spawn(async move {
            // If the caller was cancelled, the send fails, and the dropped `QueueKey` deletes its
            // key.
            let _ = sender.send(this.create_queue_key(&by, key, value, lease, first).await);
        });
        receiver.await.unwrap_or(Err(Error::Stopped))
    }

    async fn create_queue_key(
        &self,
        by: &Caller,
        key: Bytes,
        value: Bytes,
        lease: i64,
        first: pb::RangeRequest,
    ) -> Result<QueueKey, Error> {
        let put = pb::PutRequest { key: key.clone(), value, lease, ..Default::default() };
        let get = pb::RangeRequest { key: key.clone(), ..Default::default() };
        let first = pb::RequestOp::from(OpRequest::RequestRange(first));
        let request = pb::TxnRequest {
            compare: vec![pb::Compare::equal(key.clone(), TargetUnion::CreateRevision(0))],
            success: vec![OpRequest::RequestPut(put).into(), first.clone()],
            failure: vec![OpRequest::RequestRange(get).into(), first],
        };
        let response = self.kv.txn(by, request).await?;
        let mut found = response.responses.into_iter().map(pb::ResponseOp::into_first_kv);
        let (own, owner) = (found.next().flatten(), found.next().flatten());
        let revision = match &own {
            Some(kv) => kv.create_revision,
            None => response.header.map_or(0, |header| header.revision),
        };
        Ok(QueueKey {
            kv: self.kv.clone(),
            caller: by.clone(),
            runtime: self.runtime,
            key,
            revision,
            previous_value: own.map(|kv| kv.value),
            is_first: owner.is_none_or(|owner| owner.create_revision == revision),
            header: response.header,
            keep_on_drop: false,
        })
    }

    /// Waits until `queue_key` is the first in the queue. Returns the header of a read that found
    /// the key, or `None` if the key was deleted.
    pub(in crate::node) async fn wait_until_first(
        &self,
        by: &Caller,
        name: &[u8],
        queue_key: &QueueKey,
    ) -> Result<Option<pb::ResponseHeader>, Error> {
        let by = &self.kv.authenticator.outlasting_token(by);
        loop {
            let before = pb::RangeRequest {
                sort_order: SortOrder::Descend as i32,
                max_create_revision: queue_key.revision - 1,
                ..first_key_request(name)
            };
            let response = self.kv.range(by, before).await?;
            let Some(predecessor) = response.kvs.into_iter().next() else { break };
            let from = response.header.map_or(0, |header| header.revision) + 1;
            self.wait_deleted(by, [predecessor.key, queue_key.key.clone()], from).await?;
            if self.header_if_exists(by, queue_key).await?.is_none() {
                return Ok(None);
            }
        }
        self.header_if_exists(by, queue_key).await
    }

    /// Reads `queue_key`, and returns the response header if the key still exists.
    async fn header_if_exists(
        &self,
        by: &Caller,
        queue_key: &QueueKey,
    ) -> Result<Option<pb::ResponseHeader>, Error> {
        let get = pb::RangeRequest { key: queue_key.key.clone(), ..Default::default() };
        let response = self.kv.range(by, get).await?;
        let kv = response.kvs.first();
        let is_there = kv.is_some_and(|kv| kv.create_revision == queue_key.revision);
        Ok(response.header.filter(|_| is_there))
    }

    /// Waits until one of `keys` is deleted at `revision` or later. May also return spuriously, so
    /// the caller must check again.
    async fn wait_deleted(
        &self,
        by: &Caller,
        keys: [Bytes; 2],
        revision: i64,
    ) -> Result<(), Error> {
        let mut watch = self.watch.watch(by.clone()).await;
        for key in keys {
            watch_key(&mut watch, key, Bytes::new(), revision);
        }
        loop {
            let response = watch.next().await.ok_or_else(|| watch.close_reason())?;
            let deleted = |event: &crate::api::mvccpb::Event| event.r#type() == EventType::Delete;
            // The watch is cancelled if its revision is compacted or access is removed. The caller
            // then reads the keys again.
            if response.canceled || response.events.iter().any(deleted) {
                return Ok(());
            }
        }
    }
}

/// Adds a watch of `key`, or of the range up to `range_end`.
pub(in crate::node) fn watch_key(
    watch: &mut NodeWatch,
    key: Bytes,
    range_end: Bytes,
    start_revision: i64,
) {
    let create = pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    watch.request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
}

/// Formats the key `name/<lease in hex>`. A negative lease ID gets a minus sign, as in Go.
fn session_key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let digits = format!("/{sign}{:x}", lease.unsigned_abs());
    [name, digits.as_bytes()].concat().into()
}

/// The range of the queue `name`: all keys that begin with `name/`.
pub(in crate::node) fn queue_range(name: &[u8]) -> (Bytes, Bytes) {
    ([name, b"/"].concat().into(), [name, b"0"].concat().into())
}

/// A range request for the first key in the queue `name`.
pub(in crate::node) fn first_key_request(name: &[u8]) -> pb::RangeRequest {
    let (key, range_end) = queue_range(name);
    pb::RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..Default::default()
    }
}

/// A transaction that deletes `key` if it still has the create revision `revision`.
pub(in crate::node) fn dequeue_txn(key: &Bytes, revision: i64) -> pb::TxnRequest {
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    pb::TxnRequest {
        compare: vec![pb::Compare::equal(key.clone(), TargetUnion::CreateRevision(revision))],
        success: vec![OpRequest::RequestDeleteRange(delete).into()],
        failure: Vec::new(),
    }
}

/// Converts an error as etcd does. etcd serves locks and elections through an internal client,
/// which converts known errors to client errors, so callers get only the message and not the status
/// code. LK-01. `Stopped` is unchanged, because the caller's connection closes as well.
pub(in crate::node) fn to_etcd_client_error(error: Error) -> Error {
    match error {
        Error::Other(..)
        | Error::InvalidClientAPIVersion
        | Error::WatchCanceled
        | Error::PermissionNotGiven
        | Error::TimeoutWaitAppliedIndex
        | Error::Canceled
        | Error::DeadlineExceeded
        | Error::Stopped => error,
        known => unknown_error(known.message()),
    }
}

/// An error with code Unknown and the message `text`.
pub(in crate::node) fn unknown_error(text: &str) -> Error {
    Error::Other(Code::Unknown, text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cc_02_session_keys_match_the_go_client_format() {
        for (lease, key) in [
            (0x694d_7c8c_9b6c_6b0a, "q/694d7c8c9b6c6b0a"),
            (10, "q/a"),
            (-255, "q/-ff"),
            (i64::MIN, "q/-8000000000000000"),
        ] {
            assert_eq!(session_key(b"q", lease), key);
        }
        assert_eq!(queue_range(b"q"), ("q/".into(), "q0".into()));
    }
}
