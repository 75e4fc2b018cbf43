//! Locks and elections, with their holders and waiters.
//!
//! `coracle ctl` of other releases reads these messages, so later releases may only add fields.

use serde::{Deserialize, Serialize};

use super::{CallerId, Data};

/// The RPC on the client port that is equivalent to [`ListLocks`]. Its request and its response are
/// a `google.protobuf.BytesValue` with the JSON.
pub const LOCKS_RPC: &str = "/coraclepb.Console/Locks";

/// The name of the lock for which `key` contends, if the key has the form `NAME/LEASE` and is
/// attached to that `lease`. Some clients write the lease in decimal.
pub fn lock_name_of(key: &[u8], lease: i64) -> Option<&[u8]> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let end = str::from_utf8(&key[slash + 1..]).ok()?;
    let is_lease = |radix| i64::from_str_radix(end, radix) == Ok(lease);
    (lease != 0 && (is_lease(16) || is_lease(10))).then_some(&key[..slash])
}

/// Lists the locks and elections whose keys the caller may read. It needs no leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListLocks {
    /// Filter: only locks whose names start with this prefix.
    pub prefix: Data,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Locks {
    /// At most 100 locks, sorted by name.
    pub locks: Vec<Lock>,
    pub has_more: bool,
    /// Minimum delay before the console refreshes automatically, to limit the cost.
    pub refresh_after_ms: u64,
}

/// A lock, or an election if its holder has a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lock {
    pub name: Data,
    pub holder: Contender,
    /// The first ten of the `waiter_count` waiters, in the order in which they will acquire the
    /// lock.
    pub waiters: Vec<Contender>,
    pub waiter_count: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contender {
    pub key: Data,
    /// The value that an election candidate proclaims, truncated.
    pub value: Data,
    /// The lease ID in hexadecimal; `None` for a key without a lease.
    pub lease: Option<String>,
    /// The caller that last granted or renewed the lease, if any member knows it. A user without
    /// the root role sees only itself.
    pub who: Option<CallerId>,
    /// How long the contender has held or waited for the lock; `None` if its revision has no
    /// timestamp.
    pub seconds: Option<u64>,
    /// Whether `seconds` is only a lower bound, because the contender's key predates the last
    /// compaction and `seconds` is counted from that compaction.
    pub is_longer: bool,
}
