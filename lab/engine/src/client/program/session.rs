//! Programs that keep a lease alive: for a registered service, a lock, or an election.
//!
//! Locks and elections use the protocol of etcd's clients. Each client creates a key
//! `name/<lease>`, and the client with the oldest key holds the lock or leads. The create revision
//! of that key is greater than those of all earlier holders, so it serves as the fencing token.
//!
//! A program assumes that it holds the lock until the cluster reports that the lease has expired.
//! It deliberately does not check the lease's deadline before each write, so that a paused client
//! can demonstrate writes by a stale lock holder.

use std::time::Duration;

use coracle_core::api::etcdserverpb::compare::TargetUnion;
use coracle_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseKeepAliveRequest, RangeRequest, TxnRequest,
};
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{Client, RpcError};
use futures_util::StreamExt;
use futures_util::future::{Either, LocalBoxFuture, select};
use openraft_rt::AsyncRuntime;

use super::watch::{self, WatchRange, stream_error};
use super::{ProgramEnv, put_request, sleep_before_retry};
use crate::protocol::ClientStatus;

/// The interval between the writes of a lock holder.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// Puts a key with a lease, and keeps the lease alive.
pub(super) async fn register<T>(host: &ProgramEnv, key: &str, value: &str, ttl: i64) -> T {
    loop {
        let lease = grant(host, ttl).await;
        match host.with_timeout(host.client().put(put_request(key, value, lease))).await {
            Ok(_) => {
                host.set_status(ClientStatus::Registered);
                host.print(format!("registered {key} with lease {lease:016x}"));
                keep_alive(host, lease, ttl).await;
                host.print("its lease has expired, and its key is deleted");
            }
            Err(error) => host.print(format!("could not register: {}", error.message)),
        }
        host.set_status(ClientStatus::Connecting);
        sleep_before_retry().await;
    }
}

/// Acquires a lock and holds it. While holding it, writes periodically to the key named by
/// `writes`.
pub(super) async fn lock<T>(
    host: &ProgramEnv,
    name: &str,
    ttl: i64,
    writes: Option<String>,
    fenced: bool,
) -> T {
    loop {
        let lease = grant(host, ttl).await;
        let mut expiry: LeaseExpiry<'_> = Box::pin(keep_alive(host, lease, ttl));
        if let Some(queue_key) = acquire(host, name, "", lease, &mut expiry).await {
            host.set_status(ClientStatus::Holding);
            host.print(format!("holds the lock; its token is {}", queue_key.revision));
            match &writes {
                Some(key) => {
                    write_while_holding(host, key, fenced.then_some(&queue_key), &mut expiry).await
                }
                None => expiry.await,
            }
            host.print("the lock is not its own any more: its lease has expired");
        }
        host.set_status(ClientStatus::Connecting);
        sleep_before_retry().await;
    }
}

/// Campaigns in an election, and leads until the lease expires.
pub(super) async fn elect<T>(host: &ProgramEnv, name: &str, value: &str, ttl: i64) -> T {
    loop {
        let lease = grant(host, ttl).await;
        let mut expiry: LeaseExpiry<'_> = Box::pin(keep_alive(host, lease, ttl));
        if let Some(queue_key) = acquire(host, name, value, lease, &mut expiry).await {
            host.set_status(ClientStatus::Leading);
            host.print(format!("leader since revision {}", queue_key.revision));
            expiry.await;
            host.print("no longer the leader: its lease has expired");
        }
        host.set_status(ClientStatus::Connecting);
        sleep_before_retry().await;
    }
}

/// A future that completes when the cluster reports that the lease has expired.
pub(super) type LeaseExpiry<'a> = LocalBoxFuture<'a, ()>;

/// Waits until this client is first in the queue. Returns `None` if the lease expires first.
pub(super) async fn acquire(
    host: &ProgramEnv,
    name: &str,
    value: &str,
    lease: i64,
    expiry: &mut LeaseExpiry<'_>,
) -> Option<QueueKey> {
    host.set_status(ClientStatus::Waiting);
    match select(Box::pin(enqueue_and_wait(host, name, value, lease)), expiry).await {
        Either::Left((Ok(queue_key), _)) => return Some(queue_key),
        Either::Left((Err(error), _)) => host.print(error.message),
        Either::Right(_) => host.print("its lease has expired, so it lost its place in the queue"),
    }
    None
}

/// Requests a lease until the cluster grants one.
pub(super) async fn grant(host: &ProgramEnv, ttl: i64) -> i64 {
    loop {
        match host.with_timeout(host.client().lease_grant(LeaseGrantRequest { ttl, id: 0 })).await {
            Ok(granted) => return granted.id,
            Err(error) => host.print(format!("could not get a lease: {}", error.message)),
        }
        sleep_before_retry().await;
    }
}

/// Sends three keep-alives per TTL, until the cluster reports that the lease has expired.
pub(super) async fn keep_alive(host: &ProgramEnv, id: i64, ttl: i64) {
    let interval = Duration::from_secs(u64::try_from(ttl).unwrap_or(1)) / 3;
    loop {
        let mut stream = host.client().lease_keep_alive();
        while stream.requests.send(LeaseKeepAliveRequest { id }).is_ok() {
            match select(stream.replies.next(), StepRuntime::sleep(interval)).await {
                Either::Left((Some(Ok(reply)), _)) if reply.ttl <= 0 => return,
                Either::Left((Some(Ok(_)), _)) => StepRuntime::sleep(interval).await,
                // An error or a timeout: retry, because another node may respond.
                Either::Left((Some(Err(_)) | None, _)) | Either::Right(_) => break,
            }
        }
        host.fail_over();
        sleep_before_retry().await;
    }
}

/// This client's key in the queue of a lock or election.
pub(super) struct QueueKey {
    key: String,
    revision: i64,
}

impl QueueKey {
    /// A transaction comparison that holds while this key still exists.
    pub(super) fn exists(&self) -> Compare {
        Compare::equal(self.key.clone(), TargetUnion::CreateRevision(self.revision))
    }
}

/// Creates a key in the queue `name`, and returns when it is the oldest one.
async fn enqueue_and_wait(
    host: &ProgramEnv,
    name: &str,
    value: &str,
    lease: i64,
) -> Result<QueueKey, RpcError> {
    let key = format!("{name}/{lease:x}");
    let get = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
    let request = TxnRequest {
        compare: vec![Compare::equal(key.clone(), TargetUnion::CreateRevision(0))],
        success: vec![OpRequest::RequestPut(put_request(&key, value, lease)).into()],
        failure: vec![],
    };
    host.with_timeout(host.client().txn(request)).await?;
    // An earlier attempt whose response was lost may have created the key, so read its revision.
    let own = host.with_timeout(host.client().range(get)).await?;
    let own =
        own.kvs.first().ok_or_else(|| stream_error("lost its place in the queue".to_owned()))?;
    let queue_key = QueueKey { key, revision: own.create_revision };
    loop {
        let mut before = WatchRange::with_prefix(&format!("{name}/")).request();
        before.limit = 1;
        before.set_sort_order(SortOrder::Descend);
        before.set_sort_target(SortTarget::Create);
        before.max_create_revision = queue_key.revision - 1;
        let found = host.with_timeout(host.client().range(before)).await?;
        let Some(predecessor) = found.kvs.first() else { return Ok(queue_key) };
        host.set_status(ClientStatus::Waiting);
        let revision = found.header.map_or(0, |header| header.revision) + 1;
        let key = String::from_utf8_lossy(&predecessor.key).into_owned();
        if let Err(error) = wait_deleted(host, WatchRange::new(Some(key), None), revision).await {
            host.print(format!("retrying on another node: {}", error.message));
            host.fail_over();
            sleep_before_retry().await;
        }
    }
}

async fn wait_deleted(host: &ProgramEnv, key: WatchRange, revision: i64) -> Result<(), RpcError> {
    let mut stream = watch::open(host, &key, revision);
    while let Some(reply) = stream.replies.next().await {
        let reply = reply?;
        // After a compaction, the caller must read the queue again.
        if reply.canceled || reply.events.iter().any(|event| event.r#type() == EventType::Delete) {
            return Ok(());
        }
    }
    Err(stream_error("the stream ended".to_owned()))
}

/// Writes to `key` every second until the lease expires. With `fence`, a write fails if that key no
/// longer exists. A write that is in flight when the lease expires is completed.
async fn write_while_holding(
    host: &ProgramEnv,
    key: &str,
    fence: Option<&QueueKey>,
    expiry: &mut LeaseExpiry<'_>,
) {
    for line in 1_u64.. {
        let value = format!("{} {line}", host.name);
        let request = TxnRequest {
            compare: fence.iter().map(|queue_key| queue_key.exists()).collect(),
            success: vec![OpRequest::RequestPut(put_request(key, &value, 0)).into()],
            failure: vec![],
        };
        let client = host.client();
        let write = Box::pin(host.with_timeout(client.txn(request)));
        let (response, is_expired) = match select(write, &mut *expiry).await {
            Either::Left((response, _)) => (response, false),
            Either::Right((_, write)) => (write.await, true),
        };
        match response {
            Ok(response) if response.succeeded => host.print(format!("wrote {value}")),
            Ok(_) => host.print(format!("write of {value} rejected: its token is stale")),
            Err(error) => host.print(format!("may have written {value}: {}", error.message)),
        }
        let rest = select(Box::pin(StepRuntime::sleep(WRITE_INTERVAL)), &mut *expiry);
        if is_expired || matches!(rest.await, Either::Right(_)) {
            return;
        }
    }
}
