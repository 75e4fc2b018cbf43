//! Records about the member itself, which are not replicated.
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

/// The keys of these records, all in [`Bucket::Meta`].
const OWN: [&[u8]; 2] = [IDENTITY, LEASE_PROMISE];

/// Whether the record at `key` is one about the member itself.
pub(super) fn is_own(bucket: Bucket, key: &[u8]) -> bool {
    bucket == Bucket::Meta && OWN.contains(&key)
}

/// The member's own records in `contents`.
pub(crate) fn records(contents: &dyn Contents) -> Result<Entries, Fatal> {
    let mut records = Vec::new();
    for key in OWN {
        if let Some(value) = contents.get(Bucket::Meta, key)? {
            records.push((Bytes::from_static(key), value));
        }
    }
    Ok(records)
}
