//! Reads the records of etcd's write-ahead log, and checks their chain of checksums.
//!
//! Only the end of the last file may be incomplete. The rule for that is stricter than etcd's,
//! which truncates its log at any invalid record that contains a sector of zeros.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;
use prost::encoding::decode_varint;

use crate::utl::etcd_records::{LogRecord, RECORD_CHECKSUM};

const FRAME_HEADER_BYTES: usize = 8;
const SECTOR_BYTES: usize = 512;

/// Calls `visit` for each record of the files `paths`. An error names the file and offset.
pub(super) fn for_each_record(
    paths: &[PathBuf],
    mut visit: impl FnMut(LogRecord) -> Result<(), String>,
) -> Result<(), String> {
    let mut crc = None;
    for path in paths {
        let file = Bytes::from(
            fs::read(path).map_err(|error| format!("read {}: {error}", path.display()))?,
        );
        let (mut at, written) = (0, written_bytes(&file));
        while at < written {
            let corrupt =
                |cause: String| format!("{} is corrupt at offset {at} ({cause})", path.display());
            let (size, end) = parse_frame(&file, at);
            match parse_record(&file, at, size, crc) {
                Ok(record) => {
                    crc = Some(record.crc);
                    visit(record).map_err(corrupt)?;
                }
                Err(_) if Some(path) == paths.last() && is_torn(&file, at, written) => {
                    let path = path.display().to_string();
                    tracing::warn!(path, offset = at, "etcd's last write to its log is incomplete");
                    break;
                }
                Err(cause) => return Err(corrupt(cause)),
            }
            at = end;
        }
        if at == 0 {
            return Err(format!("{} is corrupt (it has no record)", path.display()));
        }
    }
    Ok(())
}

/// The file's length without the zeros that etcd preallocates.
fn written_bytes(mut file: &[u8]) -> usize {
    while let Some(rest) = file.strip_suffix(&[0; 4096]) {
        file = rest;
    }
    file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Returns the size of the record at offset `at`, and the offset of the next record. The most
/// significant byte of the frame header encodes the padding.
fn parse_frame(file: &[u8], at: usize) -> (usize, usize) {
    let frame = file[at..].first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    let size = (frame & (u64::MAX >> 8)).min(i32::MAX as u64) as usize;
    let padding = if frame >> 63 == 1 { (frame >> 56) & 7 } else { 0 };
    (size, at + FRAME_HEADER_BYTES + size + padding as usize)
}

/// Parses and verifies the record at `at`. `crc` is the previous record's checksum, or `None` at
/// the start of the oldest file, whose predecessor may be deleted.
fn parse_record(
    file: &Bytes,
    at: usize,
    size: usize,
    crc: Option<u32>,
) -> Result<LogRecord, String> {
    let bytes = file
        .get(at + FRAME_HEADER_BYTES..at + FRAME_HEADER_BYTES + size)
        .filter(|_| size > 0)
        .ok_or("an invalid length")?;
    let record = LogRecord::decode(file.slice_ref(bytes)).map_err(|_| "an invalid record")?;
    let is_right = crc.is_none_or(|crc| record.crc == crc32c::crc32c_append(crc, &record.data));
    match (at == 0, record.kind == RECORD_CHECKSUM) {
        (true, true) if !is_right => Err("the file before it is missing or incomplete".to_owned()),
        (true, true) | (false, false) if is_right => Ok(record),
        _ => Err("a checksum mismatch".to_owned()),
    }
}

/// Whether the record at `at` is a torn write: its last sectors are missing, and nothing follows
/// it.
fn is_torn(file: &[u8], at: usize, written: usize) -> bool {
    let (size, end) = parse_frame(file, at);
    // A corrupt frame length could also point into the preallocated zeros, so check it against the
    // length field inside the record.
    let own_size = || {
        let whole = file.get(at + FRAME_HEADER_BYTES..written)?;
        let mut rest = whole;
        // The sixth varint is the length of the data, after the kind, the checksum and three tags.
        let data = (0..6).try_fold(0, |_, _| decode_varint(&mut rest).ok())?;
        Some(data.saturating_add((whole.len() - rest.len()) as u64))
    };
    let is_confirmed =
        own_size().map_or(written - at <= 3 * FRAME_HEADER_BYTES, |own| own == size as u64);
    is_confirmed && written.next_multiple_of(SECTOR_BYTES).min(file.len()) < end
}
