//! The record of a clean stop: the length and the checksum of a database file.
//!
//! A stored page may have been damaged since it was written, and redb could panic on it. So every
//! page is checked before a database is used, which means reading the file in pieces of a page, in
//! the order of the tree. A file that still is what the last clean stop left needs no such check.
//! Reading it from front to back for its checksum is several times as fast.
//!
//! The file is read as a [`CheckedFile`], so one that was damaged while the member ran gets no
//! record.
//!
//! The record needs no sync, and no protection against releases that do not know it: if the file or
//! the record is another one, the checksum differs, and the pages are checked.

use std::io;

use super::checked::CheckedFile;
use super::files;
use crate::error::Fatal;
use crate::platform::{Disk, File};

/// A larger file gets no record: if it has to be read from a slow disk, the process could be killed
/// before it has stopped. Reading this much takes ten seconds at 100 MB/s.
const LARGEST: u64 = 1 << 30;
/// The file is read in pieces of this size, in bytes.
const PIECE: usize = 1 << 20;
/// The checksum's initial value. Releases that also record damaged files begin with 0, so their
/// records never match.
const SEED: u32 = 1;

/// Records what database file `number` contains. It must not change any more.
pub(super) fn record(disk: &dyn Disk, number: u64, file: &CheckedFile) -> io::Result<()> {
    if file.check_length()? <= LARGEST {
        let summary = summary(file)?;
        let record = disk.open(&files::closed(number), true)?;
        record.set_len(0)?;
        record.write_at(0, &summary)?;
    }
    Ok(())
}

/// Whether database file `number` is what its record says. Removes the record, because the file is
/// about to change.
pub(super) fn is_unchanged(
    disk: &dyn Disk,
    number: u64,
    file: &CheckedFile,
) -> Result<bool, Fatal> {
    let name = files::closed(number);
    let recorded = match disk.open(&name, false) {
        Ok(record) => {
            let mut recorded = [0; 12];
            record.read_exact_at(0, &mut recorded).map(|()| recorded).ok()
        }
        Err(_) => return Ok(false),
    };
    files::remove(disk, &name)?;
    let length =
        file.len().map_err(|error| files::failed("measuring", &files::name(number), error))?;
    // Without the right length it is not worth reading the file.
    let is_candidate = recorded.is_some_and(|recorded| recorded[..8] == length.to_le_bytes());
    // If the file cannot be read, the check of its pages reports that.
    Ok(is_candidate && summary(file).ok() == recorded)
}

/// The file's length and its CRC-32C, in little-endian bytes.
fn summary(file: &dyn File) -> io::Result<[u8; 12]> {
    let length = file.len()?;
    let mut piece = vec![0; PIECE];
    let (mut at, mut checksum) = (0, SEED);
    while at < length {
        let size = (length - at).min(PIECE as u64) as usize;
        file.read_exact_at(at, &mut piece[..size])?;
        checksum = crc32c::crc32c_append(checksum, &piece[..size]);
        at += size as u64;
    }
    let mut summary = [0; 12];
    summary[..8].copy_from_slice(&length.to_le_bytes());
    summary[8..].copy_from_slice(&checksum.to_le_bytes());
    Ok(summary)
}
