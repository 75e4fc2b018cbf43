//! Keeps the revisions in memory that requests have read from the database.
//!
//! redb's cache keeps every page that is written, and never shrinks, so it is small. This cache
//! grows only with reads, and is emptied when they end.

use std::collections::HashMap;

use super::Stored;
use crate::error::Fatal;
use crate::sync::Mutex;

/// The length of a put's key in [`Bucket::Key`](super::Bucket::Key). Only puts are kept.
const KEY_BYTES: usize = 17;
/// The memory for an entry besides its value: a place in a table that is half full, and
/// allocations.
const ENTRY_OVERHEAD: usize = 160;
/// Threads rarely need the same part, and a table that grows copies only its part.
const PARTS: usize = 32;
/// A full part begins again when it has refused so many revisions for each one that it has.
const REFUSALS_PER_ENTRY: usize = 4;

/// The position of a commit among those that this process has made to a file.
#[derive(Clone, Copy, Default)]
pub(super) struct Commit {
    number: u64,
    /// The last commit up to this one that has removed or replaced a revision.
    last_removal: u64,
}

impl Commit {
    pub(super) fn next(self, removes: bool) -> Commit {
        let number = self.number + 1;
        Commit { number, last_removal: if removes { number } else { self.last_removal } }
    }

    /// Whether this commit certainly has every revision that commit `number` has.
    fn contains(self, number: u64) -> bool {
        (self.last_removal..=self.number).contains(&number)
    }
}

/// The cache of one file, for the readers of all its commits.
pub(super) struct Found {
    parts: [Mutex<Part>; PARTS],
    part_bytes: usize,
}

#[derive(Default)]
struct Part {
    entries: HashMap<[u8; KEY_BYTES], Entry>,
    bytes: usize,
    /// Whether it was read since the last [`Found::release_unused`].
    is_used: bool,
    /// Revisions that have found no room since the part was last emptied.
    refused: usize,
}

struct Entry {
    stored: Stored,
    /// The number of a commit that has it.
    seen_in: u64,
}

impl Found {
    pub(super) fn new(bytes: usize) -> Found {
        Found { parts: Default::default(), part_bytes: bytes / PARTS }
    }

    /// What `commit` has at `key`: from memory if possible, and otherwise from `read`.
    pub(super) fn get_or_read(
        &self,
        commit: Commit,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Stored>, Fatal>,
    ) -> Result<Option<Stored>, Fatal> {
        let (Ok(key), 1..) = (<[u8; KEY_BYTES]>::try_from(key), self.part_bytes) else {
            return read();
        };
        // The lowest bytes of the revision and of the sub-revision.
        let part = &self.parts[usize::from(key[7] ^ key[KEY_BYTES - 1]) % PARTS];
        if let Some(stored) = part.lock().get(commit, &key) {
            return Ok(Some(stored));
        }
        let Some(stored) = read()? else { return Ok(None) };
        part.lock().insert(key, &stored, commit, self.part_bytes);
        Ok(Some(stored))
    }

    /// Empties the parts that were not read since the last call, and full ones that lack much of
    /// what is read. A full part replaces no single entries, because a list of a larger store would
    /// then replace each entry before the next list reads it.
    pub(super) fn release_unused(&self) {
        for part in &self.parts {
            let mut part = part.lock();
            let is_used = std::mem::take(&mut part.is_used);
            if !is_used || part.refused > REFUSALS_PER_ENTRY * part.entries.len() {
                let released = std::mem::take(&mut *part);
                // Readers do not wait while the entries are freed.
                drop(part);
                drop(released);
            }
        }
    }
}

impl Part {
    fn get(&mut self, commit: Commit, key: &[u8; KEY_BYTES]) -> Option<Stored> {
        self.is_used = true;
        let entry = self.entries.get(key).filter(|entry| commit.contains(entry.seen_in))?;
        Some(entry.stored.clone())
    }

    fn insert(&mut self, key: [u8; KEY_BYTES], stored: &Stored, commit: Commit, limit: usize) {
        let replaced = self.entries.get(&key).map_or(0, |old| memory(&old.stored));
        if self.bytes - replaced + memory(stored) > limit {
            self.refused = self.refused.saturating_add(1);
            return;
        }
        self.bytes += memory(stored);
        let entry = Entry { stored: stored.clone(), seen_in: commit.number };
        self.bytes -= self.entries.insert(key, entry).map_or(0, |old| memory(&old.stored));
    }
}

fn memory(stored: &Stored) -> usize {
    match stored {
        Stored::Value(value) => ENTRY_OVERHEAD + value.len(),
        Stored::Located(_) => ENTRY_OVERHEAD,
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::backend::{Backend, BackendOptions, Bucket};
    use crate::mvcc::Revision;
    use crate::platform::MemoryDisk;

    fn key(revision: i64) -> Bytes {
        Revision::put(revision, 0).stored_key().into()
    }

    /// How many of `revisions` are not in memory.
    fn misses(found: &Found, revisions: Range<i64>) -> usize {
        let mut misses = 0;
        for revision in revisions {
            let read = || {
                misses += 1;
                Ok(Some(Bytes::new().into()))
            };
            found.get_or_read(Commit::default(), &key(revision), read).unwrap();
        }
        misses
    }

    #[test]
    fn it_keeps_what_is_read_within_its_limit_until_the_reads_end_or_move() {
        let found = Found::new(320 * ENTRY_OVERHEAD);
        assert_eq!(misses(&found, 0..400), 400);
        found.release_unused();
        assert_eq!(misses(&found, 0..400), 80);
        found.release_unused();
        found.release_unused();
        assert_eq!(misses(&found, 0..320), 320);
        for _ in 0..=REFUSALS_PER_ENTRY {
            assert_eq!(misses(&found, 320..640), 320);
        }
        found.release_unused();
        assert_eq!([misses(&found, 320..640), misses(&found, 320..640)], [320, 0]);
    }

    #[test]
    fn each_view_reads_its_own_commit_whatever_others_have_read() {
        let options = BackendOptions { recent_bytes: 0, ..BackendOptions::DEFAULT };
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
