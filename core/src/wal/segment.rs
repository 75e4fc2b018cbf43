//! Segments as files: their names, and reading records from them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::record::{HEADER_BYTES, Header, RecordPosition, record_bytes};
use crate::error::Fatal;
use crate::limits::SCRUB_STEP_BYTES;
use crate::platform::{Disk, File};
use crate::quarantine::QuarantineSet;
use crate::sync::{Mutex, RwLock};

pub(crate) const PREFIX: &str = "wal-";
const CORRUPT_RECORD: &str = "a record that was written here is invalid";

/// The reader of the log. Clones share the segments, and any thread may read.
#[derive(Clone, Default)]
pub struct Segments {
    files: Arc<RwLock<BTreeMap<u64, Arc<dyn File>>>>,
    /// Where each segment's durable records end.
    ends: Arc<Mutex<BTreeMap<u64, u64>>>,
}

impl Segments {
    /// Finds the record at `position`, which must have been written there.
    ///
    /// If its segment is removed afterwards, the record stays readable. Fails with
    /// [`io::ErrorKind::NotFound`] if the segment was removed before.
    pub fn locate(&self, position: RecordPosition) -> Result<LocatedRecord, Fatal> {
        let files = self.files.read();
        match files.get(&position.segment) {
            Some(file) => Ok(LocatedRecord { file: file.clone(), position }),
            None => Err(io_error("read", position.segment, io::ErrorKind::NotFound.into())),
        }
    }

    /// The error for a log whose oldest segments, which hold `entry`, are missing.
    pub fn missing_segment_error(&self, entry: u64) -> Fatal {
        let detail = format!("entry {entry} is in an earlier segment, which is missing");
        corruption_error(self.oldest().unwrap_or_default(), 0u64, detail)
    }

    /// The number of segments, and their total size in bytes.
    pub fn size(&self) -> Result<(usize, u64), Fatal> {
        let files = self.files.read();
        let mut bytes = 0;
        for (number, file) in files.iter() {
            bytes += file.len().map_err(|error| io_error("measure", *number, error))?;
        }
        Ok((files.len(), bytes))
    }

    pub(super) fn set_durable_end(&self, number: u64, end: u64) {
        let before = self.ends.lock().insert(number, end);
        assert!(before.unwrap_or(0) <= end, "a segment's durable end moved back");
    }

    /// Scrubs the next durable records: verifies them on disk, bypassing the page cache, and
    /// advances the cursor `at`, a segment and an offset. Returns the number of bytes read, 0 at
    /// the end.
    ///
    /// Purged entries are checked too, because startup reads whole segments.
    pub(crate) fn scrub(&self, at: &mut (u64, u64)) -> Result<usize, Fatal> {
        let ends = self.ends.lock().clone();
        let Some((number, end)) = ends.into_iter().find(|end| end > at) else { return Ok(0) };
        let start = if number == at.0 { at.1 } else { 0 };
        let file = self.files.read().get(&number).cloned();
        let Some(file) = file else { return self.scrub(at) };
        let mut bytes = vec![0; SCRUB_STEP_BYTES.min((end - start) as usize)];
        file.drop_cache(start, bytes.len() as u64);
        let read =
            file.read_at(start, &mut bytes).map_err(|error| io_error("read", number, error))?;
        let mut checked = 0;
        while checked == 0 || checked + HEADER_BYTES <= read {
            let (rest, offset) = (&bytes[checked..read], start + checked as u64);
            let header = Header::parse(rest, number, offset)
                .ok_or_else(|| corruption_error(number, offset, CORRUPT_RECORD))?;
            if header.payload(rest).is_none() {
                // The record is corrupt or extends beyond the buffer, so read it in full to check.
                let position = RecordPosition {
                    segment: number,
                    offset: offset as u32,
                    length: header.length as u32,
                };
                file.drop_cache(offset, position.record_bytes() as u64);
                LocatedRecord { file: file.clone(), position }.read()?;
            }
            checked += record_bytes(header.length);
        }
        *at = (number, start + checked as u64);
        Ok(checked)
    }

    /// Fails if a segment's file was deleted. Reads would not notice, because an open file stays
    /// readable.
    pub(crate) fn check_files_exist(&self, disk: &dyn Disk) -> Result<(), Fatal> {
        let (newest, listed) = (self.newest(), segment_numbers(disk)?);
        match (self.oldest().unwrap_or(u64::MAX)..=newest).find(|it| !listed.contains(it)) {
            Some(number) => Err(corruption_error(number, 0u64, "the segment is missing")),
            None => Ok(()),
        }
    }

    pub(crate) fn newest(&self) -> u64 {
        self.ends.lock().keys().next_back().copied().unwrap_or(0)
    }

    pub(crate) fn oldest(&self) -> Option<u64> {
        let files = self.files.read();
        files.keys().next().copied()
    }

    pub(super) fn insert(&self, number: u64, file: Arc<dyn File>) {
        let mut files = self.files.write();
        // `number` may equal `newest`, because opening the log inserts the newest segment twice.
        let newest = files.keys().next_back().copied().unwrap_or(number);
        assert!(number >= newest, "segments are added in order");
        assert!(number - newest <= 1, "segment numbers have no gaps");
        files.insert(number, file);
    }

    pub(super) fn remove(&self, number: u64) {
        self.ends.lock().remove(&number);
        let mut files = self.files.write();
        assert_eq!(files.keys().next(), Some(&number), "only the oldest segment is removed");
        assert!(files.len() > 1, "the newest segment is never removed");
        files.remove(&number);
    }
}

/// A record that was located but not read yet.
pub struct LocatedRecord {
    file: Arc<dyn File>,
    position: RecordPosition,
}

impl LocatedRecord {
    /// Reads the payload. Fails with [`Fatal::Corrupt`] if it is corrupt.
    pub fn read(&self) -> Result<Bytes, Fatal> {
        let RecordPosition { segment, offset, length } = self.position;
        let length = length as usize;
        let mut bytes = vec![0; self.position.record_bytes()];
        let read = self.file.read_exact_at(u64::from(offset), &mut bytes);
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                corruption_error(segment, offset, "a record is truncated")
            }
            _ => io_error("read", segment, error),
        })?;
        let header = Header::parse(&bytes, segment, u64::from(offset));
        let valid = header.filter(|header| header.length == length);
        if valid.and_then(|header| header.payload(&bytes)).is_none() {
            return Err(corruption_error(segment, offset, CORRUPT_RECORD));
        }
        Ok(Bytes::from(bytes).slice(HEADER_BYTES..HEADER_BYTES + length))
    }

    /// The error for a payload that has a valid checksum but invalid content.
    pub fn corruption_error(&self, detail: String) -> Fatal {
        corruption_error(self.position.segment, self.position.offset, detail)
    }
}

/// The newest segment, to which records are appended.
pub(super) struct NewestSegment {
    pub(super) number: u64,
    pub(super) file: Arc<dyn File>,
    /// The end of its last record.
    pub(super) end: u64,
    /// The file's length.
    pub(super) length: u64,
}

/// Creates the empty file of segment `number`.
pub(super) fn create_segment(disk: &dyn Disk, number: u64) -> Result<NewestSegment, Fatal> {
    let file = disk.open(&segment_name(number), true);
    let file = file.map_err(|error| io_error("create", number, error))?;
    Ok(NewestSegment { number, file, end: 0, length: 0 })
}

pub(super) fn remove_segment(disk: &dyn Disk, number: u64) -> Result<(), Fatal> {
    match disk.remove(&segment_name(number)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(io_error("remove", number, error))
        }
        _ => Ok(()),
    }
}

/// Quarantines the log: renames all segments, so that `disk` has no log.
pub(crate) fn quarantine(disk: &dyn Disk, quarantine: QuarantineSet) -> Result<(), Fatal> {
    segment_numbers(disk)?.into_iter().try_for_each(|number| {
        let name = segment_name(number);
        let renamed = disk.rename(&name, &quarantine.quarantined_name(&name));
        renamed.map_err(|error| io_error("rename", number, error))
    })
}

/// The numbers of all segments on `disk`, ascending.
pub(super) fn segment_numbers(disk: &dyn Disk) -> Result<Vec<u64>, Fatal> {
    let names = disk.list().map_err(|source| Fatal::Io {
        action: "list",
        file: format!("{PREFIX}*"),
        source,
    })?;
    let numbers = names.iter().filter_map(|name| {
        let number = u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?;
        (segment_name(number) == *name).then_some(number)
    });
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    Ok(numbers)
}

pub(super) fn segment_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

pub(super) fn io_error(action: &'static str, segment: u64, source: io::Error) -> Fatal {
    Fatal::Io { action, file: segment_name(segment), source }
}

pub(super) fn corruption_error(
    segment: u64,
    offset: impl Into<u64>,
    detail: impl Into<String>,
) -> Fatal {
    Fatal::Corrupt { file: segment_name(segment), offset: offset.into(), detail: detail.into() }
}
