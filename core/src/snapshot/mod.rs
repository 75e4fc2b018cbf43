//! Maintenance snapshots: exports the state as an etcd database file, and imports such a file
//! (MNT-07, FS-01).
//!
//! The file has etcd's format: a bbolt file with etcd's buckets, followed by the SHA-256 of its
//! bytes. etcd's tools can check and restore it, and etcd can serve it. The buckets of keys,
//! leases, users and roles are stored here exactly as in the file. The others are converted:
//!
//! | bucket | in the file | here |
//! |---|---|---|
//! | `alarm` | key: the alarm as a message | key: kind and member |
//! | `members` | key: the identifier in hex, value: JSON | key: 8 bytes, value: a message |
//! | `members_removed` | key: the identifier in hex | key: 8 bytes |
//! | `meta` | compaction, `consistent_index`, `term`, `confState` | compaction, log id, voters |
//! | `cluster` | the cluster's version: left out, so that any release may restore the file | |
//!
//! The file has no storage version either, because etcd 3.6 and newer reject a file with a later
//! version than their own. They all treat a file without a storage version, but with a term and
//! membership, as written by 3.5.
//!
//! Raft snapshots between members use another format (`backend::snapshot`), whose size need not be
//! computed before the first byte is sent.

mod export;
mod import;
mod replay;
#[cfg(test)]
mod tests;

pub use crate::checksum::Sha256;
pub use export::{Export, ExportStep};
pub use import::{Import, ImportError, NewCluster};
pub use replay::BackupReplay;

/// The key of etcd's consistent index in the `meta` bucket.
const CONSISTENT_INDEX: &[u8] = b"consistent_index";
const TERM: &[u8] = b"term";
const CONF_STATE: &[u8] = b"confState";
/// Coracle's own key in the `meta` bucket: the ID of the cluster that exported the state. etcd
/// ignores the key, and keeps it in its own snapshots.
pub const SOURCE_CLUSTER_ID: &[u8] = b"coracleClusterID";
/// Coracle's own key in the `meta` bucket: the state's encoded recovery mark, if it has one. An
/// import ignores the key, because each restore stores its own mark.
pub const RECOVERY_MARK: &[u8] = b"coracleRecoveryMark";
/// The value in a removed member's entry.
const REMOVED_MEMBER_VALUE: &[u8] = b"removed";

/// A member's key in an etcd file.
fn member_key(id: u64) -> Vec<u8> {
    format!("{id:x}").into_bytes()
}
