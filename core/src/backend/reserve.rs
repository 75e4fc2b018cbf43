//! Reserves free space, so that a defragmentation's copy cannot fill the disk.
//!
//! The log and the database are written during a defragmentation, and the member stops if one of
//! those writes fails. So the copy's writes fail early, while there is still space for them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::files;
use crate::error::Fatal;
use crate::humanize::humanize_bytes;
use crate::platform::{Disk, File};

/// The reserve is a quarter of the initially free space, but at most this many bytes. With a fixed
/// reserve, a nearly full disk could not reclaim space from a nearly empty database.
const MAX_RESERVE_BYTES: u64 = 64 << 20;
/// The free space is measured again after this many bytes were written.
const SPACE_CHECK_INTERVAL_BYTES: u64 = 256 << 10;

/// A disk on which writes fail if they would leave less than the reserve.
#[derive(Clone)]
pub(super) struct ReservingDisk {
    disk: Arc<dyn Disk>,
    reserve: u64,
}

impl ReservingDisk {
    /// Wraps `disk` for a copy of the file `name`. Fails if there is not enough free space for
    /// `min_bytes`.
    pub(super) fn new(disk: Arc<dyn Disk>, name: &str, min_bytes: u64) -> Result<Self, Fatal> {
        let reserve = disk.free_bytes(name).map_or(0, |free| MAX_RESERVE_BYTES.min(free / 4));
        let disk = ReservingDisk { disk, reserve };
        disk.check_free_space(name, min_bytes)
            .map_err(|error| files::io_error("copying", name, error))?;
        Ok(disk)
    }

    fn check_free_space(&self, name: &str, bytes: u64) -> io::Result<()> {
        if self.disk.free_bytes(name).is_none_or(|free| free >= bytes + self.reserve) {
            return Ok(());
        }
        let text = format!(
            "no space left on device: {} must hold a copy of the data and {} for current writes",
            self.disk.directory_of(name),
            humanize_bytes(self.reserve)
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
    }
}

impl Disk for ReservingDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(name, create)?;
        let (disk, name) = (self.clone(), name.to_owned());
        Ok(Arc::new(ReservingFile { file, disk, name, written_bytes: AtomicU64::new(0) }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }
}

struct ReservingFile {
    file: Arc<dyn File>,
    disk: ReservingDisk,
    name: String,
    /// The total number of bytes written.
    written_bytes: AtomicU64,
}

impl File for ReservingFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let bytes = data.len() as u64;
        let before = self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before % SPACE_CHECK_INTERVAL_BYTES + bytes >= SPACE_CHECK_INTERVAL_BYTES {
            self.disk.check_free_space(&self.name, bytes)?;
        }
        self.file.write_at(offset, data)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)?;
        // On most file systems, extending a file allocates no space yet, so check afterwards.
        self.disk.check_free_space(&self.name, 0)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}
