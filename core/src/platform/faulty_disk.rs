//! An in-memory [`Disk`] that fails like a real one, deterministically for a given seed.
//!
//! Every file has two versions, the content that readers see and the durable content, with a list
//! of the pending changes between them. A sync applies the list to the durable content. A power
//! loss ([`FaultyDisk::crash`]) applies any subset of the list: each write completely, torn at any
//! byte, or only in some of its sectors. Synced data survives. Creating or removing a file is
//! durable immediately, as [`Disk`] guarantees.
//!
//! After a failed sync the file behaves as on Linux: its pages count as clean and reads still
//! return them, but no later sync makes them durable unless they are written again.
//!
//! Not simulated: latency, and writes that corrupt neighbouring sectors.

use std::collections::BTreeMap;
use std::io;
use std::iter::once;
use std::ops::Range;
use std::sync::Arc;

use super::{Disk, File, SplitMix64};
use crate::sync::Mutex;

/// The unit of atomic disk writes, in bytes.
const SECTOR_BYTES: usize = 512;

/// A fault to inject into a disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A write fails and changes nothing.
    WriteError,
    /// A write fails because the disk is full.
    DiskFull,
    /// A sync fails: the data that it should have made durable may be lost, even if a later sync
    /// succeeds.
    SyncError,
    /// The power fails at a sync: this sync and everything after it fail, until
    /// [`FaultyDisk::crash`].
    PowerLoss,
}

/// A disk with fault injection. Clones share the same files.
#[derive(Clone, Default)]
pub struct FaultyDisk {
    state: Arc<Mutex<DiskState>>,
}

#[derive(Default)]
struct DiskState {
    files: BTreeMap<String, Arc<Mutex<FileContent>>>,
    /// The next fault, and how many operations of its kind come before it.
    fault: Option<(Fault, u64)>,
    /// The limit for the size of all files together.
    capacity: Option<u64>,
    powered_off: bool,
    sync_count: u64,
}

#[derive(Default)]
struct FileContent {
    /// The content that reads return.
    current: Vec<u8>,
    /// The content after a power loss that drops all pending changes.
    durable: Vec<u8>,
    pending: Vec<PendingChange>,
}

enum PendingChange {
    Write { offset: usize, data: Vec<u8> },
    SetLength(usize),
}

/// An open file. As on Unix, it stays readable after its removal.
struct FaultyFile {
    state: Arc<Mutex<DiskState>>,
    content: Arc<Mutex<FileContent>>,
}

impl FaultyDisk {
    /// Simulates a power loss. Returns a disk with the synced bytes, and the unsynced bytes that
    /// `seed` selects. The old disk and its open files fail from now on.
    pub fn crash(&self, seed: u64) -> FaultyDisk {
        let mut random = SplitMix64(seed);
        let mut old = self.state.lock();
        old.powered_off = true;
        let mut state = DiskState { capacity: old.capacity, ..DiskState::default() };
        for (name, content) in &old.files {
            let content = content.lock();
            let mut bytes = content.durable.clone();
            for change in &content.pending {
                change.apply_after_crash(&mut bytes, &mut random);
            }
            let content =
                FileContent { current: bytes.clone(), durable: bytes, pending: Vec::new() };
            state.files.insert(name.clone(), Arc::new(Mutex::new(content)));
        }
        FaultyDisk { state: Arc::new(Mutex::new(state)) }
    }

    /// Injects `fault` once, after `skip` further operations of its kind.
    pub fn inject(&self, fault: Fault, skip: u64) {
        self.state.lock().fault = Some((fault, skip));
    }

    /// Limits the size of all files together; a write or extension beyond that fails as on a full
    /// disk.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// Inverts bit `bit` (0 to 7) of the byte at `offset` in `name`, durably, to simulate bit rot.
    pub fn flip_bit(&self, name: &str, offset: u64, bit: u8) -> io::Result<()> {
        let state = self.state.lock();
        let mut content = state.files.get(name).ok_or(io::ErrorKind::NotFound)?.lock();
        let at = to_usize(offset)?;
        let byte = content.current.get_mut(at).ok_or(io::ErrorKind::UnexpectedEof)?;
        *byte ^= 1 << (bit % 8);
        if let Some(byte) = content.durable.get_mut(at) {
            *byte ^= 1 << (bit % 8);
        }
        Ok(())
    }

    /// The number of syncs so far.
    pub fn sync_count(&self) -> u64 {
        self.state.lock().sync_count
    }
}

impl DiskState {
    /// The size of all files together.
    fn used_bytes(&self) -> u64 {
        self.files.values().map(|file| file.lock().current.len() as u64).sum()
    }

    fn check_power(&self) -> io::Result<()> {
        match self.powered_off {
            true => Err(io::Error::other("the disk has no power")),
            false => Ok(()),
        }
    }

    /// Counts this operation against the injected fault, if that is one of `kinds`. Returns the
    /// fault once its skip count is used up.
    fn take_fault(&mut self, kinds: &[Fault]) -> Option<Fault> {
        let (fault, skip) = self.fault.as_mut()?;
        if !kinds.contains(fault) {
            return None;
        }
        if *skip > 0 {
            *skip -= 1;
            return None;
        }
        self.fault.take().map(|(fault, _)| fault)
    }

    /// Makes `change` visible to reads, and keeps it pending until a sync.
    fn apply_change(
        &mut self,
        content: &Mutex<FileContent>,
        change: PendingChange,
    ) -> io::Result<()> {
        self.check_power()?;
        match self.take_fault(&[Fault::WriteError, Fault::DiskFull]) {
            Some(Fault::DiskFull) => return Err(io::ErrorKind::StorageFull.into()),
            Some(_) => return Err(io::Error::other("injected write error")),
            None => {}
        }
        if let Some(capacity) = self.capacity {
            let growth = change.end().saturating_sub(content.lock().current.len()) as u64;
            if growth > 0 && self.used_bytes() + growth > capacity {
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        let mut content = content.lock();
        change.apply(&mut content.current);
        content.pending.push(change);
        Ok(())
    }

    fn sync(&mut self, content: &Mutex<FileContent>) -> io::Result<()> {
        self.check_power()?;
        self.sync_count += 1;
        let fault = self.take_fault(&[Fault::SyncError, Fault::PowerLoss]);
        if fault == Some(Fault::PowerLoss) {
            self.powered_off = true;
            return Err(io::Error::other("the disk lost its power"));
        }
        let mut content = content.lock();
        let pending = std::mem::take(&mut content.pending);
        if fault.is_some() {
            // The length is metadata and survives; the pages are lost.
            let length = content.current.len();
            content.durable.resize(length, 0);
            return Err(io::Error::other("injected sync error"));
        }
        for change in &pending {
            change.apply(&mut content.durable);
        }
        Ok(())
    }
}

impl PendingChange {
    fn end(&self) -> usize {
        match self {
            PendingChange::Write { offset, data } => offset + data.len(),
            PendingChange::SetLength(length) => *length,
        }
    }

    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            PendingChange::Write { offset, data } => write_bytes(bytes, *offset, data),
            PendingChange::SetLength(length) => bytes.resize(*length, 0),
        }
    }

    /// Applies to `bytes` the part of this change that survives a power loss.
    fn apply_after_crash(&self, bytes: &mut Vec<u8>, random: &mut SplitMix64) {
        match self {
            PendingChange::Write { offset, data } => {
                for part in surviving_ranges(*offset, data.len(), random) {
                    write_bytes(bytes, offset + part.start, &data[part]);
                }
            }
            PendingChange::SetLength(_) if random.next_below(4) < 2 => self.apply(bytes),
            PendingChange::SetLength(_) => {}
        }
    }
}

/// The parts of an unsynced write of `length` bytes at `offset` that remain after a power loss:
/// none, all, the beginning, or some sectors.
pub fn surviving_ranges(
    offset: usize,
    length: usize,
    random: &mut SplitMix64,
) -> Vec<Range<usize>> {
    match random.next_below(4) {
        0 => Vec::new(),
        1 => once(0..length).collect(),
        2 => once(0..random.next_below(length as u64 + 1) as usize).collect(),
        _ => {
            let mut sectors = Vec::new();
            let mut from = 0;
            while from < length {
                let to = (from + SECTOR_BYTES - (offset + from) % SECTOR_BYTES).min(length);
                if random.chance(50) {
                    sectors.push(from..to);
                }
                from = to;
            }
            sectors
        }
    }
}

fn write_bytes(bytes: &mut Vec<u8>, offset: usize, data: &[u8]) {
    let end = offset + data.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[offset..end].copy_from_slice(data);
}

fn to_usize(value: u64) -> io::Result<usize> {
    usize::try_from(value).map_err(io::Error::other)
}

impl Disk for FaultyDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let mut state = self.state.lock();
        state.check_power()?;
        if !create && !state.files.contains_key(name) {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("no file {name}")));
        }
        let content = state.files.entry(name.to_owned()).or_default().clone();
        Ok(Arc::new(FaultyFile { state: self.state.clone(), content }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let state = self.state.lock();
        state.check_power()?;
        Ok(state.files.keys().cloned().collect())
    }

    fn free_bytes(&self, _name: &str) -> Option<u64> {
        let state = self.state.lock();
        Some(state.capacity?.saturating_sub(state.used_bytes()))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power()?;
        match state.files.remove(name) {
            Some(_) => Ok(()),
            None => Err(io::Error::new(io::ErrorKind::NotFound, format!("no file {name}"))),
        }
    }
}

impl File for FaultyFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.state.lock().check_power()?;
        let content = self.content.lock();
        let bytes = &content.current;
        let start = to_usize(offset)?.min(bytes.len());
        let count = buffer.len().min(bytes.len() - start);
        buffer[..count].copy_from_slice(&bytes[start..start + count]);
        Ok(count)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let change = PendingChange::Write { offset: to_usize(offset)?, data: data.to_vec() };
        self.state.lock().apply_change(&self.content, change)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.state.lock().apply_change(&self.content, PendingChange::SetLength(to_usize(length)?))
    }

    fn len(&self) -> io::Result<u64> {
        self.state.lock().check_power()?;
        Ok(self.content.lock().current.len() as u64)
    }

    fn sync(&self) -> io::Result<()> {
        self.state.lock().sync(&self.content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(disk: &FaultyDisk, name: &str) -> Vec<u8> {
        let file = disk.open(name, false).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(0, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_crash_keeps_synced_bytes_and_any_subset_of_unsynced_ones() {
        let (mut kept, mut dropped, mut torn) = (0, 0, 0);
        for seed in 0..200 {
            let disk = FaultyDisk::default();
            let file = disk.open("a", true).unwrap();
            file.write_at(0, &[1; 700]).unwrap();
            file.sync().unwrap();
            file.write_at(700, &[2; 2000]).unwrap();
            let after = disk.crash(seed);
            assert!(file.read_at(0, &mut [0]).is_err(), "the old handle is dead");
            let bytes = read(&after, "a");
            assert_eq!(bytes[..700], [1; 700]);
            assert!(bytes[700..].iter().all(|byte| [0, 2].contains(byte)));
            match bytes[700..].iter().filter(|byte| **byte == 2).count() {
                0 => dropped += 1,
                2000 => kept += 1,
                _ => torn += 1,
            }
            assert_eq!(bytes, read(&disk.crash(seed), "a"), "the seed decides");
        }
        assert!(kept > 20 && dropped > 20 && torn > 20, "{kept} {dropped} {torn}");
    }

    #[test]
    fn a_failed_sync_loses_the_pages_even_if_a_later_one_succeeds() {
        let disk = FaultyDisk::default();
        let file = disk.open("a", true).unwrap();
        file.write_at(0, &[1; 8]).unwrap();
        disk.inject(Fault::SyncError, 0);
        assert!(file.sync().is_err());
        file.sync().unwrap();
        assert_eq!(read(&disk, "a"), [1; 8], "the user still reads them");
        assert_eq!(read(&disk.crash(0), "a"), [0; 8]);
    }

    #[test]
    fn injected_fault_fires_once_after_the_skipped_operations() {
        let disk = FaultyDisk::default();
        let file = disk.open("a", true).unwrap();
        disk.inject(Fault::DiskFull, 1);
        file.write_at(0, &[1]).unwrap();
        file.sync().unwrap();
        assert_eq!(file.write_at(1, &[1]).unwrap_err().kind(), io::ErrorKind::StorageFull);
        file.write_at(1, &[1]).unwrap();
        disk.set_capacity(Some(2));
        assert_eq!(file.set_len(3).unwrap_err().kind(), io::ErrorKind::StorageFull);
        disk.inject(Fault::PowerLoss, 0);
        assert!(file.sync().is_err() && file.sync().is_err() && disk.list().is_err());
        assert_eq!(disk.sync_count(), 2);
    }

    #[test]
    fn bit_rot_is_durable() {
        let disk = FaultyDisk::default();
        let file = disk.open("a", true).unwrap();
        file.write_at(0, &[0, 0]).unwrap();
        file.sync().unwrap();
        disk.flip_bit("a", 1, 3).unwrap();
        assert_eq!(read(&disk.crash(0), "a"), [0, 8]);
    }
}
