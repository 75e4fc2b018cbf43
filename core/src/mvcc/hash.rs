//! Hashes of the store, for comparing members with each other and with etcd.

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::crc;
use super::sorted_runs::SortedRuns;
use super::store::{Store, change_of};
use crate::backend::{BackendView, Bucket, Pages, Stored};
use crate::error::{Answer, Error, Fatal};
use crate::key_range::KeyRange;
use crate::limits::RANGE_SLICE_KEYS;

/// Pages hashed in one step.
const STEP_PAGES: usize = 4;
/// Entries of the key space that are hashed in one step, and approximately their bytes.
const STEP: (usize, usize) = (4_096, 4 << 20);
/// How many compactions' hashes are kept; the same as in etcd.
const REMEMBERED: usize = 10;

/// The hash of the key space up to a revision (MNT-06).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The compact revision at that time; -1 if there was no compaction.
    pub compact_revision: i64,
    /// The revision up to which the changes were hashed.
    pub hash_revision: i64,
}

/// Computes a [`HashKv`] in steps, because that reads everything, and others need the disk, too.
pub struct HashKvSteps {
    /// The requested revision; 0 is the newest.
    revision: i64,
    pass: Option<Pass>,
    /// The store's replacements when the pass began.
    replacements: u64,
    reads_large_values: bool,
}

/// One pass over the stored changes.
pub(super) struct Pass {
    compact_revision: i64,
    hash_revision: i64,
    /// Of the changes that compaction may have removed, only those visible at this revision are
    /// hashed. `None` before the first step.
    visible_at: Option<i64>,
    hash: u32,
    /// The changes that are left out for that reason, and that the pass has not reached.
    hidden: SortedRuns,
    search: HiddenSearch,
    /// The key in the backend from which to continue.
    from: Vec<u8>,
    /// Space for reading large values. Without it, their stored checksums are trusted.
    buffer: Option<Vec<u8>>,
}

enum HiddenSearch {
    /// It continues after this key, which is `None` at the beginning.
    After(Option<Box<[u8]>>),
    Complete,
}

impl HashKvSteps {
    /// Starts a hash of the state at `revision` (0: the current one at the first step).
    pub fn new(revision: i64) -> HashKvSteps {
        HashKvSteps { revision, pass: None, replacements: 0, reads_large_values: true }
    }

    /// Computes the same hash from the stored checksums of large values, without reading them.
    pub fn trusting_checksums(self) -> HashKvSteps {
        HashKvSteps { reads_large_values: false, ..self }
    }

    /// Does the next step; returns `None` if there is more to read.
    pub fn step(&mut self, store: &Store) -> Result<Option<Result<HashKv, Error>>, Fatal> {
        // A raft snapshot may have brought back changes that were compacted here, and that the pass
        // therefore does not know as hidden.
        let replacements = store.replacements.load(Ordering::Acquire);
        if std::mem::replace(&mut self.replacements, replacements) != replacements {
            self.pass = None;
        }
        // A compaction has removed changes that belong to this hash, so start again.
        let current = |pass: &Pass| pass.compact_revision == store.compact_revision();
        let mut pass = match self.pass.take().filter(current) {
            Some(pass) => pass,
            None => match Pass::begin(store, self.revision) {
                Ok(pass) => Pass { buffer: self.reads_large_values.then(Vec::new), ..pass },
                Err(refused) => return Ok(Some(Err(refused))),
            },
        };
        if pass.go_on(store)? && current(&pass) {
            return Ok(Some(Ok(pass.result())));
        }
        self.pass = Some(pass);
        Ok(None)
    }
}

impl Pass {
    fn begin(store: &Store, revision: i64) -> Result<Pass, Error> {
        let compact_revision = store.compact_revision();
        let current = store.current_revision();
        if revision > 0 && revision < compact_revision {
            return Err(Error::Compacted);
        }
        if revision > current {
            return Err(Error::FutureRev);
        }
        let hash_revision = if revision == 0 { current } else { revision };
        Ok(Pass::new(compact_revision, hash_revision))
    }

    /// A pass that does not read large values.
    pub(super) fn new(compact_revision: i64, hash_revision: i64) -> Pass {
        let hash = crc32c::crc32c(Bucket::Key.name().as_bytes());
        Pass {
            compact_revision,
            hash_revision,
            visible_at: None,
            hash,
            hidden: SortedRuns::default(),
            search: match compact_revision < 0 {
                true => HiddenSearch::Complete,
                false => HiddenSearch::After(None),
            },
            from: Vec::new(),
            buffer: None,
        }
    }

    /// The result after the last page.
    pub(super) fn result(&self) -> HashKv {
        let Pass { hash, compact_revision, hash_revision, .. } = *self;
        HashKv { hash, compact_revision, hash_revision }
    }

    /// etcd hashes the changes visible at the hash's revision or, if there are none, those that are
    /// left: the ones visible at the compact revision.
    fn visible_at(&mut self, store: &Store) -> i64 {
        let (hash_revision, compact_revision) = (self.hash_revision, self.compact_revision);
        *self.visible_at.get_or_insert_with(|| {
            let lives = store.anything_lives_at(hash_revision);
            if lives { hash_revision } else { compact_revision }
        })
    }

    /// Hashes some changes; returns true if they were the last.
    pub(super) fn go_on(&mut self, store: &Store) -> Result<bool, Fatal> {
        self.find_hidden(store);
        let HiddenSearch::Complete = self.search else { return Ok(false) };
        let page =
            store.backend.scan_stored(Bucket::Key, &self.from, STEP, self.buffer.as_mut())?;
        for (key, stored) in &page {
            let change = change_of(key)?;
            if change.main > self.hash_revision {
                return Ok(true);
            }
            while self.hidden.peek().is_some_and(|hidden| hidden < change) {
                self.hidden.pop();
            }
            if self.hidden.peek() == Some(change) {
                continue;
            }
            let hash = crc32c::crc32c_append(self.hash, key);
            self.hash = match stored {
                Stored::Value(value) => crc32c::crc32c_append(hash, value),
                Stored::Located(at) => crc::combine(hash, at.checksum(), at.length() as u32),
            };
        }
        let Some((last, _)) = page.last() else { return Ok(true) };
        self.from = [last, &[0][..]].concat();
        // A small store is hashed in one step.
        Ok(store.backend.scan_stored(Bucket::Key, &self.from, (1, 0), None)?.is_empty())
    }

    /// Collects more of the hidden changes. A compaction removes them from the backend before it
    /// removes them from the index, so none is missed.
    fn find_hidden(&mut self, store: &Store) {
        let revisions = (self.compact_revision, self.visible_at(store));
        for _ in 0..STEP_PAGES {
            let HiddenSearch::After(after) = &self.search else { return };
            let mut run = Vec::new();
            let last = store.index().hidden_changes(
                after.as_deref(),
                revisions,
                RANGE_SLICE_KEYS,
                &mut run,
            );
            self.search = last.map_or(HiddenSearch::Complete, |key| HiddenSearch::After(Some(key)));
            self.hidden.add(run);
        }
    }
}

/// Computes [`Store::hash`] in steps.
pub struct HashSteps {
    view: BackendView,
    bucket: usize,
    /// The position in the bucket, once it has begun.
    pages: Option<Pages>,
    hash: u32,
}

impl HashSteps {
    /// Starts a hash of everything in `view`.
    pub fn new(view: BackendView) -> HashSteps {
        HashSteps { view, bucket: 0, pages: None, hash: 0 }
    }

    /// Does the next step; returns `None` if there is more to read.
    pub fn step(&mut self) -> Result<Option<u32>, Fatal> {
        for _ in 0..STEP_PAGES {
            let Some(bucket) = Bucket::ALL.get(self.bucket) else { return Ok(Some(self.hash)) };
            if *bucket == Bucket::Meta {
                self.bucket += 1;
                continue;
            }
            let pages = self.pages.get_or_insert_with(|| {
                self.hash = crc32c::crc32c_append(self.hash, bucket.name().as_bytes());
                Pages::new(*bucket, Bytes::new())
            });
            let page = pages.next(&self.view)?;
            if page.is_empty() {
                (self.bucket, self.pages) = (self.bucket + 1, None);
            }
            for (key, value) in page {
                self.hash = crc32c::crc32c_append(crc32c::crc32c_append(self.hash, &key), &value);
            }
        }
        Ok(None)
    }
}

impl Store {
    /// The CRC-32C that etcd computes over the stored changes up to `revision` (0: the current
    /// one). It is the same on every member with the same compact revision, however much of the
    /// compaction is done.
    ///
    /// Blocks until everything is read; [`HashKvSteps`] does not.
    pub fn hash_kv(&self, revision: i64) -> Answer<HashKv> {
        let mut steps = HashKvSteps::new(revision);
        loop {
            if let Some(hash) = steps.step(self)? {
                return Ok(hash);
            }
        }
    }

    /// The hash at `revision` from before the compaction at that revision, if it is one of the last
    /// ones and began after this member's start. etcd returns this hash since 3.5.7. It does not
    /// cover the data that is stored now.
    pub fn hash_before_compaction(&self, revision: i64) -> Option<HashKv> {
        let hashes = self.compaction_hashes.lock();
        // A store can be compacted at 0, but a request for 0 means the current revision.
        let asked_for = |hash: &&HashKv| revision > 0 && hash.hash_revision == revision;
        hashes.iter().find(asked_for).copied()
    }

    /// Keeps the hash of changes that a compaction is about to remove, because it cannot be
    /// computed afterwards.
    pub(super) fn remember(&self, hash: HashKv) {
        let mut hashes = self.compaction_hashes.lock();
        hashes.push_back(hash);
        if hashes.len() > REMEMBERED {
            hashes.pop_front();
        }
    }

    fn anything_lives_at(&self, revision: i64) -> bool {
        let mut after: Option<Box<[u8]>> = None;
        loop {
            let all = KeyRange::new(b"", b"\0");
            let count = self.index().count(&all, after.as_deref(), revision, RANGE_SLICE_KEYS);
            if count.keys > 0 {
                return true;
            }
            after = count.last;
            if after.is_none() {
                return false;
            }
        }
    }

    /// A CRC-32C over all durable data except the bucket `meta`, whose log positions differ between
    /// members. Flushes first, and blocks; [`HashSteps`] does not.
    pub fn hash(&self) -> Result<u32, Fatal> {
        let mut steps = HashSteps::new(self.backend.view()?);
        loop {
            if let Some(hash) = steps.step()? {
                return Ok(hash);
            }
        }
    }
}
