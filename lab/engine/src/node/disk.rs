//! A laboratory node's disk: wraps another disk, and injects faults.

use std::io;
use std::sync::Arc;

use coracle_core::platform::{Disk, File};

use super::SharedState;
use super::tamper::COPY_PREFIX;
use super::unsynced::FileChange;
use crate::protocol::Fault;

/// The constant free space that a disk reports, even while the disk-full fault makes writes fail.
const FREE_BYTES: u64 = 1 << 40;

/// A disk that can be full, fail, and lose power.
pub(super) struct LabDisk {
    pub(super) inner: Arc<dyn Disk>,
    shared: Arc<SharedState>,
}

struct LabFile {
    name: String,
    inner: Arc<dyn File>,
    shared: Arc<SharedState>,
}

impl LabDisk {
    pub(super) fn new(inner: Arc<dyn Disk>, shared: Arc<SharedState>) -> LabDisk {
        LabDisk { inner, shared }
    }

    /// Renames a synced file in one disk operation, as a file system does.
    pub(super) fn rename_atomically(&self, from: &str, to: &str) -> io::Result<()> {
        self.shared.check_planned_fault()?;
        self.shared.lock().unsynced.untrack(from);
        self.shared.lock().unsynced.untrack(to);
        self.inner.rename(from, to)
    }
}

fn io_error(text: &str) -> io::Error {
    io::Error::other(text.to_owned())
}

impl SharedState {
    fn check_power(&self) -> io::Result<()> {
        match self.lock().power_is_off {
            true => Err(io_error("the disk has no power")),
            false => Ok(()),
        }
    }

    /// Called before each write, truncation or sync. Counts down to the planned fault, and fails
    /// when the count reaches zero.
    fn check_planned_fault(&self) -> io::Result<()> {
        self.check_power()?;
        let mut state = self.lock();
        match &mut state.planned_fault {
            Some(Fault::PowerLoss(left) | Fault::DiskError(left)) if *left > 0 => *left -= 1,
            Some(Fault::PowerLoss(_)) => {
                state.power_is_off = true;
                return Err(io_error("the disk lost its power"));
            }
            Some(_) => {
                state.planned_fault = None;
                return Err(io_error("the disk failed"));
            }
            None => {}
        }
        Ok(())
    }

    fn check_space(&self) -> io::Result<()> {
        match self.lock().disk.full {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }
}

impl Disk for LabDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        self.shared.check_power()?;
        let inner = self.inner.open(name, create)?;
        Ok(Arc::new(LabFile { name: name.to_owned(), inner, shared: self.shared.clone() }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.inner.list()?;
        names.retain(|name| !name.starts_with(COPY_PREFIX));
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.shared.check_power()?;
        self.shared.lock().unsynced.untrack(name);
        self.inner.remove(name)
    }

    fn free_bytes(&self, _: &str) -> Option<u64> {
        self.shared.lock().reports_free_space.then_some(FREE_BYTES)
    }
}

impl LabFile {
    /// Writes `data` at `offset` or, if `data` is `None`, sets the file's length to `offset`.
    /// Records the overwritten data, so that a simulated power loss can undo the change.
    fn write_or_resize(&self, offset: u64, data: Option<&[u8]>) -> io::Result<()> {
        self.shared.check_planned_fault()?;
        self.shared.check_space()?;
        if self.shared.lock().unsynced.is_enabled {
            let change = FileChange::capture(&*self.inner, offset, data)?;
            self.shared.lock().unsynced.push(&self.name, change);
        }
        match data {
            Some(data) => self.inner.write_at(offset, data),
            None => self.inner.set_len(offset),
        }
    }
}

impl File for LabFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write_or_resize(offset, Some(data))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.write_or_resize(length, None)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn sync(&self) -> io::Result<()> {
        let started = self.shared.check_planned_fault();
        let mut state = self.shared.lock();
        if started.is_err() && !state.power_is_off {
            // Simulate a failed fsync, after which the kernel drops the dirty pages: later reads
            // return the old content.
            state.unsynced.lose_writes(&self.name, &*self.inner)?;
        }
        started?;
        state.unsynced.untrack(&self.name);
        drop(state);
        self.inner.sync()
    }
}
