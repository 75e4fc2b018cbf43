//! Makes the pending writes durable, and stops all writing on close or after a failure.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::defragment::WriteGuard;
use super::layer::Layer;
use super::{Backend, Bucket};
use crate::error::Fatal;

/// The number of flushed entries that are added to the write cache per lock acquisition.
const CACHE_FILL_BATCH: usize = 1_000;

impl Backend {
    /// Moves all writes so far into one durable transaction. Blocks, so call it off the node's
    /// thread.
    ///
    /// After a failure the file's content is unknown, and every later flush fails, too.
    pub fn flush(&self) -> Result<(), Fatal> {
        self.flush_locked(&mut self.write_lock.lock())
    }

    pub(super) fn flush_locked(&self, writing: &mut WriteGuard<'_>) -> Result<(), Fatal> {
        let (layer, database) = {
            let _batch = self.batch.lock();
            // Check under the batch lock, because an aborted batch marks the backend as failed
            // before it releases that lock.
            self.check_not_failed()?;
            let mut state = self.state_mut();
            if state.pending.is_empty() {
                return Ok(());
            }
            assert!(state.flushing.is_none(), "a flush begins before the last one has ended");
            let layer = Arc::new(std::mem::take(&mut state.pending));
            state.flushing = Some(layer.clone());
            (layer, state.database.clone())
        };
        let committed = database.commit(&layer.changes()).inspect_err(|_| self.mark_failed())?;
        if let Some(copy) = writing.as_mut() {
            copy.mirror_flush(&layer);
        }
        self.limit_client_views(&database, &committed);
        self.fill_write_cache(&layer);
        let flushed = {
            let mut state = self.state_mut();
            assert!(Arc::ptr_eq(&state.database, &database), "the database changed during a flush");
            state.database = Arc::new(committed);
            state.flushing.take()
        };
        // Drop the layer outside the lock, because freeing many entries takes a while.
        drop((layer, flushed));
        Ok(())
    }

    /// Flushes, and persists the free-page state. Until the next flush, a startup that [trusts the
    /// disk](super::BackendOptions::disk_detects_corruption) then reads only a few pages.
    pub fn record_free_pages(&self) -> Result<(), Fatal> {
        let mut writing = self.write_lock.lock();
        self.flush_locked(&mut writing)?;
        let database = self.state().database.clone();
        database.record_free_pages().inspect_err(|_| self.mark_failed())
    }

    /// Flushes, and releases the disk: this backend does not change its files afterwards. Reads
    /// continue. Blocks, so call it off the node's thread.
    pub fn close(&self) -> Result<(), Fatal> {
        let mut writing = self.write_lock.lock();
        // An unfinished copy removes its file when it is dropped.
        drop(writing.take());
        let flushed = self.flush_locked(&mut writing);
        if flushed.is_ok() {
            let database = self.state().database.clone();
            if let Err(error) = database.record_clean_shutdown(&*self.disk) {
                crate::log!(warn, %error, "the next start will check all pages of the database");
            }
        }
        self.disk.fence_off();
        flushed
    }

    /// Releases the disk without writing to it, so that the next startup verifies every page.
    pub(crate) fn abandon(&self) {
        self.mark_failed();
        self.disk.fence_off();
    }

    /// Adds the key-values in `layer` to the write cache. In the meantime, readers still find them
    /// in `flushing`.
    fn fill_write_cache(&self, layer: &Layer) {
        let mut entries = layer.entries(Bucket::Key).iter().peekable();
        while entries.peek().is_some() {
            let mut state = self.state_mut();
            for (key, value) in entries.by_ref().take(CACHE_FILL_BATCH) {
                state.write_cache.set(key, value);
            }
        }
    }

    /// Evicts the revisions below the stored key `key` from the write cache.
    pub(crate) fn evict_written_below(&self, key: &[u8]) {
        while self.state_mut().write_cache.evict_below(key, CACHE_FILL_BATCH) {}
    }

    pub(super) fn check_not_failed(&self) -> Result<(), Fatal> {
        match self.failed.load(Ordering::Acquire) {
            true => Err(Fatal::Backend("an earlier failure left its contents unknown".into())),
            false => Ok(()),
        }
    }

    /// Marks the backend as failed. All further flushes are rejected, because the pending writes
    /// are incomplete.
    pub(crate) fn mark_failed(&self) {
        self.failed.store(true, Ordering::Release);
    }
}
