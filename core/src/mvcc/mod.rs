//! The key space: every version of every key, stored by revision (etcd's multi-version store).
//!
//! One counter, the *revision*, numbers the states of the whole store. A new store is at revision
//! 1, and each request that changes something increases the revision by one, however many keys it
//! changes. Nothing is overwritten: a change is stored under its revision, and an index in memory
//! has the revisions of each key. So a reader at a fixed revision sees an unchanging state without
//! holding a lock, and a watcher can get all changes since a revision.
//!
//! ```text
//!                 index (memory)                        backend, bucket "key" (disk)
//!   key   older     newest      (generation)            main '_' sub ['t']   value
//!   ───   ─────     ──────      ─────────────           ──────────────────   ───────────────
//!   a     2.0       4.0         created 2, v2           2.0                  a=1
//!   b     3.0       4.1 †       tombstone               3.0                  b=1
//!                                                       4.0                  a=2    ┐ one txn,
//!                                                       4.1 t                b      ┘ revision 4
//! ```
//!
//! - A [`Revision`] is (main, sub, put or tombstone): `main` is the store's revision, `sub` numbers
//!   the changes within it. A key's *generation* begins with a put (its `create_revision`), counts
//!   versions from 1, and ends with a tombstone.
//! - Reading at revision r returns for each key the newest change with main ≤ r, unless that is a
//!   tombstone. A write transaction writes at current + 1, and only its commit increases `current`,
//!   so readers never see part of it.
//! - Counts, compares and leases need only the index. Values are read from the backend in slices,
//!   without locking the index, so writers never wait for a long range.
//! - Compaction at r removes, for each key, all changes before the newest one ≤ r, and that one as
//!   well if it is a tombstone older than r. Requests for older revisions fail immediately; the
//!   changes are removed in slices ([`Store::compact_step`]), because index and disk are large. A
//!   read whose revision is compacted while it runs fails.
//! - The revision never decreases. At start it is the newest stored revision or the compact
//!   revision, whichever is higher: compaction may have removed the newest tombstones (etcd issue
//!   17780).
//!
//! The storage format is byte for byte the same as etcd's: the key as in the diagram above, the
//! value a protobuf `KeyValue`. [`Store::hash_kv`] therefore returns the same hash as etcd.
//!
//! Raft, lease expiry and watchers are layered on top of this module, which does not depend on
//! them. See also etcd's "data model".

mod change_summary;
mod checkpoint;
mod compaction;
mod crc;
mod deletion_scan;
pub(crate) mod encoded;
mod garbage;
mod hash;
mod history;
mod index;
mod key_index;
mod key_map;
mod load;
mod load_buffer;
mod operations;
mod range;
mod range_reader;
mod range_stream;
mod revision;
mod sorted_runs;
mod staging;
mod store;
#[cfg(test)]
mod tests;
mod txn;
mod usage;
#[cfg(test)]
mod usage_tests;

pub(crate) use change_summary::ChangeScan;
pub use change_summary::{ChangeQuery, ChangeSummary};
pub use compaction::CompactionStep;
pub(crate) use compaction::{FINISHED_COMPACTION_KEY, SCHEDULED_COMPACTION_KEY};
pub use deletion_scan::{DeletionScan, DeletionStatus};
pub use hash::{HashKv, HashKvSteps, HashSteps};
pub use history::{ChangeSearch, LatestEvents, NumberedEvent, RevisionEvents};
pub use operations::Operations;
pub use range::{RangeSize, View, VisitCursor};
pub(crate) use range_reader::KEY_VALUE_OVERHEAD;
pub use range_reader::RangeReader;
pub use range_stream::RangeCursor;
pub use revision::Revision;
pub(crate) use staging::{LeaseMove, staged_after};
pub use store::{LoadedKeySpace, Store};
pub use txn::{CommittedTxn, TxnChanges, WriteTxn};
pub use usage::{PrefixUsage, Usage, UsageScan};
