//! Locks and elections, with their holders and waiters.
//!
//! `coracle ctl` of other releases reads these messages, so later releases may only add fields.

use serde::{Deserialize, Serialize};

use super::{Data, Who};

/// The RPC on the client port that answers like [`ListLocks`]. Its request and its response are a
/// `google.protobuf.BytesValue` with the JSON.
pub const LOCKS_RPC: &str = "/coraclepb.Console/Locks";

/// Lists the locks and elections whose keys the caller may read. It needs no leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListLocks {
    /// What their names begin with.
    pub prefix: Data,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Locks {
    /// At most 100, in the order of their names.
    pub locks: Vec<Lock>,
    pub has_more: bool,
    /// The page must wait this long before it asks again by itself, to limit the cost.
    pub refresh_after_ms: u64,
}

/// A lock, or an election if its holder has a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lock {
    pub name: Data,
    pub holder: Contender,
    /// The first ten of `waiter_count`, in the order in which they will get the lock.
    pub waiters: Vec<Contender>,
    pub waiter_count: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contender {
    pub key: Data,
    /// The beginning of what a candidate proclaims.
    pub value: Data,
    /// In hexadecimal; `None` for a key without a lease.
    pub lease: Option<String>,
    /// The caller that has last granted or renewed the lease, if a member knows it. A user without
    /// the role root gets only itself.
    pub who: Option<Who>,
    /// For how long it has held the lock, or has waited; `None` if the revision has no time.
    pub seconds: Option<u64>,
    /// Whether it began before the last compaction, from which `seconds` then counts.
    pub is_longer: bool,
}
