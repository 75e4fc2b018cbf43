//! The write cache: keeps the latest values of the key bucket in memory after their flush.
//!
//! Revisions only grow, so new entries are appended and old ones are evicted from the front: a
//! queue in key order with binary search is enough.

use std::collections::VecDeque;

use bytes::Bytes;

/// The memory overhead of an entry: two `Bytes` handles, the key prefix, and allocations.
const ENTRY_OVERHEAD: usize = 144;

/// A cache of stored entries in key order. Entries may be missing, but none is stale.
pub(super) struct WriteCache {
    entries: VecDeque<Entry>,
    bytes: usize,
    capacity: usize,
}

struct Entry {
    /// The first bytes of `key`. Most comparisons need only these, which avoids another memory
    /// access.
    prefix: u128,
    key: Bytes,
    /// The value; `None` if the entry was deleted.
    value: Option<Bytes>,
}

impl WriteCache {
    /// A cache of at most about `capacity` bytes.
    pub(super) fn new(capacity: usize) -> WriteCache {
        WriteCache { entries: VecDeque::new(), bytes: 0, capacity }
    }

    /// Caches a write that is in the database or is about to be.
    pub(super) fn set(&mut self, key: &Bytes, value: &Option<Bytes>) {
        let length = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        if self.entries.back().is_none_or(|last| last.key < *key) {
            // A deletion after the last cached key has no entry to invalidate.
            if value.is_some() {
                self.bytes += key.len() + length(value) + ENTRY_OVERHEAD;
                let (key, value) = (key.clone(), value.clone());
                self.entries.push_back(Entry { prefix: prefix(&key), key, value });
            }
        } else if let Ok(at) = self.position(key) {
            let old = std::mem::replace(&mut self.entries[at].value, value.clone());
            self.bytes = self.bytes + length(value) - length(&old);
        }
        while self.bytes > self.capacity {
            self.evict_oldest();
        }
        assert_eq!(self.entries.is_empty(), self.bytes == 0, "the cache's size is miscounted");
    }

    /// Evicts up to `limit` of the entries below `key`; returns whether any of them is left.
    pub(super) fn evict_below(&mut self, key: &[u8], limit: usize) -> bool {
        let count = self.position(key).unwrap_or_else(|at| at);
        (0..count.min(limit)).for_each(|_| self.evict_oldest());
        if count <= limit {
            self.entries.shrink_to(4 * self.entries.len());
        }
        count > limit
    }

    fn evict_oldest(&mut self) {
        let Entry { key, value, .. } = self.entries.pop_front().expect("the cache has an entry");
        self.bytes -= key.len() + value.map_or(0, |value| value.len()) + ENTRY_OVERHEAD;
    }

    /// The value of `key`, if the cache has it; `Some(None)` if it was deleted.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        // Most misses are for keys older than the first entry.
        if self.entries.front().is_none_or(|first| first.key.as_ref() > key) {
            return None;
        }
        self.position(key).ok().map(|at| self.entries[at].value.clone())
    }

    fn position(&self, key: &[u8]) -> Result<usize, usize> {
        let prefix = prefix(key);
        self.entries.binary_search_by(|other| {
            other.prefix.cmp(&prefix).then_with(|| other.key.as_ref().cmp(key))
        })
    }
}

/// The first 16 bytes of `key` as an integer that sorts in the same order as the key.
fn prefix(key: &[u8]) -> u128 {
    let mut bytes = [0; 16];
    let length = key.len().min(bytes.len());
    bytes[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(n: u8, value: &'static str) -> (Bytes, Option<Bytes>) {
        (Bytes::from(vec![n]), Some(Bytes::from(value)))
    }

    #[test]
    fn cache_holds_the_latest_writes_and_no_stale_ones() {
        let mut write_cache = WriteCache::new(4 * (ENTRY_OVERHEAD + 2));
        let mut set = |(key, value): (Bytes, Option<Bytes>)| write_cache.set(&key, &value);
        (1..=6).for_each(|n| set(entry(n, "a")));
        set(entry(4, "b"));
        set((Bytes::from(vec![5]), None));
        set((Bytes::from(vec![9]), None));
        // A new key that is out of order is not cached.
        set(entry(2, "x"));
        let get = |n: u8| write_cache.get(&[n]);
        assert_eq!((1..=3).map(get).collect::<Vec<_>>(), [None, None, Some(entry(3, "a").1)]);
        assert_eq!((get(4), get(5)), (Some(entry(4, "b").1), Some(None)));
        assert_eq!((get(6), get(7)), (Some(entry(6, "a").1), None));
    }
}
