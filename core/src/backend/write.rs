//! Puts, deletions and batches. They change only the in-memory `pending` layer.

use std::sync::MutexGuard;

use bytes::Bytes;

use super::{Backend, Bucket, Entries};

/// A flush of this many bytes gains nothing from waiting for more, and each new page of memory
/// costs more than writing it to a file.
const EAGER_FLUSH_BYTES: usize = 8 << 20;

impl Backend {
    /// Begins a batch: flushes are blocked until [`BatchGuard::end`]. If the guard is dropped
    /// earlier, after an error or a panic, none of the batch's writes ever becomes durable.
    ///
    /// Do not flush on the same thread while holding the guard; that would deadlock.
    pub fn batch(&self) -> BatchGuard<'_> {
        BatchGuard { backend: self, is_complete: false, _lock: self.batch.lock() }
    }

    /// Writes `value` at `key`. Reads see it immediately; it is durable after the next flush.
    pub fn put(&self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.write_checksum.record(bucket, &key, Some(&value));
        let mut state = self.state_mut();
        state.pending.put(bucket, key, value);
        if state.pending.bytes() >= EAGER_FLUSH_BYTES {
            self.flush_due.notify();
        }
    }

    /// Waits until a flush should begin before its time. Only one task may wait.
    pub(crate) async fn wait_until_flush_due(&self) {
        while self.pending_bytes() < EAGER_FLUSH_BYTES {
            self.flush_due.notified().await;
        }
    }

    /// Writes all `entries` atomically.
    pub fn put_all(&self, bucket: Bucket, entries: Entries) {
        entries
            .iter()
            .for_each(|(key, value)| self.write_checksum.record(bucket, key, Some(value)));
        let mut state = self.state_mut();
        for (key, value) in entries {
            state.pending.put(bucket, key, value);
        }
    }

    /// Deletes `key`. Reads see the deletion immediately; it is durable after the next flush.
    pub fn delete(&self, bucket: Bucket, key: Bytes) {
        self.write_checksum.record(bucket, &key, None);
        self.state_mut().pending.delete(bucket, key);
    }

    /// Deletes all `keys` atomically, for a compaction. Each member compacts at its own pace, so
    /// these deletions are not included in the [`WriteChecksum`](super::WriteChecksum).
    pub fn delete_all(&self, bucket: Bucket, keys: Vec<Bytes>) {
        let mut state = self.state_mut();
        for key in keys {
            state.pending.delete(bucket, key);
        }
    }
}

/// A guard that makes a batch's writes atomic with respect to flushes. See [`Backend::batch`].
#[must_use]
pub struct BatchGuard<'a> {
    backend: &'a Backend,
    is_complete: bool,
    _lock: MutexGuard<'a, ()>,
}

impl BatchGuard<'_> {
    /// Marks the batch as complete, and releases it for flushing.
    pub fn end(mut self) {
        self.is_complete = true;
    }
}

impl Drop for BatchGuard<'_> {
    fn drop(&mut self) {
        if !self.is_complete {
            // Mark the failure before the lock is released, because a flush may be waiting for the
            // lock.
            self.backend.mark_failed();
        }
    }
}
