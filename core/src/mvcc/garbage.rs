//! Collects the changes that a compaction removes, in the order of the backend's B-tree.
//!
//! The index is ordered by key and the backend by revision. Deleting in the order of keys would
//! rewrite a page of the backend for almost every change. Ascending order also removes a tombstone
//! only after the key's earlier puts, which would otherwise reappear after a crash.

use std::ops::Bound;

use super::index::Index;
use super::revision::Revision;
use super::sorted_runs::SortedRuns;
use crate::limits::RANGE_SLICE_KEYS;

/// The maximum number of changes that one search step collects into a sorted run.
const MAX_RUN_LEN: usize = 16 * 1024;
/// The approximate maximum number of changes in the garbage list (64 MiB). Any further garbage is
/// found by another search of the index.
pub(super) const GARBAGE_CAPACITY: usize = 4 << 20;

/// The changes that a compaction still has to remove, collected in batches from the lowest revision
/// up.
pub(super) struct Garbage {
    /// The compact revision.
    revision: i64,
    /// Keys that have not changed since this revision have no garbage.
    changed_since: i64,
    capacity: usize,
    /// Changes up to this one were listed by an earlier search.
    floor: Option<Revision>,
    /// Changes above this one did not fit into the list.
    ceiling: Option<Revision>,
    /// Where the search continues; `None` once the list is complete.
    cursor: Option<Cursor>,
    pending: SortedRuns,
}

#[derive(Default)]
struct Cursor {
    key: Box<[u8]>,
    /// How many of this key's oldest changes were visited.
    visited: usize,
}

impl Garbage {
    pub(super) fn new(revision: i64, changed_since: i64, capacity: usize) -> Garbage {
        let (cursor, pending) = (Some(Cursor::default()), SortedRuns::default());
        Garbage { revision, changed_since, capacity, floor: None, ceiling: None, cursor, pending }
    }

    /// Runs one search step, unless the list is complete. Returns whether it is complete. No
    /// changes may be removed from the index between two calls.
    pub(super) fn search(&mut self, index: &Index) -> bool {
        let Some(cursor) = self.cursor.take() else { return true };
        let bounds = (Bound::Included(&*cursor.key), Bound::Unbounded);
        let mut run = Vec::new();
        for (visits, (key, changes)) in index.changed_since(bounds, self.changed_since).enumerate()
        {
            let visited = if *key == *cursor.key { cursor.visited } else { 0 };
            let up_to = |limit: Option<Revision>| limit.map(|limit| changes.count_up_to(limit));
            let start = visited.max(up_to(self.floor).unwrap_or(0));
            let end =
                changes.garbage_count(self.revision).min(up_to(self.ceiling).unwrap_or(usize::MAX));
            let taken = end.min(start + MAX_RUN_LEN.min(self.capacity) - run.len()).max(start);
            run.extend((start..taken).map(|position| changes.nth(position)));
            if taken < end || visits >= RANGE_SLICE_KEYS {
                self.cursor = Some(Cursor { key: key.into(), visited: taken });
                break;
            }
        }
        self.pending.add(run);
        if self.pending.len() > self.capacity {
            self.ceiling = self.pending.drop_upper_half();
        }
        self.cursor.is_none()
    }

    /// Takes up to `count` changes from the complete list. If that empties it and more garbage
    /// exists, the next search begins.
    pub(super) fn take(&mut self, count: usize) -> Vec<Revision> {
        assert!(self.cursor.is_none(), "an incomplete list may lack lower changes");
        let taken = std::iter::from_fn(|| self.pending.pop()).take(count).collect();
        if self.pending.len() == 0 && self.ceiling.is_some() {
            (self.floor, self.cursor) = (self.ceiling.take(), Some(Cursor::default()));
        }
        taken
    }

    /// Whether all garbage has been taken.
    pub(super) fn is_exhausted(&self) -> bool {
        self.cursor.is_none() && self.pending.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_range::KeyRange;
    use crate::platform::SplitMix64;

    #[test]
    fn garbage_is_listed_once_and_in_order_at_any_capacity() {
        let (mut index, mut random) = (Index::default(), SplitMix64(1));
        for main in 2..30_000 {
            // Key 0 gets most of the changes, so that its garbage spans several sorted runs.
            let key = if random.chance(70) { 0 } else { random.next_below(3_000) }.to_be_bytes();
            match random.chance(10) {
                true => {
                    index.delete(&KeyRange::Key(&key), None, 1, |_| Revision::tombstone(main, 0));
                }
                false => _ = index.put(&key, Revision::put(main, 0), 0),
            }
        }
        let mut expected = Vec::new();
        for (_, changes) in index.all() {
            expected
                .extend((0..changes.garbage_count(29_000)).map(|position| changes.nth(position)));
        }
        expected.sort();
        for capacity in [700, 5_000, GARBAGE_CAPACITY] {
            let (mut garbage, mut listed) = (Garbage::new(29_000, 0, capacity), Vec::new());
            while !garbage.is_exhausted() {
                if garbage.search(&index) {
                    listed.extend(garbage.take(333));
                }
                assert!(garbage.pending.len() <= capacity.saturating_mul(3));
            }
            assert!(listed == expected, "capacity {capacity}");
        }
    }
}
