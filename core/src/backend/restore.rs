//! Writes a complete new database file, from a raft snapshot or for a defragmentation.

use std::mem::take;
use std::sync::Arc;

use bytes::Buf;

use super::changes::ChangeBuffer;
use super::database::Database;
use super::snapshot::{END_MARKER, FRAME_HEADER_BYTES, RECORD_HEADER_BYTES};
use super::{BackendOptions, Bucket, Entries, files, local_records};
use crate::checksum::checksum;
use crate::error::Fatal;
use crate::limits::PEER_MESSAGE_BYTES;
use crate::platform::Disk;

/// How many bytes are buffered before they are written to the file. A buffer that fits into the
/// CPU's cache is faster than a larger one.
pub(super) const STAGE_BYTES: usize = 512 << 10;
/// The files are synced after this many bytes, so that the final sync is short.
const SYNC_BYTES: usize = 16 << 20;

/// Writes a new database file. If it is dropped before [`Restorer::finish`], the file is removed.
pub struct Restorer {
    disk: Arc<dyn Disk>,
    number: u64,
    /// The new database; `None` once the final commit has begun.
    database: Option<Database>,
    buffer: ChangeBuffer,
    /// The size at which `buffer` is written.
    stage_bytes: usize,
    /// The files are synced when `unsynced_bytes` reaches this.
    sync_bytes: usize,
    unsynced_bytes: usize,
    /// Received bytes of an incomplete frame.
    partial_frame: Vec<u8>,
    record_count: u64,
    has_end_marker: bool,
    /// The receiving member's local records, which replace the sender's.
    local_records: Entries,
}

impl Restorer {
    /// Creates a new file. No other file may be created on the disk concurrently; see
    /// [`Backend::restorer`](super::Backend::restorer).
    pub(crate) fn create(disk: Arc<dyn Disk>, options: BackendOptions) -> Result<Restorer, Fatal> {
        let number = files::highest_number(&*disk)?.checked_add(1).ok_or_else(|| {
            let detail = "its number is impossibly high".to_owned();
            Fatal::Corrupt { file: files::database_name(u64::MAX), offset: 0, detail }
        })?;
        let database = Database::create(disk.clone(), number, options);
        let database = Some(database.inspect_err(|_| discard(&*disk, number))?);
        let stage_bytes = options.pending_bytes.min(STAGE_BYTES);
        Ok(Restorer {
            disk,
            number,
            database,
            buffer: ChangeBuffer::default(),
            stage_bytes,
            sync_bytes: options.pending_bytes.min(SYNC_BYTES),
            unsynced_bytes: 0,
            partial_frame: Vec::new(),
            record_count: 0,
            has_end_marker: false,
            local_records: Entries::new(),
        })
    }

    /// The number of the new file.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Replaces the sender's local records with `local`.
    pub(crate) fn with_local_records(mut self, local: Entries) -> Restorer {
        self.local_records = local;
        self
    }

    /// Consumes the next bytes of the stream from [`Chunks`](super::Chunks), which may be split at
    /// any offset.
    ///
    /// Fails if the bytes are corrupt, after which the restorer must not be used.
    pub fn write_chunk(&mut self, bytes: &[u8]) -> Result<(), Fatal> {
        let mut partial = take(&mut self.partial_frame);
        // A chunk usually consists of whole frames, which need no copy.
        if partial.is_empty() {
            partial.extend_from_slice(self.write_frames(bytes)?);
        } else {
            partial.extend_from_slice(bytes);
            let written = partial.len() - self.write_frames(&partial)?.len();
            partial.drain(..written);
        }
        self.partial_frame = partial;
        Ok(())
    }

    /// Writes the complete frames at the start of `bytes`, and returns the rest.
    fn write_frames<'a>(&mut self, mut bytes: &'a [u8]) -> Result<&'a [u8], Fatal> {
        while let Some((mut header, rest)) = bytes.split_at_checked(FRAME_HEADER_BYTES) {
            let (length, expected) = (header.get_u32_le(), header.get_u32_le());
            let end = length == END_MARKER;
            let length = if end { 8 } else { length as usize };
            if self.has_end_marker || length > PEER_MESSAGE_BYTES {
                return Err(corrupt_snapshot("it has trailing data or an oversized frame"));
            }
            let Some((mut payload, rest)) = rest.split_at_checked(length) else { break };
            bytes = rest;
            if checksum(payload) != expected {
                return Err(corrupt_snapshot("a frame fails its checksum"));
            }
            if end {
                self.has_end_marker = true;
                if payload.get_u64_le() != self.record_count {
                    return Err(corrupt_snapshot("records are missing"));
                }
            } else {
                self.write_records(payload)?;
            }
        }
        Ok(bytes)
    }

    fn write_records(&mut self, mut payload: &[u8]) -> Result<(), Fatal> {
        while !payload.is_empty() {
            if payload.len() < RECORD_HEADER_BYTES {
                return Err(corrupt_snapshot("a record is truncated"));
            }
            let number = payload.get_u8();
            let (key, value) = (payload.get_u32_le() as usize, payload.get_u32_le() as usize);
            if key.saturating_add(value) > payload.len() {
                return Err(corrupt_snapshot("a record is truncated"));
            }
            let Some(bucket) = Bucket::from_number(number) else {
                // The frame's checksum is correct, so an unknown bucket indicates a newer release,
                // not corruption.
                return Err(Fatal::Backend(format!(
                    "the received snapshot was made by a newer release of Coracle: it has bucket \
                     {number}, which this one does not know; start that release here too"
                )));
            };
            let (record, rest) = payload.split_at(key + value);
            let (key, value) = record.split_at(key);
            payload = rest;
            self.record_count += 1;
            if !local_records::is_local(bucket, key) {
                self.put(bucket, key, value)?;
            }
        }
        Ok(())
    }

    /// Adds one entry.
    pub(crate) fn put(
        &mut self,
        bucket: Bucket,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<(), Fatal> {
        self.change(bucket, key.as_ref(), Some(value.as_ref()))
    }

    /// Adds an entry, or removes one that was added before if there is no `value`.
    pub(super) fn change(
        &mut self,
        bucket: Bucket,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), Fatal> {
        self.buffer.push(bucket, key, value);
        if self.buffer.bytes() < self.stage_bytes {
            return Ok(());
        }
        let Some(database) = &mut self.database else { return Ok(()) };
        *database = database.stage(&self.buffer.changes())?;
        self.unsynced_bytes += self.buffer.bytes();
        self.buffer.clear();
        if self.unsynced_bytes >= self.sync_bytes {
            database.sync_staged()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// Makes the file durable and marks it as complete. Fails if the stream has not ended.
    pub fn finish(mut self) -> Result<(), Fatal> {
        if !self.has_end_marker || !self.partial_frame.is_empty() {
            return Err(corrupt_snapshot("it ended early"));
        }
        for (key, value) in take(&mut self.local_records) {
            self.put(Bucket::Meta, key, value)?;
        }
        self.complete()
    }

    pub(crate) fn complete(mut self) -> Result<(), Fatal> {
        assert!(self.partial_frame.is_empty(), "a database is completed within a frame");
        assert!(
            self.local_records.is_empty(),
            "a database is completed without the member's records"
        );
        let Some(database) = self.database.take() else {
            return Err(Fatal::Invariant("a restorer finishes once".into()));
        };
        let number = self.number;
        // This commit also makes the earlier staged commits durable.
        let committed = database.commit_packed(&self.buffer.changes())?;
        drop(database);
        // Close before marking the file complete: the next opener needs exclusive access, and
        // closing writes to the file.
        committed.close()?;
        files::mark_complete(&*self.disk, number)
    }
}

impl Drop for Restorer {
    fn drop(&mut self) {
        if let Some(database) = self.database.take() {
            drop(database);
            discard(&*self.disk, self.number);
        }
    }
}

/// Removes the incomplete file `number`. If that fails, the next start removes it.
fn discard(disk: &dyn Disk, number: u64) {
    if let Err(error) = files::remove_database(disk, number) {
        crate::log!(warn, %error, "an abandoned database file remains until the next start");
    }
}

fn corrupt_snapshot(detail: &str) -> Fatal {
    Fatal::Backend(format!("the received snapshot is corrupt: {detail}"))
}
