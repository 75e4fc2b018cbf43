//! Puts, deletions and batches. They change only the layer `pending`, which is in memory.

use std::sync::MutexGuard;

use bytes::Bytes;

use super::{Backend, Bucket, Entries};

impl Backend {
    /// Begins a batch: until [`BatchGuard::end`], no flush takes its writes. If the guard is
    /// dropped earlier, after an error or a panic, none of them ever becomes durable.
    ///
    /// Do not flush on the same thread while holding it.
    pub fn batch(&self) -> BatchGuard<'_> {
        BatchGuard { backend: self, ended: false, _held: self.batch.lock() }
    }

    /// Writes `value` at `key`. Reads see it at once; it is durable after the next flush.
    pub fn put(&self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.changes.note(bucket, &key, Some(&value));
        self.state_mut().pending.put(bucket, key, value);
    }

    /// Writes all `entries` in one step.
    pub fn put_all(&self, bucket: Bucket, entries: Entries) {
        entries.iter().for_each(|(key, value)| self.changes.note(bucket, key, Some(value)));
        let mut state = self.state_mut();
        for (key, value) in entries {
            state.pending.put(bucket, key, value);
        }
    }

    /// Deletes `key`. Reads see that at once; it is durable after the next flush.
    pub fn delete(&self, bucket: Bucket, key: Bytes) {
        self.changes.note(bucket, &key, None);
        self.state_mut().pending.delete(bucket, key);
    }

    /// Deletes all `keys` in one step, for a compaction. Each member does that at its own pace, so
    /// it does not count in [`Changes`](super::Changes).
    pub fn delete_all(&self, bucket: Bucket, keys: Vec<Bytes>) {
        let mut state = self.state_mut();
        for key in keys {
            state.pending.delete(bucket, key);
        }
    }
}

/// While this exists, no flush separates the writes of the batch. See [`Backend::batch`].
#[must_use]
pub struct BatchGuard<'a> {
    backend: &'a Backend,
    ended: bool,
    _held: MutexGuard<'a, ()>,
}

impl BatchGuard<'_> {
    /// Ends the batch, which is complete now.
    pub fn end(mut self) {
        self.ended = true;
    }
}

impl Drop for BatchGuard<'_> {
    fn drop(&mut self) {
        if !self.ended {
            // Before the lock is released, because a flush may be waiting for it.
            self.backend.fail();
        }
    }
}
