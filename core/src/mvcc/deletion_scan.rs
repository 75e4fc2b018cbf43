//! Determines whether the keys that a revision deleted are still deleted.
//!
//! A key that has changed since can never again have that deletion as its latest change. So a scan
//! resumes where it stopped, and visits each key once, however often it is stepped.

use std::ops::Bound;

use bytes::Bytes;

use super::store::Store;
use crate::key_range::Interval;

/// The number of keys that one step visits while it holds the index lock.
const STEP_KEYS: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionStatus {
    /// A key is still deleted, or the deletion is outside the retained history.
    Outstanding,
    /// The scan needs another step.
    Scanning,
    /// Every deleted key has been written again. This is final.
    Restored,
}

pub struct DeletionScan {
    revision: i64,
    /// The keys that may still be deleted.
    remaining: Interval,
}

impl DeletionScan {
    /// `keys` must contain all keys that `revision` deleted.
    pub fn new(revision: i64, keys: Interval) -> DeletionScan {
        DeletionScan { revision, remaining: keys }
    }

    pub(crate) fn step(&mut self, store: &Store) -> DeletionStatus {
        let is_applied = self.revision <= store.current_revision();
        let index = store.index();
        // Compaction removes tombstones, so check for it while the index is locked.
        if !is_applied || self.revision <= store.compact_revision().max(0) {
            return DeletionStatus::Outstanding;
        }
        let (from, end) = self.remaining.clone();
        let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        for (visited, (key, changes)) in index.within((Bound::Included(&from), to)).enumerate() {
            let latest = changes.newest();
            let is_deleted = latest.is_tombstone() && latest.main == self.revision;
            if is_deleted || visited == STEP_KEYS {
                self.remaining.0 = Bytes::copy_from_slice(key);
                return match is_deleted {
                    true => DeletionStatus::Outstanding,
                    false => DeletionStatus::Scanning,
                };
            }
        }
        DeletionStatus::Restored
    }
}
