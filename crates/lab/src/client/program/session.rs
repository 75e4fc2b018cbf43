//! Programs that keep a lease alive: for a registered service, a lock, or an election.
//!
//! Locks and elections use the protocol of etcd's clients. Each client creates a key
//! `name/<lease>`, and the client with the oldest key holds the lock or leads. The create revision
//! of that key is greater than those of all earlier holders, so it serves as the fencing token.
//!
//! A program assumes that it holds the lock until the cluster reports that the lease has ended. It
//! does not check the time before each write, so that a paused client shows the consequences.

use std::time::Duration;

use coracle_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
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

use super::watch::{self, Range, ended};
use super::{Host, op, pause, put};
use crate::protocol::ClientStatus;

/// The time between two writes of a lock's holder.
const WORK: Duration = Duration::from_secs(1);

/// Puts a key with a lease, and keeps the lease alive.
pub(super) async fn register<T>(host: &Host, key: &str, value: &str, ttl: i64) -> T {
    loop {
        let lease = grant(host, ttl).await;
        match host.within(host.client().put(put(key, value, lease))).await {
            Ok(_) => {
                host.is(ClientStatus::Registered);
                host.say(format!("registered {key} with lease {lease:016x}"));
                keep_alive(host, lease, ttl).await;
                host.say("its lease has expired, and its key is deleted");
            }
            Err(error) => host.say(format!("could not register: {}", error.message)),
        }
        host.is(ClientStatus::Connecting);
        pause().await;
    }
}

/// Waits for a lock and holds it. Writes to the key `writes` while it holds the lock.
pub(super) async fn lock<T>(
    host: &Host,
    name: &str,
    ttl: i64,
    writes: Option<String>,
    fenced: bool,
) -> T {
    loop {
        let lease = grant(host, ttl).await;
        let mut gone: Gone<'_> = Box::pin(keep_alive(host, lease, ttl));
        if let Some(place) = place(host, name, "", lease, &mut gone).await {
            host.is(ClientStatus::Holding);
            host.say(format!("holds the lock; its token is {}", place.revision));
            match &writes {
                Some(key) => work(host, key, fenced.then_some(&place), &mut gone).await,
                None => gone.await,
            }
            host.say("the lock is not its own any more: its lease has expired");
        }
        host.is(ClientStatus::Connecting);
        pause().await;
    }
}

/// Stands for election, and leads until the lease ends.
pub(super) async fn elect<T>(host: &Host, name: &str, value: &str, ttl: i64) -> T {
    loop {
        let lease = grant(host, ttl).await;
        let mut gone: Gone<'_> = Box::pin(keep_alive(host, lease, ttl));
        if let Some(place) = place(host, name, value, lease, &mut gone).await {
            host.is(ClientStatus::Leading);
            host.say(format!("leader since revision {}", place.revision));
            gone.await;
            host.say("no longer the leader: its lease has expired");
        }
        host.is(ClientStatus::Connecting);
        pause().await;
    }
}

/// Completes when the cluster reports that the lease has ended.
pub(super) type Gone<'a> = LocalBoxFuture<'a, ()>;

/// Waits until this client is the first in the queue. Returns nothing if the lease ends before.
pub(super) async fn place(
    host: &Host,
    name: &str,
    value: &str,
    lease: i64,
    gone: &mut Gone<'_>,
) -> Option<Place> {
    host.is(ClientStatus::Waiting);
    match select(Box::pin(queue_up(host, name, value, lease)), gone).await {
        Either::Left((Ok(place), _)) => return Some(place),
        Either::Left((Err(error), _)) => host.say(error.message),
        Either::Right(_) => host.say("its lease has expired, so it lost its place in the queue"),
    }
    None
}

/// Requests a lease until the cluster grants one.
pub(super) async fn grant(host: &Host, ttl: i64) -> i64 {
    loop {
        match host.within(host.client().lease_grant(LeaseGrantRequest { ttl, id: 0 })).await {
            Ok(granted) => return granted.id,
            Err(error) => host.say(format!("could not get a lease: {}", error.message)),
        }
        pause().await;
    }
}

/// Renews the lease three times per TTL, until the cluster reports that it has ended.
pub(super) async fn keep_alive(host: &Host, id: i64, ttl: i64) {
    let interval = Duration::from_secs(u64::try_from(ttl).unwrap_or(1)) / 3;
    loop {
        let mut stream = host.client().lease_keep_alive();
        while stream.requests.send(LeaseKeepAliveRequest { id }).is_ok() {
            match select(stream.replies.next(), StepRuntime::sleep(interval)).await {
                Either::Left((Some(Ok(reply)), _)) if reply.ttl <= 0 => return,
                Either::Left((Some(Ok(_)), _)) => StepRuntime::sleep(interval).await,
                // Another node may respond.
                Either::Left((Some(Err(_)) | None, _)) | Either::Right(_) => break,
            }
        }
        host.turn_away();
        pause().await;
    }
}

/// This client's key in the queue of a lock or election.
pub(super) struct Place {
    key: String,
    revision: i64,
}

impl Place {
    /// The condition of a transaction that this key still exists.
    pub(super) fn is_there(&self) -> Compare {
        created_at(&self.key, self.revision)
    }
}

fn created_at(key: &str, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.to_owned().into(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

/// Creates a key in the queue `name`, and returns when it is the oldest one.
async fn queue_up(host: &Host, name: &str, value: &str, lease: i64) -> Result<Place, RpcError> {
    let key = format!("{name}/{lease:x}");
    let get = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
    let request = TxnRequest {
        compare: vec![created_at(&key, 0)],
        success: vec![op(OpRequest::RequestPut(put(&key, value, lease)))],
        failure: vec![],
    };
    host.within(host.client().txn(request)).await?;
    // An earlier attempt may have created it without a response.
    let own = host.within(host.client().range(get)).await?;
    let own = own.kvs.first().ok_or_else(|| ended("lost its place in the queue".to_owned()))?;
    let place = Place { key, revision: own.create_revision };
    loop {
        let mut before = Range::below(&format!("{name}/")).request();
        before.limit = 1;
        before.set_sort_order(SortOrder::Descend);
        before.set_sort_target(SortTarget::Create);
        before.max_create_revision = place.revision - 1;
        let found = host.within(host.client().range(before)).await?;
        let Some(predecessor) = found.kvs.first() else { return Ok(place) };
        host.is(ClientStatus::Waiting);
        let revision = found.header.map_or(0, |header| header.revision) + 1;
        let key = String::from_utf8_lossy(&predecessor.key).into_owned();
        if let Err(error) = wait_deleted(host, Range::new(Some(key), None), revision).await {
            host.say(format!("retrying on another node: {}", error.message));
            host.turn_away();
            pause().await;
        }
    }
}

async fn wait_deleted(host: &Host, key: Range, revision: i64) -> Result<(), RpcError> {
    let mut stream = watch::open(host, &key, revision);
    while let Some(reply) = stream.replies.next().await {
        let reply = reply?;
        // After a compaction, the caller must read the queue again.
        if reply.canceled || reply.events.iter().any(|event| event.r#type() == EventType::Delete) {
            return Ok(());
        }
    }
    Err(ended("the stream ended".to_owned()))
}

/// Writes to `key` each second until the lease ends. With `fence`, each write fails if that key no
/// longer exists. Completes a write that has begun when the lease ends.
async fn work(host: &Host, key: &str, fence: Option<&Place>, gone: &mut Gone<'_>) {
    for line in 1_u64.. {
        let value = format!("{} {line}", host.name);
        let request = TxnRequest {
            compare: fence.iter().map(|place| place.is_there()).collect(),
            success: vec![op(OpRequest::RequestPut(put(key, &value, 0)))],
            failure: vec![],
        };
        let client = host.client();
        let write = Box::pin(host.within(client.txn(request)));
        let (answer, is_gone) = match select(write, &mut *gone).await {
            Either::Left((answer, _)) => (answer, false),
            Either::Right((_, write)) => (write.await, true),
        };
        match answer {
            Ok(answer) if answer.succeeded => host.say(format!("wrote {value}")),
            Ok(_) => host.say(format!("write of {value} rejected: its token is stale")),
            Err(error) => host.say(format!("may have written {value}: {}", error.message)),
        }
        let rest = select(Box::pin(StepRuntime::sleep(WORK)), &mut *gone);
        if is_gone || matches!(rest.await, Either::Right(_)) {
            return;
        }
    }
}
