//! Keeps the newest entries in memory, because replication and applying read them right after they
//! are appended.

use std::collections::VecDeque;

use super::record::entry_bytes;
use crate::raft::types::Entry;

/// A cache of consecutive entries at the end of the log.
#[derive(Default)]
pub(super) struct EntryCache {
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl EntryCache {
    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        let at = index.checked_sub(self.first()?)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    /// The index of the oldest entry in the cache.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    pub(super) fn push(&mut self, entry: Entry) {
        if let Some(last) = self.entries.back() {
            assert_eq!(entry.log_id.index, last.log_id.index + 1, "cached entries are consecutive");
        }
        self.bytes += entry_bytes(&entry);
        self.entries.push_back(entry);
    }

    /// Removes all entries before `index`.
    pub(super) fn drop_before(&mut self, index: u64) {
        while self.first().is_some_and(|first| first < index) {
            self.pop_front();
        }
    }

    /// Removes all entries from `index` on.
    pub(super) fn drop_from(&mut self, index: u64) {
        while self.entries.back().is_some_and(|last| last.log_id.index >= index) {
            let last = self.entries.pop_back();
            self.bytes -= last.as_ref().map_or(0, entry_bytes);
        }
    }

    /// Evicts the oldest entries while the cache exceeds `limit` bytes, but only `durable` ones.
    pub(super) fn shrink(&mut self, limit: usize, durable: impl Fn(u64) -> bool) {
        while self.bytes > limit && self.first().is_some_and(&durable) {
            self.pop_front();
        }
    }

    /// Releases most of the capacity that removed entries have left unused.
    pub(super) fn shrink_capacity(&mut self) {
        self.entries.shrink_to(4 * self.entries.len());
    }

    fn pop_front(&mut self) {
        let first = self.entries.pop_front();
        self.bytes -= first.as_ref().map_or(0, entry_bytes);
    }
}
