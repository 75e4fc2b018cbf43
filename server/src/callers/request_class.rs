//! Classifies requests by the resources that they need, and identifies those that are exempt from
//! limits.

use std::any::Any;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::request_op::Request;
use coracle_core::api::{etcdserverpb as pb, v3electionpb as election};
use coracle_core::apply::is_read_only;
use coracle_core::rpcs::Cost;

/// The fixed per-request overhead, expressed as the number of payload bytes that take about as long
/// to process.
const REQUEST_COST: u64 = 2_048;
/// Maximum size in bytes of a deletion or transaction that can be classified as an unlock.
const MAX_UNLOCK_BYTES: usize = 4_096;
/// Maximum request and response size in bytes of a read that can be classified as a health check.
pub(super) const MAX_HEALTH_CHECK_BYTES: usize = 1_024;
/// `etcdctl endpoint health` reads this key.
pub(super) const HEALTH_KEY: &[u8] = b"health";

#[derive(Debug, Default)]
pub(crate) struct RequestClass {
    pub(super) kind: RequestKind,
    pub(super) bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum RequestKind {
    /// A health check, or a query from the console.
    #[default]
    Monitoring,
    /// A read of [`HEALTH_KEY`]. Treated as `Monitoring` or `Read`, depending on the response size.
    HealthKey {
        revision: i64,
        has_value: bool,
    },
    Login,
    /// Sets a password. Queued together with logins, which use the same threads.
    Password,
    Read,
    /// A read of a range of keys, or a read-only transaction.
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
    /// `Unlock` and `StepDown`.
    Unlock,
    /// Deletes one key. If the key has a lease, this is how client libraries unlock and resign.
    Deletion {
        key: Bytes,
    },
    Other,
}

impl RequestClass {
    /// Classifies `request`, whose encoded size is `bytes`. A lease grant is assigned its lease ID
    /// here, so that the lease counts for its caller even if the client disconnects before the
    /// response.
    pub(crate) fn classify(cost: Cost, request: &mut dyn Any, bytes: usize) -> RequestClass {
        if let Some(pb::LeaseGrantRequest { id: id @ 0, .. }) = request.downcast_mut() {
            *id = rand::random_range(1..=i64::MAX);
        }
        let kind = match kind_of(cost, request) {
            RequestKind::Deletion { .. } if bytes > MAX_UNLOCK_BYTES => RequestKind::Write,
            RequestKind::HealthKey { .. } if bytes > MAX_HEALTH_CHECK_BYTES => RequestKind::Read,
            kind => kind,
        };
        RequestClass { kind, bytes: bytes as u64 }
    }

    /// The request's weight in a queue, in bytes.
    pub(super) fn cost(&self) -> u64 {
        REQUEST_COST + self.bytes
    }
}

fn kind_of(cost: Cost, request: &dyn Any) -> RequestKind {
    match cost {
        Cost::Monitoring => RequestKind::Monitoring,
        Cost::Login => RequestKind::Login,
        Cost::Password => RequestKind::Password,
        Cost::Write => RequestKind::Write,
        Cost::Lock => RequestKind::Lock,
        Cost::Unlock => RequestKind::Unlock,
        Cost::ByRequest => kind_of_request(request),
        Cost::Other => RequestKind::Other,
    }
}

fn kind_of_request(request: &dyn Any) -> RequestKind {
    if let Some(election::ProclaimRequest { leader, .. }) = request.downcast_ref() {
        // A `Proclaim` without a lease triggers a lease grant, which needs its own queue slot.
        // Classify it as `Lock`, which does not hold a slot.
        if leader.as_ref().is_some_and(|it| it.lease == 0) {
            RequestKind::Lock
        } else {
            RequestKind::Write
        }
    } else if let Some(range) = request.downcast_ref::<pb::RangeRequest>() {
        match (&range.key[..], &range.range_end[..]) {
            (HEALTH_KEY, []) => RequestKind::HealthKey {
                revision: range.revision,
                has_value: !range.keys_only && !range.count_only,
            },
            (_, []) => RequestKind::Read,
            _ => RequestKind::List,
        }
    } else if let Some(txn) = request.downcast_ref::<pb::TxnRequest>() {
        match (&txn.success[..], &txn.failure[..]) {
            ([pb::RequestOp { request: Some(Request::RequestDeleteRange(deletion)) }], []) => {
                kind_of_deletion(deletion)
            }
            _ if is_read_only(txn) => RequestKind::List,
            _ => RequestKind::Write,
        }
    } else if let Some(deletion) = request.downcast_ref() {
        kind_of_deletion(deletion)
    } else if let Some(pb::LeaseGrantRequest { id, .. }) = request.downcast_ref() {
        RequestKind::Grant { lease: *id }
    } else if let Some(pb::LeaseRevokeRequest { id }) = request.downcast_ref() {
        RequestKind::Revoke { lease: *id }
    } else if let Some(alarm) = request.downcast_ref::<pb::AlarmRequest>()
        && alarm.action() == pb::alarm_request::AlarmAction::Get
    {
        RequestKind::Monitoring
    } else {
        RequestKind::Other
    }
}

fn kind_of_deletion(deletion: &pb::DeleteRangeRequest) -> RequestKind {
    match deletion.range_end.is_empty() {
        true => RequestKind::Deletion { key: deletion.key.clone() },
        false => RequestKind::Write,
    }
}
