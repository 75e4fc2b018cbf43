//! Chooses a member's storage quota.
//!
//! Without `CORACLE_QUOTA_BACKEND_BYTES`, a store has [`DEFAULT_BYTES`]. One that is too large for
//! that when it first runs without the setting, or when it is restored, has etcd's default instead.
//! The choice is stored, so that growth does not change it.

use coracle_core::limits::DEFAULT_QUOTA_BYTES as ETCD_DEFAULT_BYTES;

use crate::context::Context;
use crate::disk::RowStore;
use crate::node::EdgeNode;

pub(crate) const METADATA_KEY: &str = "quota";
/// The snapshot of a full store can be restored, even with the most padding (one part in seven).
/// The Free plan's 1 GB per object holds the database, its log, and a restore or defragmentation.
pub(crate) const DEFAULT_BYTES: i64 = 200 * 1024 * 1024;
/// An existing store of this size would have too little room below the default.
const LARGE_STORE_BYTES: u64 = DEFAULT_BYTES as u64 / 4 * 3;
/// A snapshot of this size is from a store with a larger quota.
const LARGE_SNAPSHOT_BYTES: u64 = DEFAULT_BYTES as u64 / 16 * 17;

fn read(rows: &dyn RowStore) -> Option<i64> {
    Some(i64::from_le_bytes(rows.read_metadata(METADATA_KEY)?.try_into().ok()?))
}

fn write(rows: &dyn RowStore, bytes: i64) -> i64 {
    rows.write_metadata(METADATA_KEY, &bytes.to_le_bytes());
    bytes
}

/// The quota with which the node starts. `None` means that it depends on the store's size, which
/// only a running node knows: start with etcd's default, and call [`choose_by_size`].
pub(crate) fn at_start(context: &Context) -> Option<i64> {
    let rows = context.disk.rows();
    if context.settings.quota.is_some() {
        // The store may outgrow the stored choice.
        rows.remove_metadata(METADATA_KEY);
        return context.settings.quota;
    }
    read(rows).or_else(|| context.disk.is_blank().then(|| write(rows, DEFAULT_BYTES)))
}

/// Chooses the quota of an existing store for its later starts.
pub(crate) fn choose_by_size(context: &Context, node: &EdgeNode) {
    let is_large = node.info().db_size >= LARGE_STORE_BYTES;
    write(context.disk.rows(), if is_large { ETCD_DEFAULT_BYTES } else { DEFAULT_BYTES });
}

/// Keeps the store writable after it has restored a snapshot of `bytes`.
pub(crate) fn make_room_for_snapshot(rows: &dyn RowStore, bytes: u64) {
    if bytes >= LARGE_SNAPSHOT_BYTES {
        write(rows, ETCD_DEFAULT_BYTES);
    }
}
