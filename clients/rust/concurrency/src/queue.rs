//! A queue of keys under a prefix, in the order of their creation. Mutexes and elections are built
//! on it.
//!
//! Each session's key is the prefix followed by its lease ID in hexadecimal. The session with the
//! oldest key is at the head. Every other session watches the key right before its own, so that
//! only one session wakes when a key is deleted.

use etcd_client::{
    Client, Compare, CompareOp, GetOptions, KeyValue, PutOptions, SortOrder, SortTarget, Txn,
    TxnOp, TxnOpResponse,
};

use super::changes::{self, revision};
use super::cleaner::KeyGuard;
use super::session::retry_while_alive;
use super::{Error, Result, Session, hedge};

/// A session's position in the queue: its key, and the revision at which the key was created.
#[derive(Clone, Debug)]
pub(crate) struct QueuePosition {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: i64,
}

/// The result of [`join`].
pub(crate) struct JoinResult {
    pub(crate) position: QueuePosition,
    /// Removes the key from the queue if dropped before [`KeyGuard::hold`].
    pub(crate) claim: KeyGuard,
    /// The value of our key if it existed before; `None` if it is new.
    pub(crate) existing_value: Option<Vec<u8>>,
    /// The key at the head of the queue.
    pub(crate) head: Option<KeyValue>,
}

/// The prefix of the queue's keys: the name and a slash.
pub(crate) fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// A session's key. The lease ID is formatted as signed hexadecimal, to match the keys of the Go
/// client.
fn session_key(prefix: &[u8], lease: i64) -> Vec<u8> {
    let sign = if lease < 0 { "-" } else { "" };
    [prefix, format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat()
}

/// A comparison that is true while the key exists and has not been recreated.
pub(crate) fn is_held(position: &QueuePosition) -> Compare {
    Compare::create_revision(position.key.clone(), CompareOp::Equal, position.revision)
}

pub(crate) fn oldest_key_options() -> GetOptions {
    GetOptions::new().with_prefix().with_sort(SortTarget::Create, SortOrder::Ascend).with_limit(1)
}

/// Joins the end of the queue, or finds the position that the session already has.
pub(crate) async fn join(session: &Session, prefix: &[u8], value: &[u8]) -> Result<JoinResult> {
    let key = session_key(prefix, session.lease());
    let absent = Compare::create_revision(key.clone(), CompareOp::Equal, 0);
    let put = PutOptions::new().with_lease(session.lease());
    let first = TxnOp::get(prefix, Some(oldest_key_options()));
    let txn = Txn::new()
        .when([absent])
        .and_then([TxnOp::put(key.clone(), value, Some(put)), first.clone()])
        .or_else([TxnOp::get(key.clone(), None), first]);
    let claim = session.cleaner.claim(&key).await?;
    let hedged = hedge::txn(&session.client(), &txn).await?;
    if !hedged.was_resent {
        claim.confirm();
    }
    let answer = hedged.response;
    let made = revision(answer.header())?;
    let mut parts = answer.op_responses().into_iter();
    let (Some(mine), Some(TxnOpResponse::Get(mut first))) = (parts.next(), parts.next()) else {
        return Err(Error::Incomplete("a transaction of two operations has two answers"));
    };
    let head = first.take_kvs().into_iter().next();
    Ok(match mine {
        TxnOpResponse::Get(mut found) => {
            let mine = found.take_kvs().into_iter().next();
            let mine = mine.ok_or(Error::Incomplete("a key that exists was not found"))?;
            let position = QueuePosition { key, revision: mine.create_revision() };
            JoinResult { position, claim, existing_value: Some(mine.value().to_vec()), head }
        }
        _ => JoinResult {
            position: QueuePosition { key, revision: made },
            claim,
            existing_value: None,
            head,
        },
    })
}

impl JoinResult {
    /// Whether our key is the oldest in the queue.
    pub(crate) fn is_head(&self) -> bool {
        self.head.as_ref().is_none_or(|head| head.create_revision() == self.position.revision)
    }
}

/// Waits until `position` is the head of the queue under `prefix`.
pub(crate) async fn wait_until_head(
    session: &Session,
    prefix: &[u8],
    position: &QueuePosition,
) -> Result<()> {
    let client = session.client();
    let newest_before_us = GetOptions::new()
        .with_prefix()
        .with_sort(SortTarget::Create, SortOrder::Descend)
        .with_limit(1)
        .with_max_create_revision(position.revision - 1);
    retry_while_alive(session, || async {
        loop {
            let answer = hedge::get(&client, prefix, &newest_before_us).await?;
            let Some(before_us) = answer.kvs().first() else { break };
            changes::wait_for_key(&client, before_us.key(), revision(answer.header())?, 0).await?;
        }
        // The lease, and our key with it, may have expired during the wait.
        read(&client, position).await?.map(drop).ok_or(Error::SessionExpired)
    })
    .await
}

/// Reads our key. Returns `None` if it was deleted.
pub(crate) async fn read(client: &Client, position: &QueuePosition) -> Result<Option<KeyValue>> {
    let mut found = hedge::get(client, &position.key, &GetOptions::new()).await?;
    Ok(found.take_kvs().pop().filter(|found| found.create_revision() == position.revision))
}

/// Releases the position at the head of the queue. If that fails or is cancelled, the release
/// continues in the background. Returns false if the key is known to have been deleted already.
pub(crate) async fn leave(session: &Session, position: &QueuePosition) -> Result<bool> {
    session.cleaner.guard_for_release(&position.key).leave(position).await
}

/// Deletes our key unless it has been recreated. Returns the same as [`dequeue`].
pub(crate) async fn delete(client: &Client, position: &QueuePosition) -> Result<bool> {
    let txn =
        Txn::new().when([is_held(position)]).and_then([TxnOp::delete(position.key.clone(), None)]);
    let hedged = hedge::txn(client, &txn).await?;
    Ok(hedged.response.succeeded() || hedged.was_resent)
}
