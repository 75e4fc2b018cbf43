//! A queue of keys under a prefix, in the order of their creation. Mutexes and elections are built
//! on it.
//!
//! Each session's key is the prefix and its lease in hexadecimal. The session with the oldest key
//! is at the head. Every other session watches the key right before its own, so that only one
//! session wakes when a key is deleted.

use etcd_client::{
    Client, Compare, CompareOp, GetOptions, KeyValue, PutOptions, SortOrder, SortTarget, Txn,
    TxnOp, TxnOpResponse,
};

use super::changes::{self, revision};
use super::cleaner::Claim;
use super::session::while_alive;
use super::{Error, Result, Session, hedge};

/// A session's place in the queue: its key, and the revision at which the key was created.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: i64,
}

/// The result of [`join`].
pub(crate) struct Joined {
    pub(crate) place: Place,
    /// Leaves the queue if it is dropped before [`Claim::hold`].
    pub(crate) claim: Claim,
    /// The value of our key if it existed before; `None` if it is new.
    pub(crate) present: Option<Vec<u8>>,
    /// The key at the head of the queue.
    pub(crate) head: Option<KeyValue>,
}

/// The prefix of the queue's keys: the name and a slash.
pub(crate) fn folder(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// A session's key. Go writes a lease's number as signed hexadecimal, and the keys must be the
/// same.
fn key_of(folder: &[u8], lease: i64) -> Vec<u8> {
    let sign = if lease < 0 { "-" } else { "" };
    [folder, format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat()
}

/// A comparison that is true while the key exists and was not created again since.
pub(crate) fn is_held(place: &Place) -> Compare {
    Compare::create_revision(place.key.clone(), CompareOp::Equal, place.revision)
}

pub(crate) fn oldest() -> GetOptions {
    GetOptions::new().with_prefix().with_sort(SortTarget::Create, SortOrder::Ascend).with_limit(1)
}

/// Takes a place at the end of the queue, or finds the place that the session already has.
pub(crate) async fn join(session: &Session, folder: &[u8], value: &[u8]) -> Result<Joined> {
    let key = key_of(folder, session.lease());
    let absent = Compare::create_revision(key.clone(), CompareOp::Equal, 0);
    let put = PutOptions::new().with_lease(session.lease());
    let first = TxnOp::get(folder, Some(oldest()));
    let txn = Txn::new()
        .when([absent])
        .and_then([TxnOp::put(key.clone(), value, Some(put)), first.clone()])
        .or_else([TxnOp::get(key.clone(), None), first]);
    let claim = session.cleaner.claim(&key).await?;
    let hedged = hedge::txn(&session.client(), &txn).await?;
    if !hedged.is_repeated {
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
            let place = Place { key, revision: mine.create_revision() };
            Joined { place, claim, present: Some(mine.value().to_vec()), head }
        }
        _ => Joined { place: Place { key, revision: made }, claim, present: None, head },
    })
}

impl Joined {
    /// Whether this place is the oldest in the queue.
    pub(crate) fn is_head(&self) -> bool {
        self.head.as_ref().is_none_or(|head| head.create_revision() == self.place.revision)
    }
}

/// Waits until `place` is the head of the queue `folder`.
pub(crate) async fn wait_for_turn(session: &Session, folder: &[u8], place: &Place) -> Result<()> {
    let client = session.client();
    let newest_before_us = GetOptions::new()
        .with_prefix()
        .with_sort(SortTarget::Create, SortOrder::Descend)
        .with_limit(1)
        .with_max_create_revision(place.revision - 1);
    while_alive(session, || async {
        loop {
            let answer = hedge::get(&client, folder, &newest_before_us).await?;
            let Some(before_us) = answer.kvs().first() else { break };
            changes::of_key(&client, before_us.key(), revision(answer.header())?, 0).await?;
        }
        // The lease, and our key with it, may have expired during the wait.
        read(&client, place).await?.map(drop).ok_or(Error::SessionExpired)
    })
    .await
}

/// Our key, unless it was deleted.
pub(crate) async fn read(client: &Client, place: &Place) -> Result<Option<KeyValue>> {
    let mut found = hedge::get(client, &place.key, &GetOptions::new()).await?;
    Ok(found.take_kvs().pop().filter(|found| found.create_revision() == place.revision))
}

/// Gives up a place at the head. If that fails or is cancelled, it continues in the background.
/// Returns false if the key is known to have been gone before.
pub(crate) async fn leave(session: &Session, place: &Place) -> Result<bool> {
    session.cleaner.reclaim(&place.key).leave(place).await
}

/// Deletes our key unless it was created again since. Returns what [`leave`] does.
pub(crate) async fn delete(client: &Client, place: &Place) -> Result<bool> {
    let txn = Txn::new().when([is_held(place)]).and_then([TxnOp::delete(place.key.clone(), None)]);
    let hedged = hedge::txn(client, &txn).await?;
    Ok(hedged.response.succeeded() || hedged.is_repeated)
}
