//! Sorts requests by what they need, and finds those that no limit may delay.

use std::any::Any;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::request_op::Request;
use coracle_core::api::{etcdserverpb as pb, v3electionpb as election};
use coracle_core::apply::is_read_only;
use coracle_core::rpcs::Cost;

/// A request takes about as long as this many bytes of a large one.
const REQUEST_COST: u64 = 2_048;
/// A larger deletion or transaction is not taken for an unlock, in bytes.
const LARGEST_UNLOCK: usize = 4_096;
/// A read with a larger request or answer is not taken for a health check, in bytes.
pub(super) const LARGEST_HEALTH_CHECK: usize = 1_024;
/// `etcdctl endpoint health` reads this key.
pub(super) const HEALTH_KEY: &[u8] = b"health";

#[derive(Debug, Default)]
pub(crate) struct Demand {
    pub(super) kind: Kind,
    pub(super) bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// A health check, or a question of the console.
    #[default]
    Monitoring,
    /// A read of [`HEALTH_KEY`]. The size of its answer makes it `Monitoring` or a `Read`.
    HealthKey {
        revision: i64,
        has_value: bool,
    },
    Login,
    /// Sets a password. It takes turns with logins, which use the same threads.
    Password,
    Read,
    /// A read of a range of keys.
    List,
    Write,
    Grant {
        lease: i64,
    },
    Revoke {
        lease: i64,
    },
    /// `Lock` and `Campaign`, which write and then watch the keys of other clients.
    Lock,
    /// `Unlock` and `Resign`.
    Unlock,
    /// Deletes one key. If the key has a lease, this is how client libraries unlock and resign.
    Deletion {
        key: Bytes,
    },
    Other,
}

impl Demand {
    /// `bytes` is the size of the encoded `request`. A grant gets its lease's ID here, so that the
    /// lease counts for its caller even if the client leaves before the answer.
    pub(crate) fn of(cost: Cost, request: &mut dyn Any, bytes: usize) -> Demand {
        if let Some(pb::LeaseGrantRequest { id: id @ 0, .. }) = request.downcast_mut() {
            *id = rand::random_range(1..=i64::MAX);
        }
        let kind = match kind_of(cost, request) {
            Kind::Deletion { .. } if bytes > LARGEST_UNLOCK => Kind::Write,
            Kind::HealthKey { .. } if bytes > LARGEST_HEALTH_CHECK => Kind::Read,
            kind => kind,
        };
        Demand { kind, bytes: bytes as u64 }
    }

    /// Its weight in a queue, in bytes.
    pub(super) fn cost(&self) -> u64 {
        REQUEST_COST + self.bytes
    }
}

fn kind_of(cost: Cost, request: &dyn Any) -> Kind {
    match cost {
        Cost::Monitoring => Kind::Monitoring,
        Cost::Login => Kind::Login,
        Cost::Password => Kind::Password,
        Cost::Write => Kind::Write,
        Cost::Lock => Kind::Lock,
        Cost::Unlock => Kind::Unlock,
        Cost::ByRequest => kind_of_request(request),
        Cost::Other => Kind::Other,
    }
}

fn kind_of_request(request: &dyn Any) -> Kind {
    if let Some(election::ProclaimRequest { leader, .. }) = request.downcast_ref() {
        // Without a lease it must not keep its turn, because its grant waits for one too.
        if leader.as_ref().is_some_and(|it| it.lease == 0) { Kind::Lock } else { Kind::Write }
    } else if let Some(range) = request.downcast_ref::<pb::RangeRequest>() {
        match (&range.key[..], &range.range_end[..]) {
            (HEALTH_KEY, []) => Kind::HealthKey {
                revision: range.revision,
                has_value: !range.keys_only && !range.count_only,
            },
            (_, []) => Kind::Read,
            _ => Kind::List,
        }
    } else if let Some(txn) = request.downcast_ref::<pb::TxnRequest>() {
        match (&txn.success[..], &txn.failure[..]) {
            ([pb::RequestOp { request: Some(Request::RequestDeleteRange(deletion)) }], []) => {
                kind_of_deletion(deletion)
            }
            _ if is_read_only(txn) => Kind::List,
            _ => Kind::Write,
        }
    } else if let Some(deletion) = request.downcast_ref() {
        kind_of_deletion(deletion)
    } else if let Some(pb::LeaseGrantRequest { id, .. }) = request.downcast_ref() {
        Kind::Grant { lease: *id }
    } else if let Some(pb::LeaseRevokeRequest { id }) = request.downcast_ref() {
        Kind::Revoke { lease: *id }
    } else if let Some(alarm) = request.downcast_ref::<pb::AlarmRequest>()
        && alarm.action() == pb::alarm_request::AlarmAction::Get
    {
        Kind::Monitoring
    } else {
        Kind::Other
    }
}

fn kind_of_deletion(deletion: &pb::DeleteRangeRequest) -> Kind {
    match deletion.range_end.is_empty() {
        true => Kind::Deletion { key: deletion.key.clone() },
        false => Kind::Write,
    }
}
