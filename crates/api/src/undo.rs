//! The rules by which `coracle ctl undo` and the console revert a key to an earlier state.

use bytes::Bytes;

use crate::console::UndoAction;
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
    /// The key has changed, but is skipped for this reason.
    Skip(&'static str),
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
        (Some(KeyValue { key, value, lease, .. }), _) => Decision::Change(Step {
            key: key.clone(),
            value: Some(value.clone()),
            lease: *lease,
            seen,
        }),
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

    /// Interprets the response to [`Step::txn`].
    pub fn outcome(&self, response: &TxnResponse) -> Outcome {
        let found = response.responses.iter().find_map(|it| match &it.response {
            Some(Response::ResponseRange(range)) => range.kvs.first(),
            _ => None,
        });
        let wanted = self.value.as_ref().map(|value| (value, self.lease));
        match found.map(|found| (&found.value, found.lease)) {
            _ if response.succeeded => Outcome::Done,
            found if found == wanted => Outcome::AlreadyDone,
            _ => Outcome::Conflict,
        }
    }
}
