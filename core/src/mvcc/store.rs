//! The store: index, backend, the current revision and the compact revision.

use std::ops::Bound;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard, Weak};

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use prost::Message;

use super::compaction::{self, Compaction};
use super::hash::HashPass;
use super::index::{Index, VisibleChange};
use super::load::build_index;
use super::operations::{OperationCounts, Operations};
use super::range::{View, drop_value, kv_from_index};
use super::revision::{Revision, StoredKey};
use super::txn::WriteTxn;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse};
use crate::api::mvccpb::KeyValue;
use crate::backend::{Backend, BackendView, Bucket, Contents, StoredValue};
use crate::error::{ApplyResult, Error, Fatal};
use crate::key_range::KeyRange;
use crate::limits::{MAX_READ_ATTEMPTS, RANGE_STEP_BYTES, STEP_KEYS};
use crate::notify::Notify;
use crate::sync::{Mutex, RwLock};

/// The revision of a new store (REV-01).
pub(super) const FIRST_REVISION: i64 = 1;
/// The compact revision of a store that was never compacted.
pub(super) const NEVER_COMPACTED: i64 = -1;

/// The key space of one member. Threads may share it; one transaction writes at a time.
pub struct Store {
    pub(super) backend: Arc<Backend>,
    pub(super) index: RwLock<Index>,
    /// The newest committed revision. The index may contain changes of an unfinished transaction
    /// above it, which readers ignore.
    pub(super) current_revision: AtomicI64,
    /// The compact revision. Changes below it are unreadable, although they may still be stored.
    pub(super) compact_revision: AtomicI64,
    /// The highest compact revision for which the physical removal of changes has begun.
    pub(super) removed_revision: AtomicI64,
    pub(super) writer: Mutex<()>,
    /// The compaction in progress, if any.
    pub(super) compaction: Mutex<Option<Compaction>>,
    /// Notified when there is a compaction to run.
    pub(super) compaction_ready: Notify,
    /// The hashes in progress, which a compaction completes before it removes their history.
    pub(super) hash_passes: Mutex<Vec<Weak<Mutex<HashPass>>>>,
    /// How many stored revisions compactions have removed since the store was opened.
    pub(super) compacted_keys: AtomicU64,
    pub(super) deleted_keys: AtomicU64,
    /// How many times a raft snapshot has replaced the state.
    pub(super) snapshot_installs: AtomicU64,
    pub(super) operations: OperationCounts,
    /// A revision with more events than this is [oversized](super::RevisionEvents::oversized), and
    /// is not held in memory. At least 1.
    pub step_keys: usize,
}

/// The part of a stored state that a store keeps in memory.
pub struct LoadedKeySpace {
    pub(super) index: Index,
    pub(super) current_revision: i64,
    pub(super) compact_revision: i64,
    pub(super) compaction: Option<Compaction>,
}

impl Store {
    /// Opens the key space in `backend` by reading all of it once.
    ///
    /// Also returns the leases of all keys that have one, in key order.
    pub fn open(backend: Arc<Backend>) -> Result<(Store, Vec<(i64, Bytes)>), Fatal> {
        let loaded = LoadedKeySpace::load(&*backend)?;
        let attachments = loaded.attachments();
        Ok((Store::new(backend, loaded), attachments))
    }

    /// Creates the store for `backend`, from which `loaded` was read.
    pub fn new(backend: Arc<Backend>, loaded: LoadedKeySpace) -> Store {
        Store {
            backend,
            index: RwLock::new(loaded.index),
            current_revision: AtomicI64::new(loaded.current_revision),
            compact_revision: AtomicI64::new(loaded.compact_revision),
            removed_revision: AtomicI64::new(loaded.compact_revision),
            writer: Mutex::new(()),
            compaction: Mutex::new(loaded.compaction),
            compaction_ready: Notify::default(),
            hash_passes: Mutex::default(),
            compacted_keys: AtomicU64::new(0),
            deleted_keys: AtomicU64::new(0),
            snapshot_installs: AtomicU64::new(0),
            operations: OperationCounts::default(),
            step_keys: STEP_KEYS,
        }
    }

    /// Replaces the state with `loaded`. Under the same locks, `swap` must replace the backend's
    /// contents with those from which `loaded` was read, and any other state that has to change
    /// atomically with it.
    ///
    /// Concurrent reads return the old state or the new one, or fail because their revision is
    /// compacted.
    pub fn replace<T>(&self, loaded: LoadedKeySpace, swap: impl FnOnce() -> T) -> T {
        let _writer = self.writer.lock();
        let mut compaction = self.compaction.lock();
        let mut index = self.index_mut();
        // Set the compact revision first: a reader that finds no value in the new contents checks
        // the compact revision next.
        self.compact_revision.store(loaded.compact_revision, Ordering::Release);
        self.removed_revision.store(loaded.compact_revision, Ordering::Release);
        self.snapshot_installs.fetch_add(1, Ordering::Release);
        let swapped = swap();
        self.current_revision.store(loaded.current_revision, Ordering::Release);
        let old_index = std::mem::replace(&mut *index, loaded.index);
        *compaction = loaded.compaction;
        drop((index, compaction));
        self.compaction_ready.notify();
        // Drop the old index outside the lock, because freeing many entries takes a while.
        drop(old_index);
        swapped
    }

    /// The newest committed revision; 1 in a new store.
    pub fn current_revision(&self) -> i64 {
        self.current_revision.load(Ordering::Acquire)
    }

    /// The revision of the last compaction; -1 if there was none.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision.load(Ordering::Acquire)
    }

    /// The oldest revision from which the history is still stored in full, even if it is compacted.
    pub fn removed_revision(&self) -> i64 {
        self.removed_revision.load(Ordering::Acquire)
    }

    /// How many stored revisions compactions have removed since the store was opened.
    pub fn compacted_keys(&self) -> u64 {
        self.compacted_keys.load(Ordering::Relaxed)
    }

    /// How many keys were deleted since the store was opened, including by an unfinished
    /// transaction.
    pub fn deleted_keys(&self) -> u64 {
        self.deleted_keys.load(Ordering::Relaxed)
    }

    /// The operations since the store was opened.
    pub fn operations(&self) -> Operations {
        self.operations.operations()
    }

    /// The number of transactions with more than one operation since the store was opened.
    pub fn txns(&self) -> u64 {
        self.operations.txns()
    }

    /// Adds `ranges` reads of one request to the operation counters.
    pub fn count_ranges(&self, ranges: u64) {
        self.operations.add(Operations { ranges, ..Operations::default() });
    }

    /// The number of live keys.
    pub fn key_count(&self) -> u64 {
        self.index().live_count() as u64
    }

    /// The state at the newest committed revision.
    pub fn view(&self) -> View<'_> {
        View { store: self, revision: self.current_revision() }
    }

    /// Executes a validated range request. The header contains only the revision.
    ///
    /// A long range is read in slices at one revision, without holding a lock for long. If its
    /// revision is compacted during the read, a read of the latest revision is retried, and any
    /// other fails with [`Error::Compacted`].
    pub fn range(&self, request: &RangeRequest) -> ApplyResult<RangeResponse> {
        self.count_ranges(1);
        for _ in 1..MAX_READ_ATTEMPTS {
            match self.view().range(request)? {
                Err(Error::Compacted) if request.revision <= 0 => continue,
                result => return Ok(result),
            }
        }
        self.view().range(request)
    }

    /// Begins a write transaction, after the previous one has ended.
    pub fn write(&self) -> WriteTxn<'_> {
        WriteTxn::begin(self)
    }

    /// Makes the higher `revision` the current one. It changes no key, so only a later write or a
    /// compaction makes it durable (REV-06).
    pub(crate) fn skip_to_revision(&self, revision: i64) {
        let _writer = self.writer.lock();
        self.current_revision.fetch_max(revision, Ordering::AcqRel);
    }

    /// The keys that may have changed after `revision`, including deleted ones.
    pub(crate) fn keys_changed_after(&self, revision: i64) -> Vec<Bytes> {
        let index = self.index();
        let changed = index.changed_since((Bound::Unbounded, Bound::Unbounded), revision + 1);
        changed.map(|(key, _)| Bytes::copy_from_slice(key)).collect()
    }

    /// The key-value of `key` at `revision`; `None` if it did not exist or is compacted.
    pub fn value_at(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Fatal> {
        self.count_ranges(1);
        let view = View { store: self, revision };
        // As in etcd's watchers, a compacted value is treated as absent.
        Ok(view.get(key)?.ok().flatten())
    }

    /// Like [`Store::value_at`], but also reads compacted revisions down to
    /// [`Store::removed_revision`], and bypasses the read cache.
    pub fn retained_value_at(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Fatal> {
        let visible = self.index().get(key).and_then(|changes| changes.visible_at(revision));
        let Some((change, _)) = visible else { return Ok(None) };
        match self.backend.get_uncached(change.stored_key().as_ref())? {
            _ if revision < self.removed_revision() => Ok(None),
            Some(stored) => decode(change, stored).map(Some),
            None => Ok(self.missing_value_error(change, revision)?.ok()),
        }
    }

    /// Calls `visit` for each key in `range`, passing whether the key is live, until `visit`
    /// returns false. Includes deleted keys that are not yet compacted. Holds the index lock
    /// throughout.
    pub fn visit_indexed(&self, range: &KeyRange<&[u8]>, visit: impl FnMut(bool) -> bool) {
        self.index().liveness(range).all(visit);
    }

    /// Reads the key-values for a prefix of `visible`, in order: at least one, stopping after
    /// [`RANGE_STEP_BYTES`].
    ///
    /// Fails with [`Error::Compacted`] if the history up to `revision`, at which the changes were
    /// found, has been removed in the meantime.
    pub(super) fn values(
        &self,
        visible: &[VisibleChange],
        revision: i64,
    ) -> ApplyResult<Vec<KeyValue>> {
        let stored = match visible {
            // Fast path for a single key, by far the most common read.
            [only] => vec![self.backend.get(Bucket::Key, only.change.stored_key().as_ref())?],
            _ => self.backend.get_all(Bucket::Key, &stored_keys(visible), RANGE_STEP_BYTES)?,
        };
        let mut values = Vec::with_capacity(stored.len());
        for (VisibleChange { change, .. }, stored) in visible.iter().zip(stored) {
            match stored {
                Some(stored) => values.push(decode(*change, stored)?),
                None => return self.missing_value_error(*change, revision),
            }
        }
        Ok(Ok(values))
    }

    /// Like [`Store::values`], but also returns the number of bytes read. Without `with_values`,
    /// the values are left empty, and only keys that have changed since `revision` are read from
    /// the backend.
    pub(super) fn key_values(
        &self,
        visible: &[VisibleChange],
        revision: i64,
        with_values: bool,
    ) -> ApplyResult<(Vec<KeyValue>, usize)> {
        if with_values {
            return Ok(self.values(visible, revision)?.map(|kvs| {
                let bytes = kvs.iter().map(|kv| kv.value.len()).sum();
                (kvs, bytes)
            }));
        }
        let (mut kvs, mut bytes) = (Vec::with_capacity(visible.len()), 0);
        for one in visible {
            if let Some(kv) = kv_from_index(one) {
                kvs.push(kv);
                continue;
            }
            let stored = self.backend.get(Bucket::Key, one.change.stored_key().as_ref())?;
            let Some(stored) = stored else {
                return self.missing_value_error(one.change, revision);
            };
            bytes += stored.len();
            let mut kv = decode(one.change, stored)?;
            drop_value(&mut kv);
            kvs.push(kv);
            if bytes >= RANGE_STEP_BYTES {
                break;
            }
        }
        Ok(Ok((kvs, bytes)))
    }

    /// Like [`Store::values`], but returns encoded values or locators, as [`Backend::locate_all`]
    /// does.
    pub(super) fn locate(
        &self,
        view: &BackendView,
        visible: &[VisibleChange],
        revision: i64,
    ) -> ApplyResult<Vec<(StoredValue, bool)>> {
        let stored = match self.backend.locate_all(view, &stored_keys(visible), RANGE_STEP_BYTES) {
            Err(_) if view.is_revoked() => return Ok(Err(Error::client_too_slow())),
            stored => stored?,
        };
        match stored.iter().position(Option::is_none) {
            Some(at) => self.missing_value_error(visible[at].change, revision),
            None => Ok(Ok(stored.into_iter().flatten().collect())),
        }
    }

    /// The error for when the backend lacks `change`, which the index had at `revision`.
    pub(super) fn missing_value_error<T>(&self, change: Revision, revision: i64) -> ApplyResult<T> {
        match self.compact_revision() > revision {
            true => Ok(Err(Error::Compacted)),
            false => Err(Fatal::Backend(format!("the value of {change} is missing"))),
        }
    }

    pub(super) fn index(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read()
    }

    pub(super) fn index_mut(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write()
    }
}

impl LoadedKeySpace {
    /// Reads the whole key space in `contents` once.
    pub fn load(contents: &dyn Contents) -> Result<LoadedKeySpace, Fatal> {
        let (index, newest) = build_index(contents)?;
        let newest = newest.map_or(FIRST_REVISION, |change| change.main);
        let scheduled = compaction::scheduled_revision(contents)?;
        let finished = compaction::finished_revision(contents)?;
        let compact_revision = scheduled.max(finished).unwrap_or(NEVER_COMPACTED);
        let compaction = (scheduled > finished).then(|| Compaction::resumed(compact_revision));
        // The newest revisions may have been tombstones that a compaction has removed (REV-06).
        Ok(LoadedKeySpace {
            index,
            current_revision: newest.max(compact_revision),
            compact_revision,
            compaction,
        })
    }

    /// The leases of all keys that have one, in key order.
    pub fn attachments(&self) -> Vec<(i64, Bytes)> {
        let attachments = self.index.attachments();
        attachments.map(|(lease, key)| (lease, Bytes::copy_from_slice(key))).collect()
    }
}

fn stored_keys(visible: &[VisibleChange]) -> Vec<StoredKey> {
    visible.iter().map(|visible| visible.change.stored_key()).collect()
}

/// Decodes a key of the key bucket.
pub(super) fn decode_revision(key: &[u8]) -> Result<Revision, Fatal> {
    Revision::from_stored_key(key).ok_or_else(|| {
        Fatal::Backend(format!("the key bucket holds {}, which is not a revision", hex(key)))
    })
}

/// Decodes `stored`, the value of `change`.
pub(super) fn decode(change: Revision, stored: Bytes) -> Result<KeyValue, Fatal> {
    KeyValue::decode(stored)
        .map_err(|error| Fatal::Backend(format!("the value of {change} is corrupt: {error}")))
}
