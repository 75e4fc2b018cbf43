//! A record's encoding and checksums, and batches of records.
//!
//! ```text
//!  0        4        8            12           16             20            20+length
//!  | length | kind   | durable_to | header_crc | payload_crc  | payload ... | 0..3 zeroes |
//! ```
//!
//! All numbers are little-endian 32-bit, and records start at multiples of four. `header_crc` is
//! the CRC-32C of the segment's number, the offset in the segment and the first twelve bytes, so a
//! record is valid only where it was written: bytes that the disk wrote to the wrong place, or
//! stale bytes, fail the check. `payload_crc` continues `header_crc` over payload and padding, so
//! the checksums cover the whole record. The header has its own checksum because recovery tries
//! every offset after a corrupt record, which must be cheap.
//!
//! `durable_to` is the offset up to which the segment was synced when the record was written. With
//! it, recovery can tell a torn tail from corruption in the middle, see
//! [`recovery`](super::recovery).

use bytes::Buf;

use crate::checksum::extend_checksum;

/// The size of the header before the payload.
pub(super) const HEADER_BYTES: usize = 20;
/// Records start at multiples of this.
pub(super) const ALIGNMENT: usize = 4;

/// The kind of a record. The WAL itself writes `Start`; the Raft log writes the other kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKind {
    /// The first record of a segment, which holds the log's state at that point.
    Start = 1,
    /// A sync marker: only confirms, with its `durable_to`, that everything before it was synced.
    SyncMarker = 2,
    /// The member's vote.
    Vote = 3,
    /// A log entry.
    Entry = 4,
    /// The entries after a log ID were removed.
    Truncate = 5,
    /// The entries up to a log ID were removed.
    Purge = 6,
    /// The entries up to a log ID are committed.
    Committed = 7,
}

impl RecordKind {
    fn from_u32(number: u32) -> Option<RecordKind> {
        use RecordKind::*;
        let all = [Start, SyncMarker, Vote, Entry, Truncate, Purge, Committed];
        all.into_iter().find(|kind| *kind as u32 == number)
    }
}

/// The position of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordPosition {
    /// The segment's number.
    pub segment: u64,
    /// Where the record starts in the segment, in bytes.
    pub offset: u32,
    /// The payload's length in bytes.
    pub length: u32,
}

impl RecordPosition {
    /// The size of the whole record, including padding.
    pub(super) fn record_bytes(&self) -> usize {
        record_bytes(self.length as usize)
    }
}

/// A valid header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) kind: RecordKind,
    pub(super) length: usize,
    pub(super) durable_to: u64,
    header_crc: u32,
    payload_crc: u32,
}

impl Header {
    /// Reads the header at the beginning of `bytes`, which are at `offset` in `segment`. `None` if
    /// no header was written there.
    pub(super) fn parse(mut bytes: &[u8], segment: u64, offset: u64) -> Option<Header> {
        if bytes.len() < HEADER_BYTES {
            return None;
        }
        let checked = &bytes[..12];
        let length = bytes.get_u32_le();
        // Most offsets fail here, before the checksum is computed.
        let kind = RecordKind::from_u32(bytes.get_u32_le())?;
        let durable_to = bytes.get_u32_le();
        let header_crc = bytes.get_u32_le();
        if header_crc != position_crc(segment, offset, checked) {
            return None;
        }
        let payload_crc = bytes.get_u32_le();
        let durable_to = u64::from(durable_to);
        Some(Header { kind, length: length as usize, durable_to, header_crc, payload_crc })
    }

    /// The payload of the record at the beginning of `bytes`, if it is complete and passes its
    /// checksum.
    pub(super) fn payload<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let padded = bytes.get(HEADER_BYTES..record_bytes(self.length))?;
        (extend_checksum(self.header_crc, padded) == self.payload_crc)
            .then(|| &padded[..self.length])
    }
}

/// The size of a record with a payload of `length` bytes.
pub(super) fn record_bytes(length: usize) -> usize {
    HEADER_BYTES.saturating_add(length).next_multiple_of(ALIGNMENT)
}

fn position_crc(segment: u64, offset: u64, header: &[u8]) -> u32 {
    let mut seed = [0; 16];
    seed[..8].copy_from_slice(&segment.to_le_bytes());
    seed[8..].copy_from_slice(&offset.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&seed), header)
}

/// Records that are written together, in order. The buffer is reused.
#[derive(Default)]
pub struct Batch {
    bytes: Vec<u8>,
    records: Vec<PendingRecord>,
    /// The segment and offset of the first record, once the batch is written.
    segment: u64,
    base_offset: u64,
}

struct PendingRecord {
    kind: RecordKind,
    start: usize,
    length: usize,
}

impl Batch {
    /// Adds a record; `write` appends its payload to the buffer.
    pub fn push(&mut self, kind: RecordKind, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        self.bytes.resize(start + HEADER_BYTES, 0);
        write(&mut self.bytes);
        assert!(self.bytes.len() >= start + HEADER_BYTES, "a payload must only be appended");
        let length = self.bytes.len() - start - HEADER_BYTES;
        self.bytes.resize(start + record_bytes(length), 0);
        self.records.push(PendingRecord { kind, start, length });
    }

    /// The size of the batch in a segment.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Reserves capacity for `bytes` more.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// The length of the longest payload, in bytes.
    pub(super) fn largest_record(&self) -> usize {
        self.records.iter().map(|record| record.length).max().unwrap_or(0)
    }

    /// Removes all records; keeps at most `keep` bytes of the buffer.
    pub fn clear(&mut self, keep: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(keep);
        self.records.clear();
    }

    /// Completes the headers for a batch at `base` in `segment`. The caller has checked that the
    /// batch's end fits into 32 bits.
    pub(super) fn seal(&mut self, segment: u64, base: u64, durable_to: u64) -> &[u8] {
        assert!(durable_to <= base, "more is durable than was written");
        assert!(base.is_multiple_of(ALIGNMENT as u64), "a batch is misaligned");
        assert!(base + self.len() as u64 <= u64::from(u32::MAX), "an offset exceeds 32 bits");
        (self.segment, self.base_offset) = (segment, base);
        for record in &self.records {
            let offset = base + record.start as u64;
            assert_eq!(
                record.kind == RecordKind::Start,
                offset == 0,
                "a start is first, and only first"
            );
            let end = record.start + record_bytes(record.length);
            let (header, payload) = self.bytes[record.start..end].split_at_mut(HEADER_BYTES);
            header[0..4].copy_from_slice(&(record.length as u32).to_le_bytes());
            header[4..8].copy_from_slice(&(record.kind as u32).to_le_bytes());
            header[8..12].copy_from_slice(&(durable_to as u32).to_le_bytes());
            let header_crc = position_crc(segment, offset, &header[..12]);
            header[12..16].copy_from_slice(&header_crc.to_le_bytes());
            let payload_crc = extend_checksum(header_crc, payload);
            header[16..20].copy_from_slice(&payload_crc.to_le_bytes());
        }
        &self.bytes
    }

    /// The positions of the records, in order. Only valid after the batch was written.
    pub fn positions(&self) -> impl Iterator<Item = (RecordKind, RecordPosition)> {
        self.records.iter().map(|record| {
            let offset = (self.base_offset + record.start as u64) as u32;
            let length = record.length as u32;
            (record.kind, RecordPosition { segment: self.segment, offset, length })
        })
    }
}
