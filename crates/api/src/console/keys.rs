//! Keys, their history, and leases.
//!
//! Reads of keys are serializable, so they work without a leader. Lists contain only the keys that
//! the caller may read.

use serde::{Deserialize, Serialize};

use super::Data;

/// Asks which prefixes take the most space and get the most writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetUsage {
    /// Measures every value, which takes about a second for each million. Otherwise a large store
    /// is sampled.
    pub is_exact: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Each list has the first few prefixes. They end with a slash; the empty one stands for the
    /// keys without one.
    pub by_bytes: Vec<Prefix>,
    pub by_writes: Vec<Prefix>,
    /// All keys that the caller may read.
    pub total: Prefix,
    /// Whether the bytes are from a sample.
    pub is_estimate: bool,
    /// The number of the latest revisions in which writes were counted.
    pub revisions: i64,
    /// The page must wait this long before it asks again by itself, to limit the cost.
    pub refresh_after_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefix {
    pub prefix: Data,
    pub keys: u64,
    /// Of keys and values, with the history that is not compacted.
    pub bytes: u64,
    pub writes: u64,
}

/// Lists the keys that begin with `prefix`. Keys with a further slash are combined into folders.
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
    /// At most 100, in order.
    pub items: Vec<Item>,
    /// The beginning of the next page, if there is one.
    pub next: Option<Data>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// `prefix` ends with a slash.
    Folder { prefix: Data, count: u64 },
    /// With only the beginning of its value, or a description of it.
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
    /// 0 is the current one.
    pub revision: i64,
}

/// Lists the revisions that have changed a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetHistory {
    pub key: Data,
    /// Only earlier revisions than this one.
    pub before: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// At most 50, the newest first.
    pub versions: Vec<Version>,
    pub has_more: bool,
    /// 0 if the store was never compacted.
    pub compact_revision: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The revision of the change. It is before the compaction if the change was the last one then.
    /// [`GetKey`] reads such a value at [`History::compact_revision`].
    pub revision: i64,
    pub is_deletion: bool,
    /// In seconds since 1970, if it is known.
    pub time: Option<i64>,
}

/// Asks for the latest changes of the keys that begin with `prefix`. It does not wait for any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetChanges {
    pub prefix: Data,
    /// [`Changes::revision`] of the previous response. Without it, there are no changes yet.
    pub after: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    pub revision: i64,
    /// At most 100, the oldest first.
    pub events: Vec<Event>,
    /// Whether earlier changes are missing, because there were too many or they were compacted.
    pub has_gap: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub is_deletion: bool,
    /// With only the beginning of its value, or a description of it.
    pub kv: KeyValue,
}

/// Lists leases. As in etcd, it needs a leader and the right to read the keys of all leases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListLeases {
    /// The last ID of the previous page.
    pub after: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseList {
    pub count: u64,
    /// At most 25, in the order of their IDs.
    pub leases: Vec<Lease>,
    pub has_more: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub id: i64,
    /// In seconds.
    pub ttl: i64,
    pub granted_ttl: i64,
    /// The first few of `key_count`.
    pub keys: Vec<Data>,
    pub key_count: u64,
}

/// Creates, changes or deletes a key, unless it has changed since the caller has read it. A changed
/// key keeps its lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    pub key: Data,
    /// `null` deletes the key. The field is required, so that omitting it deletes nothing.
    #[serde(deserialize_with = "Option::deserialize")]
    pub value: Option<Data>,
    /// The key's `mod_revision` when the caller read it; 0 if it did not exist.
    pub mod_revision: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edited {
    Done {
        revision: i64,
    },
    /// Nothing was written. Contains the key as it is now, unless it was deleted.
    Conflict(Option<KeyValue>),
}
