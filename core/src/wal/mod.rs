//! The write-ahead log: a member's votes and entries, which are on disk before the member
//! acknowledges them.
//!
//! The log consists of segments: files named `wal-` and a number of 16 hex digits. A segment is a
//! sequence of [records](RecordKind). Only the newest segment grows; the others never change:
//!
//! ```text
//! wal-0000000000000001          wal-0000000000000002
//! | Start | Vote | Entry | Entry || Start | Entry | Truncate | Entry | 0 0 0 0 0 |
//!         ^ oldest entry needed           ^ says where segment 1 ended
//! ```
//!
//! [`Wal`] is synchronous and has one writer: fill a [`Batch`], [`Wal::write`] it, [`Wal::sync`].
//! The caller (the Raft log) defines the meaning of the records, with one exception: each segment
//! begins with a checkpoint of the caller's whole state except entries. So earlier segments are
//! needed only for their entries, and can be removed oldest first.
//!
//! Invariants:
//!
//! * A record is durable only after a sync that began after its write has succeeded. After an error
//!   the log's content is unknown, so all further writes are rejected: the member must stop and
//!   read the log again. (Rebello et al., "Can Applications Recover from fsync Failures?", ATC
//!   2020.)
//! * After the last record there are only zeroes, which are preallocated in steps. So a sync need
//!   not change the file's length and extents, and recovery can tell the end from corruption. After
//!   large records the zeroes are a hole in the file.
//! * A new segment is started only when all earlier ones are durable, and its `Start` is durable
//!   before the next record is written. So only the newest segment can have a torn tail.
//! * Opening the log removes a torn tail durably, and writes the last unconfirmed records again
//!   before anything follows them: if only the process crashed, they may be in the page cache
//!   alone.
//!
//! Recovery restores exactly the durable records, or fails; `recovery.rs` explains the rule.

mod record;
mod recovery;
mod segment;
#[cfg(test)]
mod tests;
mod window;

use std::sync::Arc;

pub(crate) use self::segment::PREFIX as SEGMENT_PREFIX;
use crate::error::Fatal;
use crate::platform::{Disk, File};

pub use record::{Batch, RecordKind, RecordPosition};
pub use recovery::{RecordVisitor, RecoveredRecord};
pub(crate) use segment::quarantine;
pub use segment::{LocatedRecord, Segments};
use segment::{corruption_error, create_segment, io_error, remove_segment, segment_numbers};

/// The only format that this code writes and reads.
const FORMAT_VERSION: u32 = 1;
/// The size of a `Start` record's prefix, which holds the format version and the previous segment's
/// end offset, and precedes the caller's state.
const START_PREFIX_BYTES: usize = 8;
/// After a record of this many bytes, space is preallocated sparsely instead of with zeroes: for
/// such records, writing every byte twice costs more than the syncs that allocate blocks.
const LARGE_RECORD_BYTES: usize = 2_000;
/// The same holds for a batch of small records that fills a block.
const LARGE_BATCH_BYTES: usize = 4_096;

/// Synced records are evicted from the page cache in multiples of this many bytes.
const CACHE_DROP_BYTES: u64 = 1024 * 1024;

/// The WAL's segment and preallocation sizes, in bytes.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// The size at which the WAL rotates to a new segment. A single larger batch gets a segment of
    /// its own.
    pub segment_bytes: u64,
    /// How many bytes are preallocated with zeroes at a time.
    pub preallocate_bytes: u64,
}

impl Default for WalOptions {
    fn default() -> Self {
        WalOptions { segment_bytes: 64 * 1024 * 1024, preallocate_bytes: 1024 * 1024 }
    }
}

/// Whether `disk` has a log.
pub fn exists_on(disk: &dyn Disk) -> Result<bool, Fatal> {
    Ok(!segment_numbers(disk)?.is_empty())
}

/// The single writer of the write-ahead log.
pub struct Wal {
    disk: Arc<dyn Disk>,
    options: WalOptions,
    segments: Segments,
    newest: u64,
    file: Arc<dyn File>,
    /// The offset for the next record.
    end: u64,
    /// Everything before this offset is synced.
    durable_to: u64,
    /// From `end` to this offset, the file contains zeroes.
    zeroed_to: u64,
    /// The records before this offset were dropped from the page cache.
    uncached_to: u64,
    /// The offset after the newest segment's `Start` record; 0 if an existing segment was opened.
    start_record_end: u64,
    failed: bool,
    is_rotation_requested: bool,
}

impl Wal {
    /// Opens the log on `disk`, or creates a new one, and passes every record to `visit` in order.
    ///
    /// `visit` returns an error for a record that contradicts earlier ones. This becomes
    /// [`Fatal::Corrupt`], and so does corruption that is not a torn tail. A new log starts with
    /// `state`. When this returns, all visited records are durable.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: WalOptions,
        state: &[u8],
        visit: &mut RecordVisitor<'_>,
    ) -> Result<Wal, Fatal> {
        let segments = Segments::default();
        let newest = match recovery::recover(&*disk, &segments, visit)? {
            Some(newest) => newest,
            None => create_segment(&*disk, 1)?,
        };
        segments.insert(newest.number, newest.file.clone());
        let mut wal = Wal {
            disk,
            options,
            segments,
            newest: newest.number,
            file: newest.file,
            end: newest.end,
            durable_to: newest.end,
            zeroed_to: newest.length,
            uncached_to: 0,
            start_record_end: 0,
            failed: false,
            is_rotation_requested: false,
        };
        if wal.end == 0 {
            wal.write_start(0, state)?;
        }
        Ok(wal)
    }

    /// Writes `batch` after all earlier records. It is durable only after [`Wal::sync`].
    ///
    /// If the batch begins a new segment, `state` is called for the payload of its `Start` record:
    /// everything that recovery needs from earlier records, except entries.
    pub fn write(
        &mut self,
        batch: &mut Batch,
        state: impl FnOnce() -> Vec<u8>,
    ) -> Result<(), Fatal> {
        self.poison_on_error(|wal| {
            let full = wal.end + batch.len() as u64 > wal.options.segment_bytes;
            if std::mem::take(&mut wal.is_rotation_requested)
                || (full && wal.end > wal.start_record_end)
            {
                wal.rotate(&state())?;
            }
            assert!(wal.durable_to > 0, "a record follows a start that is not durable");
            wal.append(batch)
        })
    }

    /// Writes `batch` only if it fits in the newest segment's preallocated space; returns whether
    /// it did. Meant for best-effort records that are not synced.
    pub fn write_if_preallocated(&mut self, batch: &mut Batch) -> Result<bool, Fatal> {
        if self.end + batch.len() as u64 > self.zeroed_to {
            return Ok(false);
        }
        self.poison_on_error(|wal| wal.append(batch)).map(|()| true)
    }

    /// Makes all written records durable.
    pub fn sync(&mut self) -> Result<(), Fatal> {
        self.poison_on_error(|wal| wal.sync_newest())
    }

    /// Evicts synced records from the page cache, so that later writes reuse their pages.
    /// Allocating a new page costs more than copying data into it, especially in a virtual machine.
    pub fn drop_cache(&mut self) {
        let end = self.durable_to - self.durable_to % CACHE_DROP_BYTES;
        if end > self.uncached_to {
            // Overlap the previous range: the kernel has kept any large folio that crossed its end.
            let start = self.uncached_to.saturating_sub(CACHE_DROP_BYTES);
            self.file.drop_cache(start, end - start);
            self.uncached_to = end;
        }
    }

    /// Removes all segments before `segment`, the oldest first, but never the newest.
    ///
    /// The caller must ensure that all their entries are purged, and that the purge record is
    /// durable.
    pub fn remove_before(&mut self, segment: u64) -> Result<(), Fatal> {
        let limit = segment.min(self.newest);
        self.poison_on_error(|wal| {
            while let Some(oldest) = wal.segments.oldest().filter(|oldest| *oldest < limit) {
                wal.segments.remove(oldest);
                remove_segment(&*wal.disk, oldest)?;
            }
            Ok(())
        })
    }

    /// The segment and the offset at which the durable records end.
    pub(crate) fn durable_end(&self) -> (u64, u64) {
        (self.newest, self.durable_to)
    }

    /// Makes the next write begin a new segment.
    pub(crate) fn request_rotation(&mut self) {
        self.is_rotation_requested = true;
    }

    /// The reader of the log, for use on any thread.
    pub fn segments(&self) -> Segments {
        self.segments.clone()
    }

    /// Runs `change`, and poisons the WAL if it fails: all later changes are rejected.
    fn poison_on_error<T>(
        &mut self,
        change: impl FnOnce(&mut Wal) -> Result<T, Fatal>,
    ) -> Result<T, Fatal> {
        if self.failed {
            return Err(Fatal::Invariant("the write-ahead log failed before".to_owned()));
        }
        let result = change(self);
        self.failed = result.is_err();
        result
    }

    fn rotate(&mut self, state: &[u8]) -> Result<(), Fatal> {
        if self.durable_to < self.end {
            self.sync_newest()?;
        }
        assert_eq!(self.durable_to, self.end, "only the newest segment may have a torn tail");
        let previous_end = self.end;
        let exhausted =
            || corruption_error(self.newest, 0u64, "the segment's number is impossibly high");
        let next = create_segment(&*self.disk, self.newest.checked_add(1).ok_or_else(exhausted)?)?;
        self.segments.insert(next.number, next.file.clone());
        self.newest = next.number;
        self.file = next.file;
        (self.end, self.durable_to, self.zeroed_to, self.uncached_to) = (0, 0, 0, 0);
        self.write_start(previous_end, state)
    }

    fn write_start(&mut self, previous_end: u64, state: &[u8]) -> Result<(), Fatal> {
        let mut start = Batch::default();
        start.push(RecordKind::Start, |buffer| {
            buffer.extend(FORMAT_VERSION.to_le_bytes());
            buffer.extend((previous_end as u32).to_le_bytes());
            buffer.extend(state);
        });
        self.append(&mut start)?;
        self.start_record_end = self.end;
        self.sync_newest()
    }

    fn append(&mut self, batch: &mut Batch) -> Result<(), Fatal> {
        assert!(!self.failed, "a write after a failure");
        assert!(self.end <= self.zeroed_to, "the records end beyond the preallocated space");
        let (start, end) = (self.end, self.end + batch.len() as u64);
        if u32::try_from(end).is_err() {
            return Err(Fatal::Invariant(format!("a batch of {} bytes", batch.len())));
        }
        let bytes = batch.seal(self.newest, start, self.durable_to);
        let written = self.file.write_at(start, bytes);
        written.map_err(|error| io_error("write", self.newest, error))?;
        if end > self.zeroed_to {
            let is_large =
                batch.largest_record() >= LARGE_RECORD_BYTES || batch.len() >= LARGE_BATCH_BYTES;
            self.preallocate(end, is_large)?;
        }
        self.end = end;
        Ok(())
    }

    /// Writes zeroes from `from` to the next preallocation boundary, but not beyond the segment's
    /// size limit. With `sparse`, it only extends the file, which also reads as zeroes.
    fn preallocate(&mut self, from: u64, sparse: bool) -> Result<(), Fatal> {
        assert!(from >= self.end, "zeroes would overwrite records");
        let step = self.options.preallocate_bytes.max(1);
        let to = from.next_multiple_of(step).min(self.options.segment_bytes).max(from);
        self.zeroed_to = to;
        if sparse {
            return self.file.set_len(to).map_err(|error| io_error("write", self.newest, error));
        }
        let zeroes = vec![0; (to - from).min(self.file.preallocation_write_bytes()) as usize];
        let mut at = from;
        while at < to {
            let chunk = &zeroes[..(to - at).min(zeroes.len() as u64) as usize];
            let written = self.file.write_at(at, chunk);
            written.map_err(|error| io_error("write", self.newest, error))?;
            at += chunk.len() as u64;
        }
        Ok(())
    }

    fn sync_newest(&mut self) -> Result<(), Fatal> {
        assert!(!self.failed, "a sync after a failure");
        self.file.sync().map_err(|error| io_error("sync", self.newest, error))?;
        self.durable_to = self.end;
        self.segments.set_durable_end(self.newest, self.end);
        Ok(())
    }
}
