//! Compaction: removes old history. Requests no longer see it at once; on disk it is removed in
//! steps.
//!
//! A compaction is first *scheduled*: applying its entry stores its revision in the backend, and
//! from then on requests for older revisions fail. Its steps then
//!
//! 1. hash everything up to the revision, so that members can be compared later (MNT-06);
//! 2. list the [`Garbage`] of the changed keys, and delete it from the backend in ascending order;
//! 3. remove it from the index, which until then tells hashes what to leave out;
//! 4. record that the compaction is *finished*.
//!
//! After a crash they start again at the second, with all keys; there is no hash then.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::garbage::{Garbage, LISTED_CHANGES};
use super::hash::Pass;
use super::revision::Revision;
use super::store::{NEVER_COMPACTED, Store, change_of};
use crate::backend::{Backend, Bucket, Contents};
use crate::error::{Error, Fatal};
use crate::limits::{COMPACTION_BATCH, RANGE_SLICE_KEYS};

/// etcd's keys in the bucket `meta`.
pub(crate) const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
pub(crate) const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";

/// A compaction that is not finished yet.
pub(super) struct Compaction {
    revision: i64,
    stage: Stage,
    /// Earlier compactions have removed everything up to this revision.
    finished: i64,
    /// The newest compaction that was requested meanwhile: its revision, and the previous compact
    /// revision.
    next: Option<(i64, i64)>,
}

enum Stage {
    Hashing(Pass),
    /// Waits until the removal may begin.
    Due,
    Deleting(Garbage),
    /// Removes the garbage from the index, from this key on.
    Pruning(Box<[u8]>),
}

/// The result of [`Store::compact_step_if`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionStep {
    /// More is left of a scan, which writes nothing and so needs no pause.
    Scanning,
    /// More is left to do.
    Continues,
    /// Nothing was done, because the removal may not begin yet.
    Held,
    Finished,
}

impl Compaction {
    fn new(revision: i64, former: i64, finished: i64) -> Compaction {
        let stage = Stage::Hashing(Pass::new(former, revision));
        Compaction { revision, stage, finished, next: None }
    }

    /// A compaction that had begun before a restart.
    pub(super) fn resumed(revision: i64) -> Compaction {
        Compaction { revision, stage: Stage::Due, finished: NEVER_COMPACTED, next: None }
    }
}

/// The revision of the last scheduled compaction.
pub(super) fn scheduled(contents: &dyn Contents) -> Result<Option<i64>, Fatal> {
    revision_at(contents, SCHEDULED_COMPACTION)
}

/// The revision of the last finished compaction.
pub(super) fn finished(contents: &dyn Contents) -> Result<Option<i64>, Fatal> {
    revision_at(contents, FINISHED_COMPACTION)
}

fn revision_at(contents: &dyn Contents, name: &[u8]) -> Result<Option<i64>, Fatal> {
    let stored = contents.get(Bucket::Meta, name)?;
    stored.map(|stored| Ok(change_of(&stored)?.main)).transpose()
}

impl Store {
    /// Makes history below `revision` unreadable, at the same entry on all members.
    /// [`Store::compact_step`] removes it from the disk.
    ///
    /// Fails with [`Error::Compacted`] if `revision` is not above the last one, with
    /// [`Error::FutureRev`] if it is above the current one (CMP-01).
    pub fn compact(&self, revision: i64) -> Result<(), Error> {
        let _writer = self.writer.lock();
        let former = self.compact_revision();
        if revision <= former {
            return Err(Error::Compacted);
        }
        if revision > self.current_revision() {
            return Err(Error::FutureRev);
        }
        self.record(SCHEDULED_COMPACTION, revision);
        let mut compaction = self.compaction.lock();
        self.compacted.store(revision, Ordering::Release);
        match compaction.as_mut() {
            // The current one is finished first: if each compaction replaced the previous one,
            // frequent compactions would never remove anything.
            Some(current) => current.next = Some((revision, former)),
            None => *compaction = Some(Compaction::new(revision, former, former)),
        }
        drop(compaction);
        self.compaction_due.notify();
        Ok(())
    }

    /// Removes old changes, about `batch` of them; returns false if there are none left.
    pub fn compact_step(&self, batch: usize) -> Result<bool, Fatal> {
        Ok(self.compact_step_if(batch, &|_| true)? != CompactionStep::Finished)
    }

    /// The same, but the removal of a compaction begins only when `may_remove` accepts its
    /// revision. That function runs under the store's lock for compactions.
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
        if let Stage::Hashing(pass) = &mut current.stage {
            if !pass.go_on(self)? {
                return Ok(CompactionStep::Scanning);
            }
            self.remember(pass.result());
            current.stage = Stage::Due;
            return Ok(CompactionStep::Continues);
        }
        if let Stage::Due = current.stage {
            if self.removed_revision() < revision && !may_remove(revision) {
                return Ok(CompactionStep::Held);
            }
            self.removed.fetch_max(revision, Ordering::AcqRel);
            let since = self.index().compacted();
            current.stage = Stage::Deleting(Garbage::new(revision, since, LISTED_CHANGES));
        }
        if let Stage::Deleting(garbage) = &mut current.stage {
            if !garbage.search(&self.index()) {
                return Ok(CompactionStep::Scanning);
            }
            let changes = garbage.take(batch);
            self.compacted_keys.fetch_add(changes.len() as u64, Ordering::Relaxed);
            let keys = changes.iter().map(|change| change.stored_key().into()).collect();
            self.backend.delete_all(Bucket::Key, keys);
            if !garbage.is_exhausted() {
                return Ok(CompactionStep::Continues);
            }
            current.stage = Stage::Pruning(Box::default());
        }
        if let Stage::Pruning(from) = &mut current.stage
            && let Some(next) = self.index_mut().compact(from, revision, RANGE_SLICE_KEYS)
        {
            *from = next;
            return Ok(CompactionStep::Scanning);
        }
        self.record(FINISHED_COMPACTION, revision);
        let next = current.next;
        *compaction = next.map(|(next, former)| Compaction::new(next, former, revision));
        Ok(next.map_or(CompactionStep::Finished, |_| CompactionStep::Continues))
    }

    /// Waits until there may be work for [`Store::compact_step`] again. Only one task may wait.
    pub(crate) async fn compaction_due(&self) {
        self.compaction_due.notified().await;
    }

    /// Whether [`Store::compact_step`] has work to do.
    pub fn compaction_pending(&self) -> bool {
        self.compaction.lock().is_some()
    }

    /// Whether this member still stores changes that were compacted at `revision`, which is the
    /// current compact revision or an earlier one. Later compactions do not prolong this.
    pub fn is_removing(&self, revision: i64) -> bool {
        let compaction = self.compaction.lock();
        compaction.as_ref().is_some_and(|current| current.finished < revision)
    }

    /// Finishes the compaction that was interrupted when the member on `backend` stopped. Blocks
    /// until this is done and durable.
    pub fn finish_compaction(backend: &Arc<Backend>) -> Result<(), Fatal> {
        if scheduled(&**backend)? <= finished(&**backend)? {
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

    fn record(&self, name: &'static [u8], revision: i64) {
        let value = Revision::put(revision, 0).stored_key();
        self.backend.put(Bucket::Meta, Bytes::from_static(name), value.into());
    }
}
