//! Local records: data about the member itself, which is not replicated.
//!
//! Everything else in a backend is the same on every member, and is part of raft snapshots. A
//! member that installs a snapshot keeps these records; otherwise it would take the sender's
//! identity.

use bytes::Bytes;

use super::{Bucket, Contents, Entries};
use crate::error::Fatal;

/// The key of the record with the member ID and the cluster ID.
pub const IDENTITY_KEY: &[u8] = b"identity";
/// The key of the record that says whether this member has promised not to vote during a leader
/// lease.
pub const LEASE_PROMISE_KEY: &[u8] = b"lease promise";
/// The key of the record with the peers whose word that this member was removed does not count.
pub const OUTSIDERS_KEY: &[u8] = b"outsiders";

/// The keys of the local records, all in [`Bucket::Meta`].
const LOCAL_KEYS: [&[u8]; 3] = [IDENTITY_KEY, LEASE_PROMISE_KEY, OUTSIDERS_KEY];

/// Whether the record at `key` is a local record.
pub(super) fn is_local(bucket: Bucket, key: &[u8]) -> bool {
    bucket == Bucket::Meta && LOCAL_KEYS.contains(&key)
}

/// Reads the member's local records from `contents`.
pub(crate) fn read_all(contents: &dyn Contents) -> Result<Entries, Fatal> {
    let mut records = Vec::new();
    for key in LOCAL_KEYS {
        if let Some(value) = contents.get(Bucket::Meta, key)? {
            records.push((Bytes::from_static(key), value));
        }
    }
    Ok(records)
}
