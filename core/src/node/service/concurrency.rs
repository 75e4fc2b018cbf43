//! The queue behind locks and elections. It consists of keys, in the protocol of etcd's
//! `concurrency` package, so callers of these services and users of client libraries wait in the
//! same queue. CC-02.
//!
//! ```text
//!   name/694d7c8c9b6c6b0a   create revision 7    holds the lock, leads
//!   name/694d7c8c9b6c6b21   create revision 9    waits until the one above is deleted
//!   name/694d7c8c9b6c6b3f   create revision 12   waits for the one above it, and no other
//! ```
//!
//! A key is deleted when its session's lease ends, or by its owner. A caller that stops waiting
//! must leave the queue, so a [`Place`] deletes its key when it is dropped, unless [`Place::keep`]
//! was called (EL-02).

use std::sync::Arc;

use bytes::Bytes;
use futures_channel::oneshot;

use super::kv::KvService;
use super::lease::LeaseService;
use super::watch::{NodeWatch, WatchService};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::mvccpb::KeyValue;
use crate::api::mvccpb::event::EventType;
use crate::auth::Caller;
use crate::error::{Code, Error};
use crate::node::handles::Handles;
use crate::platform::Runtime;

/// TTL in seconds of the lease for a client that brings none. The server does not renew it. LK-01.
const SESSION_TTL: i64 = 60;

/// A key in the queue, which is deleted on drop unless [`Place::keep`] was called.
pub(in crate::node) struct Place {
    kv: Arc<KvService>,
    by: Caller,
    runtime: Runtime,
    pub(in crate::node) key: Bytes,
    /// The key's create revision, which is its position in the queue.
    pub(in crate::node) revision: i64,
    /// The key's former value, if the same session had queued up before.
    pub(in crate::node) former: Option<Bytes>,
    /// Whether the key is the first in the queue.
    pub(in crate::node) is_first: bool,
    pub(in crate::node) header: Option<pb::ResponseHeader>,
    kept: bool,
}

impl Place {
    /// Lets the key stay in the queue.
    pub(in crate::node) fn keep(mut self) {
        self.kept = true;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // A key that existed before belongs to another call of the same session. The cluster itself
        // deletes the key, because the client's token may have expired.
        if self.kept || self.former.is_some() {
            return;
        }
        let (kv, by, leave) = (self.kv.clone(), self.by.clone(), leave(&self.key, self.revision));
        self.runtime.spawn(async move {
            // If this fails, the key is deleted when its lease ends. It is not tried again: the
            // session may have queued up again meanwhile, and hold the lock with the same key.
            let _ = kv.clean_up_after(&by, leave).await;
        });
    }
}

/// Enters queues and waits in them, as a client of the other services would.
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

    /// The lease of a session: the client's own, or a new one.
    pub(in crate::node) async fn session(&self, by: &Caller, lease: i64) -> Result<i64, Error> {
        if lease != 0 {
            return Ok(lease);
        }
        self.grant_session(by, 0).await
    }

    /// With `id` 0, the lease gets a random one.
    pub(in crate::node) async fn grant_session(&self, by: &Caller, id: i64) -> Result<i64, Error> {
        let granted =
            self.lease.lease_grant(by, pb::LeaseGrantRequest { ttl: SESSION_TTL, id }).await;
        granted.map(|granted| granted.id).map_err(as_its_client_says)
    }

    /// Puts the session's key into the queue `name`, or finds it there.
    ///
    /// A task of its own makes the proposal, which therefore completes even if the caller goes
    /// away: only then is it known which key has to be deleted again.
    pub(in crate::node) async fn queue_up(
        self: &Arc<Self>,
        by: &Caller,
        name: &[u8],
        value: Bytes,
        lease: i64,
    ) -> Result<Place, Error> {
        let (this, by) = (self.clone(), by.clone());
        let (key, first) = (session_key(name, lease), first_of(name));
        let (sender, receiver) = oneshot::channel();
        self.runtime.spawn(async move {
            // If the caller is gone, sending fails, and the dropped place deletes its key.
            let _ = sender.send(this.take_place(&by, key, value, lease, first).await);
        });
        receiver.await.unwrap_or(Err(Error::Stopped))
    }

    async fn take_place(
        &self,
        by: &Caller,
        key: Bytes,
        value: Bytes,
        lease: i64,
        first: pb::RangeRequest,
    ) -> Result<Place, Error> {
        let put = pb::PutRequest { key: key.clone(), value, lease, ..Default::default() };
        let get = pb::RangeRequest { key: key.clone(), ..Default::default() };
        let first = op(OpRequest::RequestRange(first));
        let request = pb::TxnRequest {
            compare: vec![created_at(&key, 0)],
            success: vec![op(OpRequest::RequestPut(put)), first.clone()],
            failure: vec![op(OpRequest::RequestRange(get)), first],
        };
        let response = self.kv.txn(by, request).await?;
        let mut found = response.responses.into_iter().map(only_kv);
        let (own, owner) = (found.next().flatten(), found.next().flatten());
        let revision = match &own {
            Some(kv) => kv.create_revision,
            None => response.header.map_or(0, |header| header.revision),
        };
        Ok(Place {
            kv: self.kv.clone(),
            by: by.clone(),
            runtime: self.runtime,
            key,
            revision,
            former: own.map(|kv| kv.value),
            is_first: owner.is_none_or(|owner| owner.create_revision == revision),
            header: response.header,
            kept: false,
        })
    }

    /// Waits until `place` is the first in the queue. Returns the header of a read that found its
    /// key, or `None` if the key is gone.
    pub(in crate::node) async fn wait_turn(
        &self,
        by: &Caller,
        name: &[u8],
        place: &Place,
    ) -> Result<Option<pb::ResponseHeader>, Error> {
        loop {
            let before = pb::RangeRequest {
                sort_order: SortOrder::Descend as i32,
                max_create_revision: place.revision - 1,
                ..first_of(name)
            };
            let response = self.kv.range(by, before).await?;
            let Some(predecessor) = response.kvs.into_iter().next() else { break };
            let from = response.header.map_or(0, |header| header.revision) + 1;
            self.wait_deleted(by, [predecessor.key, place.key.clone()], from).await?;
            if self.key_of(by, place).await?.is_none() {
                return Ok(None);
            }
        }
        self.key_of(by, place).await
    }

    /// The header of a read that finds the key of `place`.
    async fn key_of(
        &self,
        by: &Caller,
        place: &Place,
    ) -> Result<Option<pb::ResponseHeader>, Error> {
        let get = pb::RangeRequest { key: place.key.clone(), ..Default::default() };
        let response = self.kv.range(by, get).await?;
        let kv = response.kvs.first();
        let is_there = kv.is_some_and(|kv| kv.create_revision == place.revision);
        Ok(response.header.filter(|_| is_there))
    }

    /// Returns when one of `keys` was deleted at `revision` or later, or may have been.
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
            let response = watch.next().await.ok_or(Error::Stopped)?;
            let deleted = |event: &crate::api::mvccpb::Event| event.r#type() == EventType::Delete;
            // A compaction that overtakes the watch cancels it. The caller then reads the keys
            // again.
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

/// `name/<lease>`; a negative lease has its sign before its digits, as Go prints it.
fn session_key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let digits = format!("/{sign}{:x}", lease.unsigned_abs());
    [name, digits.as_bytes()].concat().into()
}

/// The range of the queue `name`: all keys that begin with `name/`.
pub(in crate::node) fn queue_range(name: &[u8]) -> (Bytes, Bytes) {
    ([name, b"/"].concat().into(), [name, b"0"].concat().into())
}

/// A request for the first of the queue.
pub(in crate::node) fn first_of(name: &[u8]) -> pb::RangeRequest {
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

/// Deletes `key` if it is still the one that was created at `revision`.
pub(in crate::node) fn leave(key: &Bytes, revision: i64) -> pb::TxnRequest {
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    pb::TxnRequest {
        compare: vec![created_at(key, revision)],
        success: vec![op(OpRequest::RequestDeleteRange(delete))],
        failure: Vec::new(),
    }
}

/// Compares whether `key` was created at `revision`; 0 means that it does not exist.
pub(in crate::node) fn created_at(key: &Bytes, revision: i64) -> pb::Compare {
    pb::Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.clone(),
        range_end: Bytes::new(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
    }
}

pub(in crate::node) fn op(request: OpRequest) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn only_kv(response: pb::ResponseOp) -> Option<KeyValue> {
    match response.response {
        Some(OpResponse::ResponseRange(range)) => range.kvs.into_iter().next(),
        _ => None,
    }
}

/// Converts an error as etcd does. etcd serves locks and elections through its own client, which
/// replaces the errors that it knows by errors of its own, so their callers get only the text.
/// LK-01. `Stopped` stays as it is: the caller's connection ends as well.
pub(in crate::node) fn as_its_client_says(error: Error) -> Error {
    match error {
        Error::Other(..)
        | Error::InvalidClientAPIVersion
        | Error::WatchCanceled
        | Error::PermissionNotGiven
        | Error::TimeoutWaitAppliedIndex
        | Error::Canceled
        | Error::DeadlineExceeded
        | Error::Stopped => error,
        known => raw(known.message()),
    }
}

/// An error with code Unknown and this text.
pub(in crate::node) fn raw(text: &str) -> Error {
    Error::Other(Code::Unknown, text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cc_02_keys_are_named_as_go_names_them() {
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
