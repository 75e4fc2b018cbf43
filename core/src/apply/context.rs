//! The state that commands on keys read and change.

use bytes::Bytes;

use crate::mvcc::Store;

/// The lessor's interface for `apply`: which leases exist, and which keys are attached to them.
pub trait LeaseAttachments {
    /// Whether the lease was granted and not revoked.
    fn exists(&self, id: i64) -> bool;

    /// Attaches `key` to the lease, which must exist.
    fn attach(&self, id: i64, key: Bytes);

    /// Detaches `key` from the lease.
    fn detach(&self, id: i64, key: &[u8]);

    /// The lease's first key at or after `from`. An unknown lease has no keys.
    fn first_key_from(&self, id: i64, from: &[u8]) -> Option<Bytes>;
}

#[derive(Clone, Copy)]
pub struct ApplyContext<'a> {
    pub store: &'a Store,
    pub leases: &'a dyn LeaseAttachments,
    /// Whether a client of this member is waiting for the response. If not, `prev_kv` reads are
    /// skipped, although the metrics still count them, as in etcd.
    pub is_awaited: bool,
}
