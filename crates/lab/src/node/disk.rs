//! The disk of a node in the laboratory: passes operations to another disk, and causes faults.

use std::io;
use std::sync::Arc;

use coracle_core::platform::{Disk, File};

use super::Shared;
use super::tamper::COPY_PREFIX;
use super::unsynced::Change;
use crate::protocol::Fault;

/// The free space that a disk reports. A fault fills the disk without warning.
const FREE_BYTES: u64 = 1 << 40;

/// A disk that can be full, fail, and lose its power.
pub(super) struct LabDisk {
    pub(super) below: Arc<dyn Disk>,
    shared: Arc<Shared>,
}

struct LabFile {
    name: String,
    below: Arc<dyn File>,
    shared: Arc<Shared>,
}

impl LabDisk {
    pub(super) fn new(below: Arc<dyn Disk>, shared: Arc<Shared>) -> LabDisk {
        LabDisk { below, shared }
    }
}

fn failure(text: &str) -> io::Error {
    io::Error::other(text.to_owned())
}

impl Shared {
    fn check_power(&self) -> io::Result<()> {
        match self.lock().power_is_off {
            true => Err(failure("the disk has no power")),
            false => Ok(()),
        }
    }

    /// Begins an operation that changes a file. A planned fault may make it fail.
    fn begin(&self) -> io::Result<()> {
        self.check_power()?;
        let mut state = self.lock();
        match &mut state.fault {
            Some(Fault::PowerLoss(left) | Fault::DiskError(left)) if *left > 0 => *left -= 1,
            Some(Fault::PowerLoss(_)) => {
                state.power_is_off = true;
                return Err(failure("the disk lost its power"));
            }
            Some(_) => {
                state.fault = None;
                return Err(failure("the disk failed"));
            }
            None => {}
        }
        Ok(())
    }

    fn check_room(&self) -> io::Result<()> {
        match self.lock().disk.full {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }
}

impl Disk for LabDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        self.shared.check_power()?;
        let below = self.below.open(name, create)?;
        Ok(Arc::new(LabFile { name: name.to_owned(), below, shared: self.shared.clone() }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.below.list()?;
        names.retain(|name| !name.starts_with(COPY_PREFIX));
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.shared.check_power()?;
        self.shared.lock().unsynced.forget(name);
        self.below.remove(name)
    }

    fn free_bytes(&self, _: &str) -> Option<u64> {
        self.shared.lock().reports_free_space.then_some(FREE_BYTES)
    }
}

impl LabFile {
    /// Changes the file, and stores what a power loss would restore.
    fn change(&self, offset: u64, data: Option<&[u8]>) -> io::Result<()> {
        self.shared.begin()?;
        self.shared.check_room()?;
        if self.shared.lock().unsynced.is_kept {
            let change = Change::of(&*self.below, offset, data)?;
            self.shared.lock().unsynced.push(&self.name, change);
        }
        match data {
            Some(data) => self.below.write_at(offset, data),
            None => self.below.set_len(offset),
        }
    }
}

impl File for LabFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.below.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.change(offset, Some(data))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.change(length, None)
    }

    fn len(&self) -> io::Result<u64> {
        self.below.len()
    }

    fn sync(&self) -> io::Result<()> {
        let begun = self.shared.begin();
        let mut state = self.shared.lock();
        if begun.is_err() && !state.power_is_off {
            // As if the kernel had dropped the unsynced pages: reads return the earlier content
            // from now on.
            state.unsynced.lose(&self.name, &*self.below)?;
        }
        begun?;
        state.unsynced.forget(&self.name);
        drop(state);
        self.below.sync()
    }
}
