//! Local records: data about the member itself, which is not replicated.
//!
//! Everything else in a backend is the same on every member, and is part of raft snapshots. A
//! member that installs a snapshot keeps these records; otherwise it would take the sender's
//! identity.

use bytes::Bytes;

use super::{Bucket, Contents, Entries};
use crate::error::Fatal;

/// The IDs of the member and its cluster.
pub const IDENTITY: &[u8] = b"identity";
/// Whether this member has promised leaders not to vote during their lease.
pub const LEASE_PROMISE: &[u8] = b"lease promise";

/// The keys of the local records, all in [`Bucket::Meta`].
const LOCAL_KEYS: [&[u8]; 2] = [IDENTITY, LEASE_PROMISE];

/// Whether the record at `key` is a local record.
pub(super) fn is_local(bucket: Bucket, key: &[u8]) -> bool {
    bucket == Bucket::Meta && LOCAL_KEYS.contains(&key)
}

/// Reads the member's local records from `contents`.
pub(crate) fn records(contents: &dyn Contents) -> Result<Entries, Fatal> {
    let mut records = Vec::new();
    for key in LOCAL_KEYS {
        if let Some(value) = contents.get(Bucket::Meta, key)? {
            records.push((Bytes::from_static(key), value));
        }
    }
    Ok(records)
}
