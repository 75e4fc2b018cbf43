//! Detects corruption of an open database file by checksumming its pages.
//!
//! redb verifies its pages only when it opens a file. Later it could panic on a corrupt page, or
//! copy the corruption into a new page with a correct checksum. So each page's checksum is kept in
//! memory from when the page is written or first read, and later reads are verified against it.
//! That takes 2 MiB per GiB. Opening a database reads and verifies all pages that are in use.

use std::io;
use std::sync::{Arc, MutexGuard, OnceLock};

use crate::checksum::checksum;
use crate::platform::File;
use crate::sync::Mutex;

/// The size of redb's smallest pages, in bytes. Only the file's header is accessed in other units.
const PAGE_BYTES: usize = 4096;

/// A file wrapper that fails a read if a page no longer matches its checksum. A page must not be
/// read while it is being written.
pub(super) struct CheckedFile {
    file: Arc<dyn File>,
    /// The CRC-32C of each page, if it is known.
    checksums: Mutex<Vec<Option<u32>>>,
    corrupt_offset: OnceLock<u64>,
}

impl CheckedFile {
    pub(super) fn new(file: Arc<dyn File>) -> CheckedFile {
        CheckedFile { file, checksums: Mutex::default(), corrupt_offset: OnceLock::new() }
    }

    /// The offset of the first corrupt page that was read.
    pub(super) fn corrupt_offset(&self) -> Option<u64> {
        self.corrupt_offset.get().copied()
    }

    /// Returns the file's length. Fails if a page that was written or read has been truncated away.
    pub(super) fn check_length(&self) -> io::Result<u64> {
        // Lock before reading the length, because a page may be appended concurrently.
        let checksums = self.checksums(0);
        let length = self.file.len()?;
        if checksums.iter().skip(page_at(length)).any(Option::is_some) {
            self.corrupt_offset.get_or_init(|| length);
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(length)
    }

    /// Verifies up to `bytes` at `offset`, bypassing the OS page cache. Returns the number of bytes
    /// read.
    pub(super) fn scrub(&self, offset: u64, bytes: usize) -> io::Result<usize> {
        self.check_length()?;
        self.file.drop_cache(offset, bytes as u64);
        self.read_at(offset, &mut vec![0; bytes])
    }

    /// Locks the checksum table, growing it to at least `pages` slots.
    fn checksums(&self, pages: usize) -> MutexGuard<'_, Vec<Option<u32>>> {
        let mut checksums = self.checksums.lock();
        if checksums.len() < pages {
            checksums.resize(pages, None);
        }
        checksums
    }
}

/// The number of the page that contains `offset`.
fn page_at(offset: u64) -> usize {
    (offset / PAGE_BYTES as u64) as usize
}

/// The number and the checksum of each whole page in `data`, which begins at `offset` in the file.
fn whole_pages(offset: u64, data: &[u8]) -> impl Iterator<Item = (usize, u32)> {
    let start = offset.next_multiple_of(PAGE_BYTES as u64);
    let aligned = data.get((start - offset) as usize..).unwrap_or_default();
    (page_at(start)..).zip(aligned.as_chunks::<PAGE_BYTES>().0.iter().map(|page| checksum(page)))
}

impl File for CheckedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(offset, buffer).inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                self.corrupt_offset.get_or_init(|| offset);
            }
        })?;
        if count < buffer.len() {
            self.check_length()?;
        }
        for (page, checksum) in whole_pages(offset, &buffer[..count]) {
            if *self.checksums(page + 1)[page].get_or_insert(checksum) != checksum {
                self.corrupt_offset.get_or_init(|| page as u64 * PAGE_BYTES as u64);
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        Ok(count)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        // The checksum stays unknown if the write fails, or covers only a part of the page.
        let end = page_at((offset + data.len() as u64).next_multiple_of(PAGE_BYTES as u64));
        self.checksums(end)[page_at(offset)..end].fill(None);
        self.file.write_at(offset, data)?;
        for (page, checksum) in whole_pages(offset, data) {
            self.checksums(end)[page] = Some(checksum);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.checksums(0).truncate(page_at(length));
        self.file.set_len(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.file.allocated_bytes()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}
