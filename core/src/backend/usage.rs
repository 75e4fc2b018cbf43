//! The backend's sizes and counters, for the quota, the metrics and the disk health checks.

use std::sync::Arc;

use super::{Backend, Bucket, files};
use crate::platform::Disk;

/// A commit of fewer bytes is mostly overhead: about 48 kB of pages, and up to three syncs.
const SMALL_COMMIT_BYTES: usize = 512 * 1024;

impl Backend {
    /// Bytes written since the last flush began.
    pub fn pending_bytes(&self) -> usize {
        self.state().pending.bytes()
    }

    /// How many revisions were deleted since the last flush began.
    pub(crate) fn pending_deletions(&self) -> usize {
        self.state().pending.deleted_revisions()
    }

    /// Whether a flush has yet to free the space of deleted revisions.
    pub(crate) fn has_unflushed_deletions(&self) -> bool {
        let state = self.state();
        let mut layers = [Some(&state.pending), state.flushing.as_deref()].into_iter().flatten();
        layers.any(|layer| layer.deleted_revisions() > 0)
    }

    /// Whether another `bytes` of revisions fit without raising [`Backend::flushed_size`].
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        let added = self.unflushed_revision_bytes() + bytes;
        let state = self.state();
        state.database.size().projected_total(added) <= state.database.size().projected_total(0)
    }

    /// The number of writes that have not been flushed yet.
    pub(crate) fn unflushed_records(&self) -> usize {
        let state = self.state();
        let layers = [Some(&state.pending), state.flushing.as_deref()].into_iter().flatten();
        layers.flat_map(|layer| Bucket::ALL.map(|bucket| layer.entries(bucket).len())).sum()
    }

    /// Whether the next flush can be postponed: the commit's overhead would exceed its payload,
    /// and it would neither free a compaction's space nor persist a change of members, users or
    /// alarms.
    pub(crate) fn can_postpone_flush(&self) -> bool {
        let pending = &self.state().pending;
        let can_wait = |bucket| match bucket {
            Bucket::Key => pending.deleted_revisions() == 0,
            Bucket::Meta | Bucket::Lease => true,
            _ => pending.entries(bucket).is_empty(),
        };
        pending.bytes() < SMALL_COMMIT_BYTES && Bucket::ALL.into_iter().all(can_wait)
    }

    /// The size that etcd's database file would have after the same writes. It shrinks only through
    /// defragmentation. The actual file has a different size.
    pub fn size(&self) -> u64 {
        let state = self.state();
        let flushing = state.flushing.as_ref().map_or(0, |layer| layer.revision_bytes());
        state.database.size().projected_total(state.pending.revision_bytes() + flushing)
    }

    /// The bytes of the revisions that the next flushes will add.
    pub(crate) fn unflushed_revision_bytes(&self) -> u64 {
        let state = self.state();
        state.pending.revision_bytes() + state.flushing.as_ref().map_or(0, |it| it.revision_bytes())
    }

    /// [`Backend::size`] at the last flush.
    pub(crate) fn flushed_size(&self) -> u64 {
        self.state().database.size().projected_total(0)
    }

    /// How many bytes of [`Backend::size`] contain data, at the last flush.
    pub fn size_in_use(&self) -> u64 {
        self.state().database.size().bytes_in_use()
    }

    /// The bytes that the database's files take on the disk, at the last flush.
    pub fn disk_bytes(&self) -> u64 {
        self.state().database.disk_bytes()
    }

    /// The free space on the database's disk, in bytes; `None` if unknown.
    pub fn disk_free_bytes(&self) -> Option<u64> {
        let name = files::database_name(self.state().database.number());
        self.disk.free_bytes(&name)
    }

    /// The number of completed reads, writes and syncs. While it increases, the disk is making
    /// progress.
    pub fn io_operations(&self) -> u64 {
        self.disk.operations()
    }

    /// The number of readers that currently use the database: gets, scans and views.
    pub fn open_reads(&self) -> u64 {
        Arc::strong_count(&self.state().database).saturating_sub(1) as u64
    }
}
