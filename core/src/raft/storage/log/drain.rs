//! The drain job: makes all queued requests durable with one sync.

use std::io;
use std::sync::Arc;

use super::writer::{LogRequest, LogWriter};
use super::{LogFailure, LogShared, QueuedRequest, State};
use crate::error::Fatal;
use crate::raft::types::LogId;
use crate::trace::{Event, Note};
use crate::wal::RecordPosition;

/// The drain job's next unit of work.
enum DrainWork {
    Batch(Vec<QueuedRequest>, Option<LogId>),
    /// The queue has just become empty: write a sync marker, or the committed log ID if it has
    /// changed.
    SyncMarker(Option<LogId>),
}

impl LogShared {
    /// Writes batches until the queue is empty. Runs on the worker; at most one drain job runs at a
    /// time.
    pub(super) fn drain(self: Arc<Self>) {
        let mut writer = self.writer.lock();
        let mut marked = false;
        while let Some(work) = self.take_work(marked) {
            // Write no sync marker after a flush, because the caller may already have released the
            // disk.
            marked = match &work {
                DrainWork::Batch(batch, _) => {
                    batch.iter().any(|queued| matches!(queued.request, LogRequest::Flush))
                }
                DrainWork::SyncMarker(_) => true,
            };
            let done = match work {
                DrainWork::Batch(batch, committed) => self.write(&mut writer, batch, committed),
                DrainWork::SyncMarker(committed) => writer.write_sync_marker(committed),
            };
            if let Err(fatal) = done {
                self.fail(fatal);
            }
        }
    }

    fn write(
        &self,
        writer: &mut LogWriter,
        batch: Vec<QueuedRequest>,
        committed: Option<LogId>,
    ) -> Result<(), Fatal> {
        let count = batch.len() as u64;
        let bytes = batch.iter().map(|queued| queued.bytes as u64).sum();
        let requests = batch.iter().map(|queued| &queued.request);
        let written = writer.write(requests, committed, &self.host.clock, &self.counters);
        match written {
            Ok(placed) => {
                self.durable.set(writer.last());
                self.record_positions(placed);
                self.host.trace.emit(|| Event::LogSynced { bytes, requests: count });
                if let Some(LogId { index: last, .. }) = writer.last().filter(|_| bytes > 0) {
                    self.host.trace.emit(|| Event::Note(Note::LogDurable { last }));
                }
            }
            Err(fatal) => drop(self.fail(fatal)),
        }
        // If the log has failed meanwhile, the requests fail, too.
        let failure = self.state.lock().failure.clone();
        for queued in batch {
            let result = failure.as_ref().map_or(Ok(()), |failure| Err(failure.error()));
            (queued.done)(result);
        }
        // Clean up only after completing the requests, so that the cleanup does not delay them.
        if !self.options.keeps_page_cache {
            writer.drop_cache();
        }
        if failure.is_some() { Ok(()) } else { writer.remove_purged() }
    }

    /// Records the positions of entries that have become durable. The cache may drop them now.
    fn record_positions(&self, placed: Vec<(LogId, RecordPosition)>) {
        let mut state = self.state.lock();
        state.progress_at = self.host.clock.now();
        for (id, position) in placed {
            state.index.set_position(id, position);
        }
        let State { index, cache, .. } = &mut *state;
        let durable = |at| index.get(at).is_some_and(|slot| slot.position.is_some());
        cache.shrink(self.options.cache_bytes, durable);
    }

    /// Records that the log can no longer be trusted; the first time, also notifies the host.
    /// Returns the error for the caller.
    pub(super) fn fail(&self, fatal: Fatal) -> io::Error {
        let failure = LogFailure::new(&fatal);
        let error = failure.error();
        let first = {
            let mut state = self.state.lock();
            let first = state.failure.is_none();
            state.failure.get_or_insert(failure);
            first
        };
        if first {
            (self.host.on_fatal)(fatal);
        }
        error
    }

    /// Dequeues the next batch. Returns `None` to end the drain job, and clears `draining` under
    /// the same lock as the check for an empty queue.
    fn take_work(&self, marked: bool) -> Option<DrainWork> {
        let mut state = self.state.lock();
        if state.queue.is_empty() && (marked || state.failure.is_some()) {
            state.draining = false;
            return None;
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < self.options.batch_bytes
            && let Some(queued) = state.queue.pop_front()
        {
            bytes += queued.bytes;
            batch.push(queued);
        }
        // The committed entry may still be queued, so its log ID is written only once the queue is
        // empty.
        let unwritten = state.queue.is_empty() && state.is_committed_dirty;
        let committed = state.committed.filter(|_| unwritten);
        state.is_committed_dirty &= !unwritten;
        match batch.is_empty() {
            true => Some(DrainWork::SyncMarker(committed)),
            false => Some(DrainWork::Batch(batch, committed)),
        }
    }
}
