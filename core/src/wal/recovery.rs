//! Recovers a segment: reads its valid records and classifies the rest of the file.
//!
//! Records are read in order until one is invalid. The bytes from there on are classified by one
//! rule:
//!
//! * **Clean end**: only zeroes follow. Segments are zeroed ahead of the records.
//! * **Corrupt**: a later valid record was written when the segment was already synced beyond the
//!   invalid record ([`durable_to`](super::record)). So the bytes there were durable and may have
//!   been acknowledged: dropping them could lose a vote or a committed entry. The member must not
//!   start. An earlier segment that ends before the position in the next one's `Start` is corrupt,
//!   too.
//! * **Torn tail**: otherwise. The bytes belong to writes for which no sync had finished, so
//!   nothing of them was acknowledged. A crash can leave any part of them, even the last record
//!   without the first. All of them are dropped.
//!
//! A bit flip in the records of the very last sync looks like a torn tail until the next write.
//! [`RecordKind::SyncMarker`] closes most of that window: it is
//! written without a sync once the log is idle.
//!
//! Protocol-Aware Recovery (Alagappan et al., FAST 2018) shows why this distinction matters: a log
//! that is truncated at any invalid checksum silently loses committed data.

use std::sync::Arc;

use super::record::{ALIGNMENT, HEADER_BYTES, Header, RecordKind, RecordPosition, record_bytes};
use super::segment::{
    NewestSegment, Segments, corruption_error, io_error, remove_segment, segment_name,
    segment_numbers,
};
use super::window::{MIN_READ_BYTES, ReadWindow};
use super::{FORMAT_VERSION, START_PREFIX_BYTES};
use crate::error::Fatal;
use crate::platform::{Disk, File};

/// A record of an existing log.
pub struct RecoveredRecord<'a> {
    pub kind: RecordKind,
    pub position: RecordPosition,
    /// The record's payload. For a [`RecordKind::Start`], only the caller's state.
    pub payload: &'a [u8],
}

/// Receives the records in order. Returns an error for a record that contradicts earlier ones.
pub type RecordVisitor<'a> = dyn FnMut(RecoveredRecord<'_>) -> Result<(), String> + 'a;

/// A segment that was read.
struct ScannedSegment {
    number: u64,
    file: Arc<dyn File>,
    length: u64,
    tail: SegmentTail,
    /// The bytes of the last records, which no later record confirms as durable.
    unconfirmed: Vec<u8>,
}

/// Reads the log on `disk`, passes its records to `visit`, repairs its tail and makes everything
/// durable. `None` if there is no log, or if not even its first segment was finished.
pub(super) fn recover(
    disk: &dyn Disk,
    segments: &Segments,
    visit: &mut RecordVisitor<'_>,
) -> Result<Option<NewestSegment>, Fatal> {
    let numbers = segment_numbers(disk)?;
    let mut last: Option<ScannedSegment> = None;
    for (at, number) in numbers.iter().enumerate() {
        if let Some(last) = last.as_ref().filter(|last| last.number + 1 != *number) {
            return Err(corruption_error(last.number + 1, 0u64, "the segment is missing"));
        }
        let mut scanner = Scanner::new(ReadWindow::open(disk, *number)?);
        let Some(start) = scanner.next()? else {
            let newest = at + 1 == numbers.len();
            drop_unfinished_segment(disk, *number, &scanner.scan_tail()?, newest, last.as_ref())?;
            break;
        };
        check_start(&start, last.as_ref())?;
        visit_record(
            RecoveredRecord { payload: &start.payload[START_PREFIX_BYTES..], ..start },
            visit,
        )?;
        while let Some(record) = scanner.next()? {
            visit_record(record, visit)?;
        }
        let unconfirmed = scanner.unconfirmed_bytes()?;
        let tail = scanner.scan_tail()?;
        let ReadWindow { file, length, .. } = scanner.window;
        segments.insert(*number, file.clone());
        segments.set_durable_end(*number, tail.end);
        last = Some(ScannedSegment { number: *number, file, length, tail, unconfirmed });
    }
    match last {
        Some(last) => repair(last).map(Some),
        None => Ok(None),
    }
}

/// Checks a segment's first record, and that the previous segment ends where this record says.
fn check_start(start: &RecoveredRecord<'_>, before: Option<&ScannedSegment>) -> Result<(), Fatal> {
    let segment = start.position.segment;
    let payload = match (start.kind, start.payload.first_chunk::<START_PREFIX_BYTES>()) {
        (RecordKind::Start, Some(payload)) => payload,
        _ => {
            return Err(corruption_error(
                segment,
                0u64,
                "the segment does not begin with its start record",
            ));
        }
    };
    let [a, b, c, d, e, f, g, h] = *payload;
    let format = u32::from_le_bytes([a, b, c, d]);
    if format > FORMAT_VERSION {
        let (format, known) = (format.into(), FORMAT_VERSION.into());
        return Err(Fatal::Newer { file: segment_name(segment), format, known });
    }
    if format != FORMAT_VERSION {
        return Err(corruption_error(segment, 0u64, format!("format {format} is not known")));
    }
    let expected = u64::from(u32::from_le_bytes([e, f, g, h]));
    match before {
        Some(before) if before.tail.end != expected => {
            let detail = format!("records are missing or corrupt up to offset {expected}");
            Err(corruption_error(before.number, before.tail.end, detail))
        }
        _ => Ok(()),
    }
}

fn visit_record(record: RecoveredRecord<'_>, visit: &mut RecordVisitor<'_>) -> Result<(), Fatal> {
    let RecordPosition { segment, offset, .. } = record.position;
    if record.kind == RecordKind::Start && offset != 0 {
        return Err(corruption_error(segment, offset, "a start within a segment"));
    }
    visit(record).map_err(|reason| corruption_error(segment, offset, reason))
}

/// Removes a segment whose first sync did not finish, which must be the newest one. The previous
/// segment `before`, if any, must end cleanly, because it was fully synced before the rotation.
fn drop_unfinished_segment(
    disk: &dyn Disk,
    number: u64,
    tail: &SegmentTail,
    newest: bool,
    before: Option<&ScannedSegment>,
) -> Result<(), Fatal> {
    let orphan = before.is_none() && number > 1;
    if !newest || orphan || tail.durability_proof.is_some() {
        return Err(corruption_error(number, 0u64, "the segment's start record is invalid"));
    }
    if let Some(before) = before.filter(|before| before.tail.dirty_to > before.tail.end) {
        let detail = "a record is invalid, although a later segment exists";
        return Err(corruption_error(before.number, before.tail.end, detail));
    }
    let file = segment_name(number);
    crate::log!(warn, file, bytes = tail.dirty_to, "dropped a segment that was never finished");
    remove_segment(disk, number)
}

/// Prepares the newest segment for writing: only zeroes after its last record, and everything
/// durable.
fn repair(segment: ScannedSegment) -> Result<NewestSegment, Fatal> {
    let ScannedSegment { number, file, length, tail, unconfirmed } = segment;
    if let Some(durability_proof) = tail.durability_proof {
        let detail = format!(
            "a record is invalid, but the one at {durability_proof} proves that it was durable"
        );
        return Err(corruption_error(number, tail.end, detail));
    }
    assert!(tail.end <= length, "the records end beyond the file");
    let rewritten_to = tail.durable_to + unconfirmed.len() as u64;
    assert_eq!(rewritten_to, tail.end, "the unconfirmed records must be the last ones");
    let dirty = tail.dirty_to.saturating_sub(tail.end);
    if dirty > 0 {
        let (file, offset) = (segment_name(number), tail.end);
        crate::log!(
            warn,
            file,
            offset,
            bytes = dirty,
            "dropped a torn tail that no sync confirmed"
        );
    }
    // Rewrite the records that no later record confirms as durable. After a failed fsync they may
    // exist only in the page cache, and another fsync would not write them.
    let zeroes = vec![0; dirty as usize];
    file.write_at(tail.durable_to, &unconfirmed)
        .and_then(|()| file.write_at(tail.end, &zeroes))
        .map_err(|error| io_error("write", number, error))?;
    file.sync().map_err(|error| io_error("sync", number, error))?;
    Ok(NewestSegment { number, file, end: tail.end, length })
}

/// How a segment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentTail {
    /// The end of the last valid record.
    pub(super) end: u64,
    /// The segment is known to be synced up to this offset.
    pub(super) durable_to: u64,
    /// The end of the last byte that is not zero; at most `end` if the end is clean.
    pub(super) dirty_to: u64,
    /// The offset of a later record which proves that the invalid bytes at `end` had been synced,
    /// and so are corrupt rather than torn.
    pub(super) durability_proof: Option<u64>,
}

/// Reads the valid records at the beginning of a segment.
struct Scanner {
    window: ReadWindow,
    offset: u64,
    durable_to: u64,
}

impl Scanner {
    fn new(window: ReadWindow) -> Scanner {
        Scanner { window, offset: 0, durable_to: 0 }
    }

    fn next(&mut self) -> Result<Option<RecoveredRecord<'_>>, Fatal> {
        let (segment, at) = (self.window.segment, self.offset);
        let Ok(offset) = u32::try_from(at) else { return Ok(None) };
        let Some(ValidRecord { header, payload }) =
            valid_record_at(&mut self.window, at, self.durable_to)?
        else {
            return Ok(None);
        };
        self.durable_to = self.durable_to.max(header.durable_to);
        self.offset += record_bytes(header.length) as u64;
        let position = RecordPosition { segment, offset, length: header.length as u32 };
        Ok(Some(RecoveredRecord { kind: header.kind, position, payload }))
    }

    /// Returns the bytes of the last records, which no later record confirms as durable. They are
    /// still in the window. A second read could return different bytes, if a failed sync has left
    /// them only in the page cache.
    fn unconfirmed_bytes(&mut self) -> Result<Vec<u8>, Fatal> {
        if self.durable_to > self.offset {
            let detail = "a record claims a sync beyond the last one";
            return Err(corruption_error(self.window.segment, self.offset, detail));
        }
        Ok(self.window.read(self.durable_to..self.offset)?.to_vec())
    }

    /// Examines everything after the last record, up to the end of the file.
    fn scan_tail(&mut self) -> Result<SegmentTail, Fatal> {
        let (window, end) = (&mut self.window, self.offset);
        let mut dirty_to = end;
        for start in (end..window.length).step_by(MIN_READ_BYTES as usize) {
            let bytes = window.read(start..start + MIN_READ_BYTES)?;
            if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
                dirty_to = start + last as u64 + 1;
            }
        }
        let mut durability_proof = None;
        for offset in (end..dirty_to).step_by(ALIGNMENT) {
            if valid_record_at(window, offset, offset)?.is_some_and(|it| it.header.durable_to > end)
            {
                durability_proof = Some(offset);
                break;
            }
        }
        Ok(SegmentTail { end, durable_to: self.durable_to, dirty_to, durability_proof })
    }
}

/// A record whose checksums are correct.
struct ValidRecord<'a> {
    header: Header,
    payload: &'a [u8],
}

/// The record at `offset`, if it is valid. The window keeps the bytes from `keep_from` on.
fn valid_record_at(
    window: &mut ReadWindow,
    offset: u64,
    keep_from: u64,
) -> Result<Option<ValidRecord<'_>>, Fatal> {
    let (segment, start) = (window.segment, keep_from.min(offset));
    let skipped = (offset - start) as usize;
    let bytes = window.read(start..offset + HEADER_BYTES as u64)?;
    let Some(header) = Header::parse(&bytes[skipped..], segment, offset) else { return Ok(None) };
    if header.length as u64 > window.length - offset {
        return Ok(None);
    }
    let bytes = window.read(start..offset + record_bytes(header.length) as u64)?;
    Ok(header.payload(&bytes[skipped..]).map(|payload| ValidRecord { header, payload }))
}
