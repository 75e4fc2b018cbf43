//! The read cache: revisions that requests have read from the database.
//!
//! redb's cache keeps every page that is written, and never shrinks, so it is kept small. This
//! cache grows only with reads, and is emptied when they stop.

use std::collections::HashMap;

use super::StoredValue;
use crate::error::Fatal;
use crate::sync::Mutex;

/// The length of a put's key in [`Bucket::Key`](super::Bucket::Key). Only puts are cached.
const KEY_BYTES: usize = 17;
/// The memory overhead of an entry: a slot in a half-full hash table, plus allocations.
const ENTRY_OVERHEAD: usize = 160;
/// The number of shards. Sharding reduces lock contention, and a growing hash table copies only its
/// shard.
const SHARDS: usize = 32;
/// A full shard is cleared once it has rejected this many insertions per entry that it holds.
const REJECTIONS_PER_ENTRY: usize = 4;

/// The sequence number of a commit among those that this process has made to a file.
#[derive(Clone, Copy, Default)]
pub(super) struct CommitSeq {
    number: u64,
    /// The last commit up to this one that has removed or replaced a revision.
    last_removal: u64,
}

impl CommitSeq {
    pub(super) fn next(self, removes: bool) -> CommitSeq {
        let number = self.number + 1;
        CommitSeq { number, last_removal: if removes { number } else { self.last_removal } }
    }

    /// Whether this commit is guaranteed to contain every revision of commit `number`.
    fn contains(self, number: u64) -> bool {
        (self.last_removal..=self.number).contains(&number)
    }
}

/// The read cache of one database file, shared by the readers of all its commits.
pub(super) struct ReadCache {
    shards: [Mutex<Shard>; SHARDS],
    shard_bytes: usize,
}

#[derive(Default)]
struct Shard {
    entries: HashMap<[u8; KEY_BYTES], Entry>,
    bytes: usize,
    /// Whether the shard was read since the last [`ReadCache::evict_unused`].
    is_used: bool,
    /// The number of insertions rejected for lack of space since the shard was last cleared.
    rejected: usize,
}

struct Entry {
    stored: StoredValue,
    /// The number of a commit that contains this entry.
    commit_number: u64,
}

impl ReadCache {
    pub(super) fn new(bytes: usize) -> ReadCache {
        ReadCache { shards: Default::default(), shard_bytes: bytes / SHARDS }
    }

    /// Returns the value of `key` at `commit`: from the cache on a hit, and otherwise from `read`.
    pub(super) fn get_or_read(
        &self,
        commit: CommitSeq,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<StoredValue>, Fatal>,
    ) -> Result<Option<StoredValue>, Fatal> {
        let (Ok(key), 1..) = (<[u8; KEY_BYTES]>::try_from(key), self.shard_bytes) else {
            return read();
        };
        // Pick the shard by the lowest bytes of the revision and of the sub-revision.
        let shard = &self.shards[usize::from(key[7] ^ key[KEY_BYTES - 1]) % SHARDS];
        if let Some(stored) = shard.lock().get(commit, &key) {
            return Ok(Some(stored));
        }
        let Some(stored) = read()? else { return Ok(None) };
        shard.lock().insert(key, &stored, commit, self.shard_bytes);
        Ok(Some(stored))
    }

    /// Clears the shards that were not read since the last call, and full shards with many misses.
    /// A full shard never evicts single entries, because listing a store that is larger than the
    /// cache would then evict each entry before the next list reads it.
    pub(super) fn evict_unused(&self) {
        for shard in &self.shards {
            let mut shard = shard.lock();
            let is_used = std::mem::take(&mut shard.is_used);
            if !is_used || shard.rejected > REJECTIONS_PER_ENTRY * shard.entries.len() {
                let released = std::mem::take(&mut *shard);
                // Unlock first, so that readers do not wait while the entries are freed.
                drop(shard);
                drop(released);
            }
        }
    }
}

impl Shard {
    fn get(&mut self, commit: CommitSeq, key: &[u8; KEY_BYTES]) -> Option<StoredValue> {
        self.is_used = true;
        let entry = self.entries.get(key).filter(|entry| commit.contains(entry.commit_number))?;
        Some(entry.stored.clone())
    }

    fn insert(
        &mut self,
        key: [u8; KEY_BYTES],
        stored: &StoredValue,
        commit: CommitSeq,
        limit: usize,
    ) {
        let replaced = self.entries.get(&key).map_or(0, |old| entry_bytes(&old.stored));
        if self.bytes - replaced + entry_bytes(stored) > limit {
            self.rejected = self.rejected.saturating_add(1);
            return;
        }
        self.bytes += entry_bytes(stored);
        let entry = Entry { stored: stored.clone(), commit_number: commit.number };
        self.bytes -= self.entries.insert(key, entry).map_or(0, |old| entry_bytes(&old.stored));
    }
}

fn entry_bytes(stored: &StoredValue) -> usize {
    match stored {
        StoredValue::Value(value) => ENTRY_OVERHEAD + value.len(),
        StoredValue::Located(_) => ENTRY_OVERHEAD,
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::backend::{Backend, BackendOptions, Bucket};
    use crate::platform::MemoryDisk;

    /// The key of the first put of `revision`.
    fn key(revision: i64) -> Bytes {
        [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat().into()
    }

    /// Reads `revisions`, and returns the number of cache misses.
    fn count_misses(cache: &ReadCache, revisions: Range<i64>) -> usize {
        let mut misses = 0;
        for revision in revisions {
            let read = || {
                misses += 1;
                Ok(Some(Bytes::new().into()))
            };
            cache.get_or_read(CommitSeq::default(), &key(revision), read).unwrap();
        }
        misses
    }

    #[test]
    fn cache_is_bounded_and_evicts_idle_or_thrashing_shards() {
        let cache = ReadCache::new(320 * ENTRY_OVERHEAD);
        assert_eq!(count_misses(&cache, 0..400), 400);
        cache.evict_unused();
        assert_eq!(count_misses(&cache, 0..400), 80);
        cache.evict_unused();
        cache.evict_unused();
        assert_eq!(count_misses(&cache, 0..320), 320);
        for _ in 0..=REJECTIONS_PER_ENTRY {
            assert_eq!(count_misses(&cache, 320..640), 320);
        }
        cache.evict_unused();
        assert_eq!([count_misses(&cache, 320..640), count_misses(&cache, 320..640)], [320, 0]);
    }

    #[test]
    fn shared_cache_preserves_snapshot_isolation_of_views() {
        let options = BackendOptions { write_cache_bytes: 0, ..BackendOptions::DEFAULT };
        let backend = Backend::open(Arc::new(MemoryDisk::default()), options).unwrap();
        let mut views = Vec::new();
        for value in [None, Some("a"), Some("b"), None, Some("c")].map(|it| it.map(Bytes::from)) {
            match value.clone() {
                Some(value) => backend.put(Bucket::Key, key(2), value),
                None => backend.delete(Bucket::Key, key(2)),
            }
            views.push((backend.view().unwrap(), value));
        }
        for (view, value) in views.iter().chain(views.iter().rev()) {
            assert_eq!(view.get(Bucket::Key, &key(2)).unwrap(), *value);
        }
    }
}
