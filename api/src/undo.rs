//! The rules by which `coracle ctl undo` and the console revert a key to an earlier state.

use std::fmt;

use bytes::Bytes;

use crate::console::{UndoAction, lock_name_of};
use crate::etcdserverpb::compare::TargetUnion;
use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::response_op::Response;
use crate::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use crate::mvccpb::KeyValue;

/// What an undo does to one key. Saved plans contain this message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Step {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The value to restore; `None` deletes the key.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// The key's `mod_revision` in the preview; 0 if it did not exist.
    #[prost(int64, tag = "4")]
    pub seen: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Unchanged,
    Change(Step),
    /// The step would revert the key, but must not be executed.
    Protected(Step, Protection),
    /// The key has changed, but is skipped for this reason.
    Skip(&'static str),
}

/// Why neither an undo nor an import writes a key: two clients could then hold one lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// The key is attached to another lease. That lease is live, because its keys expire with it.
    Held { lease: i64 },
    /// The key is a contender's entry in the queue of a lock or an election.
    Lock,
}

impl Protection {
    /// What forbids writing `key` with `lease` while it is attached to `current_lease`. Either is 0
    /// for no lease.
    pub fn of(key: &[u8], lease: i64, current_lease: i64) -> Option<Protection> {
        if current_lease != 0 && current_lease != lease {
            return Some(Protection::Held { lease: current_lease });
        }
        lock_name_of(key, lease).map(|_| Protection::Lock)
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Protection::Held { lease } => write!(f, "another lease, {lease:x}, holds it now"),
            Protection::Lock => f.write_str("it belongs to a lock or an election"),
        }
    }
}

pub const LEASE_EXPIRED: &str = "its lease has ended";

/// Decides how to revert one key from its current state `now` to its earlier state `then`.
/// `lease_exists` says whether its earlier lease still exists: without that lease, a restored lock
/// would never be released.
pub fn decide(then: Option<&KeyValue>, now: Option<&KeyValue>, lease_exists: bool) -> Decision {
    let seen = now.map_or(0, |now| now.mod_revision);
    match (then, now) {
        (None, None) => Decision::Unchanged,
        (Some(then), Some(now)) if (&then.value, then.lease) == (&now.value, now.lease) => {
            Decision::Unchanged
        }
        (Some(then), _) if then.lease != 0 && !lease_exists => Decision::Skip(LEASE_EXPIRED),
        (Some(KeyValue { key, value, lease, .. }), _) => {
            let step = Step { key: key.clone(), value: Some(value.clone()), lease: *lease, seen };
            match Protection::of(key, *lease, now.map_or(0, |now| now.lease)) {
                Some(protection) => Decision::Protected(step, protection),
                None => Decision::Change(step),
            }
        }
        (None, Some(now)) if now.lease != 0 => Decision::Skip("it is newer and has a lease"),
        (None, Some(now)) => {
            Decision::Change(Step { key: now.key.clone(), seen, ..<_>::default() })
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// The key already has its earlier state, for example from an interrupted attempt.
    AlreadyDone,
    /// A client has written the key since the preview, so it was left alone.
    Conflict,
}

impl Step {
    pub fn action(&self) -> UndoAction {
        match (&self.value, self.seen) {
            (None, _) => UndoAction::Delete,
            (_, 0) => UndoAction::Create,
            _ => UndoAction::Change,
        }
    }

    pub fn verb(&self) -> &'static str {
        match self.action() {
            UndoAction::Create => "create",
            UndoAction::Change => "change",
            UndoAction::Delete => "delete",
            UndoAction::Skip => "skip",
        }
    }

    /// The transaction that executes the step, unless the key has changed since the preview.
    pub fn txn(&self) -> TxnRequest {
        let (key, lease) = (|| self.key.clone(), self.lease);
        let unchanged = Compare::equal(key(), TargetUnion::ModRevision(self.seen));
        let write = match self.value.clone() {
            Some(value) => {
                Request::RequestPut(PutRequest { key: key(), value, lease, ..<_>::default() })
            }
            None => {
                Request::RequestDeleteRange(DeleteRangeRequest { key: key(), ..<_>::default() })
            }
        };
        let read = Request::RequestRange(RangeRequest { key: key(), ..<_>::default() });
        let only = |request| vec![RequestOp { request: Some(request) }];
        TxnRequest { compare: vec![unchanged], success: only(write), failure: only(read) }
    }

    /// Whether a key in the state `now` needs no write.
    pub fn is_done(&self, now: Option<&KeyValue>) -> bool {
        now.map(|now| (&now.value, now.lease)) == self.value.as_ref().map(|it| (it, self.lease))
    }

    /// Whether an operator may override the step's [`Protection`]. Some service registries also
    /// name their keys after leases, but a key of that form without a value can only be a lock.
    pub fn can_be_forced(&self) -> bool {
        let is_lock_key = lock_name_of(&self.key, self.lease).is_some();
        self.value.as_ref().is_some_and(|value| !(is_lock_key && value.is_empty()))
    }

    /// Interprets the response to [`Step::txn`].
    pub fn outcome(&self, response: &TxnResponse) -> Outcome {
        let found = response.responses.iter().find_map(|it| match &it.response {
            Some(Response::ResponseRange(range)) => range.kvs.first(),
            _ => None,
        });
        match response.succeeded {
            true => Outcome::Done,
            false if self.is_done(found) => Outcome::AlreadyDone,
            false => Outcome::Conflict,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_keys_and_lock_keys_are_protected() {
        const LEASE: i64 = 0x1f;
        let (held, lock) = (Some(Protection::Held { lease: 9 }), Some(Protection::Lock));
        for (key, lease, current_lease, expected) in [
            ("leader", LEASE, Some(9), held),
            ("leader", 0, Some(9), held),
            ("jobs/1f", LEASE, None, lock),
            ("jobs/000000000000001f", LEASE, None, lock),
            ("jobs/31", LEASE, None, lock),
            ("jobs/1f", LEASE, Some(LEASE), lock),
            ("services/web", LEASE, None, None),
            ("services/web", LEASE, Some(0), None),
            ("services/web", LEASE, Some(LEASE), None),
            ("services/20", LEASE, None, None),
            ("shards/0", 0, None, None),
        ] {
            let then = KeyValue { key: key.into(), value: "old".into(), lease, ..<_>::default() };
            let now = current_lease.map(|lease| KeyValue { lease, ..<_>::default() });
            let found = match decide(Some(&then), now.as_ref(), true) {
                Decision::Protected(_, protection) => Some(protection),
                Decision::Change(_) => None,
                other => panic!("{key}: {other:?}"),
            };
            assert_eq!(found, expected, "{key} {lease} {current_lease:?}");
        }
    }
}
