//! Compaction: removes old history. The history becomes unreadable immediately, and is removed from
//! the disk in steps.
//!
//! A compaction is first *scheduled*: applying its entry stores its revision in the backend, and
//! from then on requests for older revisions fail. Its steps then
//!
//! 1. complete the hashes that began before it was scheduled, and still need that history;
//! 2. collect the [`Garbage`] of the changed keys, and delete it from the backend in ascending
//!    order;
//! 3. remove the garbage from the index, where it is kept until now so that hashing can exclude it;
//! 4. record that the compaction is *finished*.
//!
//! After a crash, a compaction resumes at step 2, with all keys.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::garbage::{GARBAGE_CAPACITY, Garbage};
use super::revision::Revision;
use super::store::{NEVER_COMPACTED, Store, decode_revision};
use crate::backend::{Backend, Bucket, Contents};
use crate::error::{Error, Fatal};
use crate::limits::{COMPACTION_BATCH, RANGE_SLICE_KEYS};

/// etcd's keys in the bucket `meta`.
pub(crate) const SCHEDULED_COMPACTION_KEY: &[u8] = b"scheduledCompactRev";
pub(crate) const FINISHED_COMPACTION_KEY: &[u8] = b"finishedCompactRev";

/// A compaction that is not finished yet.
pub(super) struct Compaction {
    revision: i64,
    stage: CompactionStage,
    /// Earlier compactions have removed everything up to this revision.
    finished_revision: i64,
    /// The revision of the newest compaction that is queued behind this one.
    queued: Option<i64>,
}

enum CompactionStage {
    /// The compaction waits until the removal may begin.
    AwaitingRemoval,
    Deleting(Garbage),
    /// Removes the garbage from the index, from this key on.
    Pruning(Box<[u8]>),
}

/// The result of [`Store::compact_step_if`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionStep {
    /// A scan is still in progress. It writes nothing, so the caller need not pause.
    Scanning,
    /// The step made progress, and more work remains.
    InProgress,
    /// Nothing was done, because the removal may not begin yet.
    Blocked,
    Finished,
}

impl Compaction {
    fn new(revision: i64, finished_revision: i64) -> Compaction {
        let stage = CompactionStage::AwaitingRemoval;
        Compaction { revision, stage, finished_revision, queued: None }
    }

    /// A compaction that was interrupted by a restart.
    pub(super) fn resumed(revision: i64) -> Compaction {
        Compaction::new(revision, NEVER_COMPACTED)
    }
}

/// The revision of the last scheduled compaction.
pub(super) fn scheduled_revision(contents: &dyn Contents) -> Result<Option<i64>, Fatal> {
    load_meta_revision(contents, SCHEDULED_COMPACTION_KEY)
}

/// The revision of the last finished compaction.
pub(super) fn finished_revision(contents: &dyn Contents) -> Result<Option<i64>, Fatal> {
    load_meta_revision(contents, FINISHED_COMPACTION_KEY)
}

pub(super) fn load_meta_revision(
    contents: &dyn Contents,
    name: &[u8],
) -> Result<Option<i64>, Fatal> {
    let stored = contents.get(Bucket::Meta, name)?;
    stored.map(|stored| Ok(decode_revision(&stored)?.main)).transpose()
}

impl Store {
    /// Makes history below `revision` unreadable, at the same entry on all members.
    /// [`Store::compact_step`] removes it from the disk.
    ///
    /// Fails with [`Error::Compacted`] if `revision` is not above the compact revision, and with
    /// [`Error::FutureRev`] if it is above the current revision (CMP-01).
    pub fn compact(&self, revision: i64) -> Result<(), Error> {
        let _writer = self.writer.lock();
        if revision <= self.compact_revision() {
            return Err(Error::Compacted);
        }
        if revision > self.current_revision() {
            return Err(Error::FutureRev);
        }
        self.schedule_compaction(revision);
        Ok(())
    }

    /// The caller holds the writer's lock.
    pub(super) fn schedule_compaction(&self, revision: i64) {
        let previous = self.compact_revision();
        self.store_meta_revision(SCHEDULED_COMPACTION_KEY, revision);
        let mut compaction = self.compaction.lock();
        self.compact_revision.store(revision, Ordering::Release);
        match compaction.as_mut() {
            // Queue behind the running compaction: if each compaction replaced the previous one,
            // frequent compactions would never remove anything.
            Some(current) => current.queued = Some(revision),
            None => *compaction = Some(Compaction::new(revision, previous)),
        }
        drop(compaction);
        self.compaction_ready.notify();
    }

    /// Removes old changes, about `batch` of them; returns false if there are none left.
    pub fn compact_step(&self, batch: usize) -> Result<bool, Fatal> {
        Ok(self.compact_step_if(batch, &|_| true)? != CompactionStep::Finished)
    }

    /// Like [`Store::compact_step`], but a compaction's removal begins only when `may_remove`
    /// accepts its revision. `may_remove` runs under the store's compaction lock.
    pub fn compact_step_if(
        &self,
        batch: usize,
        may_remove: &dyn Fn(i64) -> bool,
    ) -> Result<CompactionStep, Fatal> {
        let mut compaction = self.compaction.lock();
        let Some(current) = compaction.as_mut() else {
            return Ok(CompactionStep::Finished);
        };
        let revision = current.revision;
        if let CompactionStage::AwaitingRemoval = current.stage {
            if self.advance_hash_before(revision)? {
                return Ok(CompactionStep::Scanning);
            }
            if self.removed_revision() < revision && !may_remove(revision) {
                return Ok(CompactionStep::Blocked);
            }
            self.removed_revision.fetch_max(revision, Ordering::AcqRel);
            let since = self.index().compact_revision();
            current.stage =
                CompactionStage::Deleting(Garbage::new(revision, since, GARBAGE_CAPACITY));
        }
        if let CompactionStage::Deleting(garbage) = &mut current.stage {
            if !garbage.search(&self.index()) {
                return Ok(CompactionStep::Scanning);
            }
            let changes = garbage.take(batch);
            self.compacted_keys.fetch_add(changes.len() as u64, Ordering::Relaxed);
            let keys = changes.iter().map(|change| change.stored_key().into()).collect();
            self.backend.delete_all(Bucket::Key, keys);
            if !garbage.is_exhausted() {
                return Ok(CompactionStep::InProgress);
            }
            current.stage = CompactionStage::Pruning(Box::default());
        }
        if let CompactionStage::Pruning(from) = &mut current.stage
            && let Some(next) = self.index_mut().compact(from, revision, RANGE_SLICE_KEYS)
        {
            *from = next;
            return Ok(CompactionStep::Scanning);
        }
        self.store_meta_revision(FINISHED_COMPACTION_KEY, revision);
        let next = current.queued;
        *compaction = next.map(|next| Compaction::new(next, revision));
        Ok(next.map_or(CompactionStep::Finished, |_| CompactionStep::InProgress))
    }

    /// Waits until there may be work for [`Store::compact_step`] again. Only one task may wait.
    pub(crate) async fn wait_for_compaction_work(&self) {
        self.compaction_ready.notified().await;
    }

    /// Whether [`Store::compact_step`] has work to do.
    pub fn compaction_pending(&self) -> bool {
        self.compaction.lock().is_some()
    }

    /// Whether this member still stores changes that were compacted at `revision`, which is the
    /// current compact revision or an earlier one. Later compactions do not affect the result.
    pub fn is_removal_pending(&self, revision: i64) -> bool {
        let compaction = self.compaction.lock();
        compaction.as_ref().is_some_and(|current| current.finished_revision < revision)
    }

    /// Finishes the compaction that was interrupted when the member on `backend` stopped. Blocks
    /// until this is done and durable.
    pub fn finish_compaction(backend: &Arc<Backend>) -> Result<(), Fatal> {
        if scheduled_revision(&**backend)? <= finished_revision(&**backend)? {
            return Ok(());
        }
        let (store, _) = Store::open(backend.clone())?;
        while store.compact_step(COMPACTION_BATCH)? {
            if backend.pending_bytes() > backend.options().pending_bytes {
                backend.flush()?;
            }
        }
        backend.flush()
    }

    pub(super) fn store_meta_revision(&self, name: &'static [u8], revision: i64) {
        let value = Revision::put(revision, 0).stored_key();
        self.backend.put(Bucket::Meta, Bytes::from_static(name), value.into());
    }
}
