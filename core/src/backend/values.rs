//! The value file: stores large values alongside a database file, which holds their [`Locator`]s.
//!
//! redb allocates a power of two of pages for a value, and copies and checksums it several times on
//! each read and write. Here a value takes only its own length, and is written and read with one
//! copy. The file contains only the values' bytes; the locators determine which parts of it are in
//! use. New values fill the gaps of removed ones, as in etcd's file, because append-only files
//! would need a garbage collector that moves live values.
//!
//! - A value is durable before the commit that stores its locator.
//! - A removed value's space is reused only after the commit that removed it is durable, and every
//!   reader of an earlier commit has finished.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, OnceLock, Weak};

use bytes::{Buf, Bytes};

use super::files;
use super::space::FreeSpace;
use crate::checksum::checksum;
use crate::error::Fatal;
use crate::platform::{Disk, File};
use crate::sync::Mutex;

/// Adjacent values are read and written together, up to about this many bytes.
const RUN_BYTES: usize = 256 << 10;
/// A value of at least this many bytes gets its own write call, which costs less than copying it
/// into a batch.
const DIRECT_WRITE_BYTES: usize = 32 << 10;
/// The upper bound for an offset. No real file reaches it, and adding a length to it cannot
/// overflow.
const OFFSET_MAX: u64 = 1 << 62;

/// The location and checksum of a value in the value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Locator {
    offset: u64,
    length: u32,
    checksum: u32,
}

impl Locator {
    /// The value's length in bytes.
    pub fn length(&self) -> usize {
        self.length as usize
    }

    /// The value's CRC-32C.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    fn end(&self) -> u64 {
        self.offset + u64::from(self.length)
    }

    fn extent(&self) -> (u64, u64) {
        (self.offset, self.length.into())
    }

    /// Whether this locator is one that [`ValueFile::write`] could have returned.
    fn is_valid(&self) -> bool {
        self.length > 0 && self.offset <= OFFSET_MAX
    }

    /// Encodes the offset, length and checksum as little-endian bytes.
    pub(super) fn encode(&self) -> [u8; 16] {
        assert!(self.is_valid(), "a locator is stored that could not be read back");
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.offset.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.length.to_le_bytes());
        bytes[12..].copy_from_slice(&self.checksum.to_le_bytes());
        bytes
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Locator> {
        let locator = (bytes.len() == 16).then(|| Locator {
            offset: bytes.get_u64_le(),
            length: bytes.get_u32_le(),
            checksum: bytes.get_u32_le(),
        });
        locator.filter(Locator::is_valid)
    }

    /// Reads the value from `file`; `None` if it cannot be read or is corrupt.
    pub(super) fn salvage(&self, file: &dyn File) -> Option<Bytes> {
        let mut value = vec![0; self.length()];
        file.read_exact_at(self.offset, &mut value).ok()?;
        (checksum(&value) == self.checksum).then(|| value.into())
    }
}

/// A stored value: either its bytes, or its locator in the value file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredValue {
    Value(Bytes),
    Located(Locator),
}

impl StoredValue {
    /// The value's length in bytes.
    pub fn length(&self) -> usize {
        match self {
            StoredValue::Value(value) => value.len(),
            StoredValue::Located(locator) => locator.length(),
        }
    }
}

impl From<Bytes> for StoredValue {
    fn from(value: Bytes) -> StoredValue {
        StoredValue::Value(value)
    }
}

/// A token for epoch-based reclamation, which is alive as long as its commit has readers.
#[derive(Default)]
pub(super) struct Epoch(Arc<()>);

/// The large values of one database file.
pub(super) struct ValueFile {
    disk: Arc<dyn Disk>,
    name: String,
    /// The number of the database file, which has the locators.
    number: u64,
    /// The open file; unset until the database has stored a large value.
    file: OnceLock<Arc<dyn File>>,
    space: Mutex<Allocator>,
}

#[derive(Default)]
struct Allocator {
    /// The free-space map. Built lazily at the first write, because that reads all locators.
    free: Option<FreeSpace>,
    /// Removed values that await reclamation, oldest first, each with the epoch of the last commit
    /// that contains them.
    retired: VecDeque<(Weak<()>, Vec<Locator>)>,
    /// Whether values were written since the last sync.
    is_unsynced: bool,
}

impl ValueFile {
    /// Creates the handle for the value file of database file `number`, without opening or creating
    /// the file.
    pub(super) fn new(disk: Arc<dyn Disk>, number: u64) -> ValueFile {
        let name = files::values_name(number);
        ValueFile { disk, name, number, file: OnceLock::new(), space: Mutex::default() }
    }

    /// Opens the value file, for a database whose metadata says that it has one.
    pub(super) fn open(&self) -> Result<(), Fatal> {
        let file = self.disk.open(&self.name, false).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => self.corruption_error(0, "the file is missing"),
            _ => files::io_error("opening", &self.name, error),
        })?;
        self.file.get_or_init(|| file);
        Ok(())
    }

    /// The file, if there is one.
    pub(super) fn file(&self) -> Option<&dyn File> {
        self.file.get().map(|file| &**file)
    }

    /// Writes `values`, and returns their locators in the same order. They are durable after
    /// [`ValueFile::sync`]. `stored` returns the locators of the last commit.
    pub(super) fn write(
        &self,
        values: &[&[u8]],
        stored: impl FnOnce() -> Result<Vec<Locator>, Fatal>,
    ) -> Result<Vec<Locator>, Fatal> {
        if values.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(value) = values.iter().find(|value| u32::try_from(value.len()).is_err()) {
            return Err(Fatal::Invariant(format!("a value of {} bytes", value.len())));
        }
        let mut space = self.space.lock();
        let Allocator { free, retired, is_unsynced } = &mut *space;
        *is_unsynced = true;
        let free = match free {
            Some(free) => free,
            None => {
                let stored = stored()?;
                let used = stored.iter().chain(retired.iter().flat_map(|(_, values)| values));
                free.insert(self.build_free_space(used.map(Locator::extent).collect())?)
            }
        };
        let locators = values.iter().map(|value| Locator {
            offset: free.allocate(value.len() as u64),
            length: value.len() as u32,
            checksum: checksum(value),
        });
        let written = self.open_or_create().and_then(|file| write_runs(file, locators.zip(values)));
        written.map_err(|error| files::io_error("writing", &self.name, error))
    }

    /// Builds the free-space map from the `used` extents. Fails if they overlap.
    fn build_free_space(&self, mut used: Vec<(u64, u64)>) -> Result<FreeSpace, Fatal> {
        used.sort_unstable();
        match used.windows(2).find(|pair| pair[0].0 + pair[0].1 > pair[1].0) {
            Some(pair) => Err(self.corrupt_locator_error(pair[1].0, "overlaps another one")),
            None => Ok(FreeSpace::from_used(used)),
        }
    }

    /// Whether all written values are durable.
    pub(super) fn is_synced(&self) -> bool {
        self.file().is_none() || !self.space.lock().is_unsynced
    }

    pub(super) fn sync(&self) -> Result<(), Fatal> {
        let mut space = self.space.lock();
        if let Some(file) = self.file().filter(|_| space.is_unsynced) {
            file.sync().map_err(|error| files::io_error("writing", &self.name, error))?;
            space.is_unsynced = false;
        }
        Ok(())
    }

    fn open_or_create(&self) -> io::Result<&dyn File> {
        if let Some(file) = self.file() {
            return Ok(file);
        }
        let file = self.disk.open(&self.name, true)?;
        // A crash may have left values that no commit refers to.
        file.set_len(0)?;
        Ok(&**self.file.get_or_init(|| file))
    }

    /// Retires the values that the commit after `epoch` has `removed`. That commit must be durable.
    pub(super) fn retire(&self, epoch: &Epoch, mut removed: Vec<Locator>) {
        let retired = &mut self.space.lock().retired;
        // Merge with the last entry if it has no readers, so that a long read does not grow the
        // queue.
        if let Some((_, mut earlier)) = retired.pop_back_if(|(epoch, _)| epoch.upgrade().is_none())
        {
            earlier.append(&mut removed);
            removed = earlier;
        }
        retired.push_back((Arc::downgrade(&epoch.0), removed));
    }

    /// Frees the space of removed values that no reader can reach any more.
    pub(super) fn reclaim(&self) -> Result<(), Fatal> {
        let Allocator { free, retired, .. } = &mut *self.space.lock();
        while let Some((_, values)) = retired.pop_front_if(|(epoch, _)| epoch.upgrade().is_none()) {
            let Some(free) = free else { continue };
            for (offset, length) in values.iter().map(Locator::extent) {
                // The locators come from the database, so a double free indicates corruption rather
                // than a bug.
                if !free.is_allocated(offset, length) {
                    return Err(self.corrupt_locator_error(offset, "is in free space"));
                }
                free.free(offset, length);
            }
        }
        Ok(())
    }

    /// Verifies these values on the disk, bypassing the OS page cache.
    pub(super) fn scrub(&self, locators: &[Locator]) -> Result<(), Fatal> {
        for run in contiguous_runs(locators) {
            let length = run.iter().map(|locator| u64::from(locator.length)).sum();
            self.file().inspect(|file| file.drop_cache(run[0].offset, length));
        }
        self.visit(locators, &mut Vec::new(), |_, _| Ok(()))
    }

    /// Durably writes those of `copies` whose length and checksum match their locators. The caller
    /// must pin the locators' commit, so that their space is not reused.
    pub(super) fn repair(&self, copies: &[(Locator, Bytes)]) -> Result<(), Fatal> {
        let file = self.file().ok_or_else(|| files::missing_error(&self.name))?;
        let mut intact = copies
            .iter()
            .filter(|(at, value)| value.len() == at.length() && checksum(value) == at.checksum);
        let written = intact.try_for_each(|(at, value)| file.write_at(at.offset, value));
        written
            .and_then(|()| file.sync())
            .map_err(|error| files::io_error("writing", &self.name, error))
    }

    /// Appends the value at `locator` to `buffer`.
    pub(super) fn read_into(&self, locator: &Locator, buffer: &mut Vec<u8>) -> Result<(), Fatal> {
        let start = buffer.len();
        buffer.resize(start + locator.length(), 0);
        self.read_run(&[*locator], &mut buffer[start..])
    }

    /// Returns the value of `stored`, reading it from the file if it is a locator.
    pub(super) fn read(&self, stored: StoredValue) -> Result<Bytes, Fatal> {
        match stored {
            StoredValue::Value(value) => Ok(value),
            StoredValue::Located(locator) => {
                let mut value = vec![0; locator.length()];
                self.read_run(&[locator], &mut value)?;
                Ok(value.into())
            }
        }
    }

    /// Replaces the locators in `entries` by their values.
    pub(super) fn read_all(
        &self,
        entries: Vec<(Bytes, StoredValue)>,
    ) -> Result<Vec<(Bytes, Bytes)>, Fatal> {
        let locators = locators(&entries);
        let mut values = VecDeque::with_capacity(locators.len());
        for run in contiguous_runs(&locators) {
            let mut bytes = vec![0; run.iter().map(Locator::length).sum()];
            self.read_run(run, &mut bytes)?;
            let mut bytes = Bytes::from(bytes);
            values.extend(run.iter().map(|locator| bytes.split_to(locator.length())));
        }
        let read = |(key, stored)| match stored {
            StoredValue::Value(value) => (key, value),
            StoredValue::Located(_) => (key, values.pop_front().unwrap_or_default()),
        };
        Ok(entries.into_iter().map(read).collect())
    }

    /// Calls `visit` with the index and the value of each of `locators`. `buffer` is scratch space
    /// that can be reused across calls.
    pub(super) fn visit(
        &self,
        locators: &[Locator],
        buffer: &mut Vec<u8>,
        mut visit: impl FnMut(usize, &[u8]) -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        let mut index = 0;
        for run in contiguous_runs(locators) {
            let length = run.iter().map(Locator::length).sum();
            buffer.resize(buffer.len().max(length), 0);
            self.read_run(run, &mut buffer[..length])?;
            let mut rest = &buffer[..];
            for locator in run {
                let value;
                (value, rest) = rest.split_at(locator.length());
                visit(index, value)?;
                index += 1;
            }
        }
        Ok(())
    }

    /// Reads adjacent values into `buffer`, which must have their total length, and verifies their
    /// checksums.
    fn read_run(&self, run: &[Locator], buffer: &mut [u8]) -> Result<(), Fatal> {
        let offset = run.first().map_or(0, |first| first.offset);
        let end = run.last().map_or(0, Locator::end);
        assert_eq!(offset + buffer.len() as u64, end, "a run must fill its buffer exactly");
        let file = self.file().ok_or_else(|| self.corruption_error(0, "the file is missing"))?;
        file.read_exact_at(offset, buffer).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.corruption_error(offset, "a value is truncated"),
            _ => files::io_error("reading", &self.name, error),
        })?;
        for locator in run {
            let start = (locator.offset - offset) as usize;
            if checksum(&buffer[start..start + locator.length()]) != locator.checksum {
                return Err(self.corruption_error(locator.offset, "a value fails its checksum"));
            }
        }
        Ok(())
    }

    fn corruption_error(&self, offset: u64, detail: &str) -> Fatal {
        Fatal::Corrupt { file: self.name.clone(), offset, detail: detail.to_owned() }
    }

    /// The error for a locator that conflicts with other locators. It reports the database as
    /// corrupt, not the value file.
    fn corrupt_locator_error(&self, offset: u64, fault: &str) -> Fatal {
        let detail = format!("its value at offset {offset} of {} {fault}", self.name);
        Fatal::Corrupt { file: files::database_name(self.number), offset: 0, detail }
    }
}

/// The locators among `entries`.
pub(super) fn locators(entries: &[(Bytes, StoredValue)]) -> Vec<Locator> {
    let locator = |(_, stored): &(Bytes, StoredValue)| match stored {
        StoredValue::Located(locator) => Some(*locator),
        StoredValue::Value(_) => None,
    };
    entries.iter().filter_map(locator).collect()
}

/// Splits `locators` into runs of adjacent values. A run also ends where the offset passes a
/// multiple of [`RUN_BYTES`].
fn contiguous_runs(locators: &[Locator]) -> impl Iterator<Item = &[Locator]> {
    let block = |locator: &Locator| locator.offset / RUN_BYTES as u64;
    locators.chunk_by(move |one, next| one.end() == next.offset && block(one) == block(next))
}

/// Writes each value at its locator, and adjacent ones together; returns the locators.
fn write_runs<'a>(
    file: &dyn File,
    values: impl Iterator<Item = (Locator, &'a &'a [u8])>,
) -> io::Result<Vec<Locator>> {
    let (mut locators, mut run, mut start) = (Vec::new(), Vec::new(), 0);
    for (locator, value) in values {
        locators.push(locator);
        assert_eq!(locator.length(), value.len(), "a value must fill its extent exactly");
        if value.len() >= DIRECT_WRITE_BYTES {
            file.write_at(locator.offset, value)?;
            continue;
        }
        let continues = start + run.len() as u64 == locator.offset && run.len() < RUN_BYTES;
        if !continues && !run.is_empty() {
            file.write_at(start, &run)?;
            run.clear();
        }
        if run.is_empty() {
            start = locator.offset;
        }
        run.extend_from_slice(value);
    }
    if !run.is_empty() {
        file.write_at(start, &run)?;
    }
    Ok(locators)
}
