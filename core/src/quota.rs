//! The backend's quota, and how much requests count towards it (etcd: `server/storage/quota.go`).
//! MNT-02.
//!
//! A member checks its quota twice: for requests that it receives, and for entries that it applies,
//! because the member that received them may have another quota.

use std::sync::atomic::AtomicBool;

use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::limits;
use crate::notify::Notify;

/// The quota cost of a lease, in bytes. LEASE-11.
pub const LEASE_COST: u64 = 64;
/// The quota cost of writing a key, in addition to the bytes of the key and the value.
pub const PUT_OVERHEAD: u64 = 256;

/// The quota of one member.
pub struct Quota {
    /// The quota in bytes; negative if there is no quota.
    bytes: i64,
    /// Notified when an applied entry exceeds the quota.
    pub(crate) exceeded: Notify,
    /// Whether the last `NOSPACE` alarm that this process has seen was raised by a client, rather
    /// than by a member that exceeded its quota.
    pub(crate) is_alarm_manual: AtomicBool,
}

impl Quota {
    /// The quota for `--quota-backend-bytes`: 0 is the default, and a negative value means none.
    pub fn new(quota_backend_bytes: i64) -> Quota {
        let bytes = match quota_backend_bytes {
            0 => limits::DEFAULT_QUOTA_BYTES,
            bytes => bytes,
        };
        Quota { bytes, exceeded: Notify::default(), is_alarm_manual: AtomicBool::new(false) }
    }

    /// The quota in bytes; negative if there is no quota.
    pub fn bytes(&self) -> i64 {
        self.bytes
    }

    /// Whether a request of this `cost` fits in the quota, given the backend's
    /// [`size`](crate::backend::Backend::size).
    pub fn has_capacity(&self, size: u64, cost: u64) -> bool {
        cost == 0 || self.bytes < 0 || size + cost < self.bytes.unsigned_abs()
    }

    /// Checks the `cost` of an entry being applied. Exceeding the quota only notifies `exceeded`
    /// and does not fail the request, because all members must apply it.
    pub fn check_applied(&self, size: u64, cost: u64) {
        if !self.has_capacity(size, cost) {
            self.exceeded.notify();
        }
    }
}

/// How many bytes a put may add to the backend.
pub fn put_cost(request: &pb::PutRequest) -> u64 {
    PUT_OVERHEAD + (request.key.len() + request.value.len()) as u64
}

/// The cost of the more expensive branch, including nested transactions; 0 if there are no puts.
pub fn txn_cost(request: &pb::TxnRequest) -> u64 {
    let branch = |ops: &[pb::RequestOp]| -> u64 {
        ops.iter()
            .map(|op| match &op.request {
                Some(OpRequest::RequestPut(put)) => put_cost(put),
                Some(OpRequest::RequestTxn(txn)) => txn_cost(txn),
                _ => 0,
            })
            .sum()
    };
    branch(&request.success).max(branch(&request.failure))
}
