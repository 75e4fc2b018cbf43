//! Hashes of the store, for comparing members with each other and with etcd.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::crc;
use super::sorted_runs::SortedRuns;
use super::store::{Store, decode_revision};
use crate::backend::{BackendView, Bucket, Pager, StoredValue};
use crate::error::{ApplyResult, Error, Fatal};
use crate::key_range::KeyRange;
use crate::limits::RANGE_SLICE_KEYS;
use crate::sync::Mutex;

/// The number of pages that one hashing step reads.
const PAGES_PER_STEP: usize = 4;
/// The limits of one hashing step: the number of entries, and their approximate size in bytes.
const STEP_LIMITS: (usize, usize) = (4_096, 4 << 20);

/// The hash of the key space up to a revision (MNT-06).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The compact revision when the hash began; -1 if there was no compaction.
    pub compact_revision: i64,
    /// The revision up to which the changes were hashed.
    pub hash_revision: i64,
}

/// Computes a [`HashKv`] incrementally, because hashing reads the whole key space and must not
/// monopolize the disk.
pub struct HashKvSteps {
    /// The requested revision; 0 is the newest.
    revision: i64,
    pass: Option<Arc<Mutex<HashPass>>>,
    /// The store's count of installed raft snapshots when the pass began.
    snapshot_installs: u64,
    reads_large_values: bool,
    /// The compact revision to assume instead of the store's own.
    compact_revision: Option<i64>,
}

/// One hashing pass over the stored changes.
pub(super) struct HashPass {
    /// The store's compact revision when the pass began.
    began_at_compaction: i64,
    compact_revision: i64,
    hash_revision: i64,
    /// Changes up to the compact revision are hashed only if they are visible at this revision.
    /// `None` before the first step.
    visible_at: Option<i64>,
    hash: u32,
    /// The changes that the hash excludes because they are not visible at `visible_at`, and that
    /// the pass has not reached yet.
    hidden: SortedRuns,
    search: HiddenSearch,
    /// The key in the backend from which to continue.
    next_key: Vec<u8>,
    /// A buffer for reading large values. If `None`, their stored checksums are trusted instead.
    buffer: Option<Vec<u8>>,
    is_complete: bool,
}

enum HiddenSearch {
    /// The search for hidden changes continues after this key, or from the start if `None`.
    After(Option<Box<[u8]>>),
    Complete,
}

impl HashKvSteps {
    /// Starts a hash of the state at `revision` (0: the current one at the first step).
    pub fn new(revision: i64) -> HashKvSteps {
        HashKvSteps {
            revision,
            pass: None,
            snapshot_installs: 0,
            reads_large_values: true,
            compact_revision: None,
        }
    }

    /// Computes the same hash from the stored checksums of large values, without reading them.
    pub fn trusting_checksums(self) -> HashKvSteps {
        HashKvSteps { reads_large_values: false, ..self }
    }

    /// Computes the hash that the store would have after a compaction at `revision`. The hash fails
    /// with [`Error::Compacted`] if the store has been compacted further.
    pub(crate) fn with_compact_revision(self, revision: i64) -> HashKvSteps {
        HashKvSteps { compact_revision: Some(revision), ..self }
    }

    /// Does the next step; returns `None` if there is more to read.
    pub fn step(&mut self, store: &Store) -> Result<Option<Result<HashKv, Error>>, Fatal> {
        // Restart after a raft snapshot: it may have restored changes that were compacted here,
        // which the pass would not know to exclude.
        let replacements = store.snapshot_installs.load(Ordering::Acquire);
        if std::mem::replace(&mut self.snapshot_installs, replacements) != replacements {
            self.pass = None;
        }
        let pass = match &self.pass {
            Some(pass) => pass,
            None => match self.begin(store) {
                Ok(pass) => self.pass.insert(pass),
                Err(rejected) => return Ok(Some(Err(rejected))),
            },
        };
        let mut pass = pass.lock();
        pass.step(store)?;
        let HashPass { hash, compact_revision, hash_revision, is_complete, .. } = *pass;
        Ok(is_complete.then_some(Ok(HashKv { hash, compact_revision, hash_revision })))
    }

    fn begin(&self, store: &Store) -> Result<Arc<Mutex<HashPass>>, Error> {
        // No compaction may be scheduled and begin its removal before the pass is registered.
        let _compaction = store.compaction.lock();
        let compact_revision = self.compact_revision.unwrap_or(store.compact_revision());
        let current = store.current_revision();
        if (1..compact_revision).contains(&self.revision)
            || compact_revision < store.compact_revision()
        {
            return Err(Error::Compacted);
        }
        if self.revision > current {
            return Err(Error::FutureRev);
        }
        let pass = Arc::new(Mutex::new(HashPass {
            began_at_compaction: store.compact_revision(),
            compact_revision,
            hash_revision: if self.revision == 0 { current } else { self.revision },
            visible_at: None,
            hash: crc32c::crc32c(Bucket::Key.name().as_bytes()),
            hidden: SortedRuns::default(),
            search: match compact_revision < 0 {
                true => HiddenSearch::Complete,
                false => HiddenSearch::After(None),
            },
            next_key: Vec::new(),
            buffer: self.reads_large_values.then(Vec::new),
            is_complete: false,
        }));
        let mut passes = store.hash_passes.lock();
        passes.retain(|other| other.strong_count() > 0);
        passes.push(Arc::downgrade(&pass));
        Ok(pass)
    }
}

impl HashPass {
    /// The revision that decides which changes up to the compact revision are hashed. etcd hashes
    /// those visible at the hash revision or, if no key is live there, those visible at the compact
    /// revision.
    fn visible_at(&mut self, store: &Store) -> i64 {
        let (hash_revision, compact_revision) = (self.hash_revision, self.compact_revision);
        *self.visible_at.get_or_insert_with(|| {
            let has_live_keys = store.has_live_keys_at(hash_revision);
            if has_live_keys { hash_revision } else { compact_revision }
        })
    }

    fn step(&mut self, store: &Store) -> Result<(), Fatal> {
        self.is_complete = self.is_complete || self.hash_next_page(store)?;
        Ok(())
    }

    /// Returns whether that was the last page.
    fn hash_next_page(&mut self, store: &Store) -> Result<bool, Fatal> {
        self.find_hidden(store);
        let HiddenSearch::Complete = self.search else { return Ok(false) };
        let page = store.backend.scan_stored(
            Bucket::Key,
            &self.next_key,
            STEP_LIMITS,
            self.buffer.as_mut(),
        )?;
        for (key, stored) in &page {
            let change = decode_revision(key)?;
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
                StoredValue::Value(value) => crc32c::crc32c_append(hash, value),
                StoredValue::Located(at) => crc::combine(hash, at.checksum(), at.length() as u32),
            };
        }
        let Some((last, _)) = page.last() else { return Ok(true) };
        self.next_key = [last, &[0][..]].concat();
        // Check for the end now, so that a small store is hashed in one step.
        Ok(store.backend.scan_stored(Bucket::Key, &self.next_key, (1, 0), None)?.is_empty())
    }

    /// Continues the search for changes to exclude from the hash. A compaction removes them from
    /// the backend before it removes them from the index, so the search misses none.
    fn find_hidden(&mut self, store: &Store) {
        let revisions = (self.compact_revision, self.visible_at(store));
        for _ in 0..PAGES_PER_STEP {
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
    /// The position in the current bucket; `None` before its first page.
    pages: Option<Pager>,
    hash: u32,
}

impl HashSteps {
    /// Starts a hash of everything in `view`.
    pub fn new(view: BackendView) -> HashSteps {
        HashSteps { view, bucket: 0, pages: None, hash: 0 }
    }

    /// Does the next step; returns `None` if there is more to read.
    pub fn step(&mut self) -> Result<Option<u32>, Fatal> {
        for _ in 0..PAGES_PER_STEP {
            let Some(bucket) = Bucket::ALL.get(self.bucket) else { return Ok(Some(self.hash)) };
            if *bucket == Bucket::Meta {
                self.bucket += 1;
                continue;
            }
            let pages = self.pages.get_or_insert_with(|| {
                self.hash = crc32c::crc32c_append(self.hash, bucket.name().as_bytes());
                Pager::new(*bucket, Bytes::new())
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
    pub fn hash_kv(&self, revision: i64) -> ApplyResult<HashKv> {
        let mut steps = HashKvSteps::new(revision);
        loop {
            if let Some(hash) = steps.step(self)? {
                return Ok(hash);
            }
        }
    }

    /// Whether a hash is running. It does not wait for the current step.
    pub(crate) fn is_hashing(&self) -> bool {
        self.hash_passes.lock().iter().any(|pass| pass.strong_count() > 0)
    }

    /// Does a step of a hash whose history a compaction at `revision` would remove. Returns false
    /// if there is none. Later hashes exclude that history, so they cannot starve the compaction.
    pub(super) fn advance_hash_before(&self, revision: i64) -> Result<bool, Fatal> {
        let passes = Vec::from_iter(self.hash_passes.lock().iter().filter_map(Weak::upgrade));
        for pass in passes {
            let mut pass = pass.lock();
            if pass.began_at_compaction < revision && !pass.is_complete {
                return pass.step(self).map(|()| true);
            }
        }
        Ok(false)
    }

    fn has_live_keys_at(&self, revision: i64) -> bool {
        let mut after: Option<Box<[u8]>> = None;
        loop {
            let all = KeyRange::new(b"", b"\0");
            let count = self.index().count(&all, after.as_deref(), revision, RANGE_SLICE_KEYS);
            if count.keys > 0 {
                return true;
            }
            after = count.last_key;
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
