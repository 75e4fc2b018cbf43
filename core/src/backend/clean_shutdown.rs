//! The clean-shutdown record: the length and the checksum of a database file.
//!
//! A stored page may have been corrupted since it was written, and redb could panic on it. So every
//! page is verified before a database is used, which means page-sized reads in tree order. A file
//! that is unchanged since the last clean shutdown needs no such check, and reading it sequentially
//! for its checksum is several times faster.
//!
//! The file is read as a [`CheckedFile`], so a file that was corrupted while the member ran gets no
//! record.
//!
//! The record needs no fsync, and no protection against releases that ignore it: if the file and
//! the record do not match, the checksum differs, and the pages are verified.

use std::io;

use super::checked_file::CheckedFile;
use super::files;
use crate::error::Fatal;
use crate::platform::{Disk, File};

/// Files larger than this get no record, because reading them from a slow disk could get the
/// process killed before it has shut down. Reading this much takes ten seconds at 100 MB/s.
const MAX_FILE_BYTES: u64 = 1 << 30;
/// The file is read in chunks of this size, in bytes.
const CHUNK_BYTES: usize = 1 << 20;
/// The checksum's initial value. Releases that wrote a record even for corrupt files use 0, so
/// their records never match.
const SEED: u32 = 1;

/// Writes the clean-shutdown record for database file `number`, which must not change afterwards.
pub(super) fn write_record(disk: &dyn Disk, number: u64, file: &CheckedFile) -> io::Result<()> {
    if file.check_length()? <= MAX_FILE_BYTES {
        let summary = fingerprint(file)?;
        let record = disk.open(&files::shutdown_record_name(number), true)?;
        record.set_len(0)?;
        record.write_at(0, &summary)?;
    }
    Ok(())
}

/// Whether database file `number` matches its clean-shutdown record. Removes the record, because
/// the file is about to change.
pub(super) fn is_unchanged(
    disk: &dyn Disk,
    number: u64,
    file: &CheckedFile,
) -> Result<bool, Fatal> {
    let name = files::shutdown_record_name(number);
    let recorded = match disk.open(&name, false) {
        Ok(record) => {
            let mut recorded = [0; 12];
            record.read_exact_at(0, &mut recorded).map(|()| recorded).ok()
        }
        Err(_) => return Ok(false),
    };
    files::remove(disk, &name)?;
    let length = file
        .len()
        .map_err(|error| files::io_error("measuring", &files::database_name(number), error))?;
    // Skip reading the file if its length already differs.
    let is_candidate = recorded.is_some_and(|recorded| recorded[..8] == length.to_le_bytes());
    // If the file cannot be read, the page verification reports the error.
    Ok(is_candidate && fingerprint(file).ok() == recorded)
}

/// The file's length and its CRC-32C, in little-endian bytes.
fn fingerprint(file: &dyn File) -> io::Result<[u8; 12]> {
    let length = file.len()?;
    let mut chunk = vec![0; CHUNK_BYTES];
    let (mut at, mut checksum) = (0, SEED);
    while at < length {
        let size = (length - at).min(CHUNK_BYTES as u64) as usize;
        file.read_exact_at(at, &mut chunk[..size])?;
        checksum = crc32c::crc32c_append(checksum, &chunk[..size]);
        at += size as u64;
    }
    let mut fingerprint = [0; 12];
    fingerprint[..8].copy_from_slice(&length.to_le_bytes());
    fingerprint[8..].copy_from_slice(&checksum.to_le_bytes());
    Ok(fingerprint)
}
