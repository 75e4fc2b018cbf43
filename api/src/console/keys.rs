//! Keys, their history, and leases.
//!
//! Reads of keys are serializable, so they work without a leader. Lists contain only the keys that
//! the caller may read.

use serde::{Deserialize, Serialize};

use super::Data;

/// Requests the prefixes that use the most space and receive the most writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetUsage {
    /// Whether to measure every value, which takes about a second per million values. Otherwise a
    /// large store is sampled.
    pub is_exact: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The top prefixes by size, and by writes. Each ends with a slash; the empty prefix represents
    /// the keys without a slash.
    pub by_bytes: Vec<PrefixStats>,
    pub by_writes: Vec<PrefixStats>,
    /// Totals over all keys that the caller may read.
    pub total: PrefixStats,
    /// Whether the sizes are extrapolated from a sample.
    pub is_estimate: bool,
    /// How many of the latest revisions the write counts cover.
    pub revisions: i64,
    /// Minimum delay before the console refreshes automatically, to limit the cost.
    pub refresh_after_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixStats {
    pub prefix: Data,
    pub keys: u64,
    /// Total size of keys and values, including uncompacted history.
    pub bytes: u64,
    pub writes: u64,
}

/// Lists the keys that begin with `prefix`. Keys with a further slash are grouped into directories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListKeys {
    pub prefix: Data,
    /// [`KeyList::next`] of the previous page.
    pub from: Option<Data>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyList {
    pub revision: i64,
    /// The number of all keys with the prefix.
    pub count: u64,
    /// At most 100 items, in key order.
    pub items: Vec<KeyListItem>,
    /// The start key of the next page, if there is one.
    pub next: Option<Data>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyListItem {
    /// A group of keys with a common `prefix`, which ends with a slash.
    Folder { prefix: Data, count: u64 },
    /// A single key, with its value truncated or replaced by a description.
    Key(KeyValue),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    pub key: Data,
    pub value: Data,
    /// The length of the whole value.
    pub size: u64,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub lease: i64,
}

/// Reads a key with its whole value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetKey {
    pub key: Data,
    /// The revision to read at; 0 means the current one.
    pub revision: i64,
}

/// Lists the revisions that have changed a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetHistory {
    pub key: Data,
    /// If set, lists only revisions before this one.
    pub before: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory {
    /// At most 50 versions, newest first.
    pub versions: Vec<Version>,
    pub has_more: bool,
    /// 0 if the store was never compacted.
    pub compact_revision: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The revision of the change. It can be below the compact revision, because compaction keeps
    /// each key's latest value. [`GetKey`] reads such a value at [`KeyHistory::compact_revision`].
    pub revision: i64,
    pub is_deletion: bool,
    /// The time of the change in seconds since 1970, if known.
    pub time: Option<i64>,
}

/// Requests the latest changes to the keys that begin with `prefix`. Does not block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetChanges {
    pub prefix: Data,
    /// [`Changes::revision`] of the previous response. If `None`, no changes are returned.
    pub after: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    pub revision: i64,
    /// At most 100 events, oldest first.
    pub events: Vec<Event>,
    /// Whether earlier changes are missing, because there were too many or they were compacted.
    pub has_gap: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub is_deletion: bool,
    /// The changed key, with its value truncated or replaced by a description.
    pub kv: KeyValue,
}

/// Lists leases. As in etcd, it needs a leader and permission to read the keys of all leases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListLeases {
    /// The last ID of the previous page.
    pub after: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseList {
    pub count: u64,
    /// At most 25 leases, sorted by ID.
    pub leases: Vec<Lease>,
    pub has_more: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub id: i64,
    /// The remaining TTL, in seconds.
    pub ttl: i64,
    pub granted_ttl: i64,
    /// The first few of the `key_count` attached keys.
    pub keys: Vec<Data>,
    pub key_count: u64,
    /// Whether the caller may write all attached keys, which renewing and revoking require.
    pub can_manage: bool,
}

/// Creates, changes or deletes a key with compare-and-swap: nothing is written if the key has
/// changed since the caller read it. A changed key keeps its lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    pub key: Data,
    /// `null` deletes the key. The field is required, so that omitting it deletes nothing.
    #[serde(deserialize_with = "Option::deserialize")]
    pub value: Option<Data>,
    /// The key's `mod_revision` when the caller read it; 0 if it did not exist.
    pub mod_revision: i64,
    /// The lease of a key that is created; 0 for none.
    #[serde(default)]
    pub lease: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EditResult {
    Done {
        revision: i64,
    },
    /// Nothing was written. Contains the key as it is now, unless it was deleted.
    Conflict(Option<KeyValue>),
}
