//! A node's local status, which needs no request to another member: for `/health`, `/metrics` and
//! logs.

use crate::api::etcdserverpb::AlarmMember;
use crate::metrics::Histogram;
use crate::trace::Role;

/// A point-in-time view of a node and its cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeInfo {
    pub member_id: u64,
    pub cluster_id: u64,
    /// The leader's member ID; 0 if no leader is known.
    pub leader: u64,
    pub term: u64,
    pub committed: u64,
    pub applied: u64,
    pub is_leader: bool,
    pub is_learner: bool,
    pub alarms: Vec<AlarmMember>,
    pub db_size: u64,
    pub db_size_in_use: u64,
    /// The actual disk usage of the database's files.
    pub db_disk_bytes: u64,
    /// The free space on the database's disk, if the host knows it.
    pub disk_free_bytes: Option<u64>,
    /// The backend quota in bytes. Without a quota it is negative rather than 0, because alerts
    /// divide by it, and any size would exceed 0.
    pub db_quota: i64,
    pub revision: i64,
    pub auth_revision: u64,
    /// The revision of the last compaction; -1 if the store was never compacted.
    pub compact_revision: i64,
    pub keys: u64,
    pub leases: u64,
    pub watchers: u64,
    pub watch_streams: u64,
    pub leader_changes_seen: u64,
    pub proposals_pending: u64,
    pub proposals_failed: u64,
    pub puts: u64,
    pub ranges: u64,
    pub deletes: u64,
    pub txns: u64,
    pub slow_applies: u64,
    pub slow_watchers: u64,
    pub watch_events: u64,
    pub put_bytes: u64,
    pub compacted_keys: u64,
    /// The number of open readers of the backend's file.
    pub open_reads: u64,
    pub wal_fsync: Histogram,
    pub wal_write: Histogram,
    pub wal_bytes_written: u64,
}

/// A node's current Raft and store progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeProgress {
    pub role: Role,
    pub term: u64,
    /// The last leader that Raft knows of, which may be unreachable by now.
    pub leader: Option<u64>,
    pub last_log_index: u64,
    pub committed: u64,
    pub applied: u64,
    pub revision: i64,
}
