//! Writes that a node has not synced, and the effect of a power loss on them.
//!
//! Every change is written to the underlying disk immediately. This module stores the overwritten
//! data until the next sync, so that a power loss can undo any part of the change. It tracks only
//! the writes of the current process. If a process crashes without a power loss, the disk keeps all
//! of its writes.

use std::collections::BTreeMap;
use std::io;

use coracle_core::platform::{Disk, File, SplitMix64, surviving_ranges};

/// The changes of each file since its last sync, oldest first.
pub(crate) struct UnsyncedWrites {
    /// Whether changes are tracked. Untracked changes cannot be lost.
    pub(super) is_enabled: bool,
    changes: BTreeMap<String, Vec<FileChange>>,
    random: SplitMix64,
}

/// A change, and the data that it replaced.
pub(super) struct FileChange {
    /// The offset of the write or, if `data` is `None`, the new length of the file.
    offset: u64,
    data: Option<Vec<u8>>,
    /// The earlier data at `offset`, up to the end of the file.
    replaced: Vec<u8>,
    old_length: u64,
}

impl FileChange {
    /// Describes a change before it is made to `file`.
    pub(super) fn capture(
        file: &dyn File,
        offset: u64,
        data: Option<&[u8]>,
    ) -> io::Result<FileChange> {
        let old_length = file.len()?;
        let end = data.map_or(old_length, |data| old_length.min(offset + data.len() as u64));
        let mut replaced = vec![0; end.saturating_sub(offset) as usize];
        file.read_exact_at(offset, &mut replaced)?;
        Ok(FileChange { offset, data: data.map(<[u8]>::to_vec), replaced, old_length })
    }

    fn undo(&self, file: &dyn File) -> io::Result<()> {
        file.write_at(self.offset.min(self.old_length), &self.replaced)?;
        file.set_len(self.old_length)
    }

    /// Reapplies the part of the change that survives a power loss.
    fn reapply_surviving_part(&self, file: &dyn File, random: &mut SplitMix64) -> io::Result<()> {
        match &self.data {
            Some(data) => {
                for part in surviving_ranges(self.offset as usize, data.len(), random) {
                    file.write_at(self.offset + part.start as u64, &data[part])?;
                }
                Ok(())
            }
            None if random.chance(50) => file.set_len(self.offset),
            None => Ok(()),
        }
    }
}

impl Default for UnsyncedWrites {
    fn default() -> UnsyncedWrites {
        UnsyncedWrites { is_enabled: false, changes: BTreeMap::new(), random: SplitMix64(0) }
    }
}

impl UnsyncedWrites {
    /// Starts tracking changes. `seed` determines which parts are lost.
    pub(super) fn enable(&mut self, seed: u64) {
        self.is_enabled = true;
        self.random = SplitMix64(seed);
    }

    pub(super) fn push(&mut self, name: &str, change: FileChange) {
        self.changes.entry(name.to_owned()).or_default().push(change);
    }

    /// Stops tracking the changes of a file that was synced or removed.
    pub(super) fn untrack(&mut self, name: &str) {
        self.changes.remove(name);
    }

    /// Drops a random part of the file's unsynced changes, as a power loss would.
    pub(super) fn lose_writes(&mut self, name: &str, file: &dyn File) -> io::Result<()> {
        let changes = self.changes.remove(name).unwrap_or_default();
        changes.iter().rev().try_for_each(|change| change.undo(file))?;
        changes.iter().try_for_each(|change| change.reapply_surviving_part(file, &mut self.random))
    }

    /// Simulates a power loss for all files on `disk`.
    pub(super) fn lose_all_writes(&mut self, disk: &dyn Disk) -> io::Result<()> {
        let names: Vec<String> = self.changes.keys().cloned().collect();
        names.iter().try_for_each(|name| self.lose_writes(name, &*disk.open(name, false)?))
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::platform::MemoryDisk;

    use super::*;

    fn read_all(file: &dyn File) -> Vec<u8> {
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(0, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_power_loss_removes_any_part_of_unsynced_data() {
        let mut lengths = [0, 0];
        for seed in 0..200 {
            let disk = MemoryDisk::default();
            let file = disk.open("a", true).unwrap();
            file.write_at(0, &[1; 700]).unwrap();
            let mut unsynced = UnsyncedWrites::default();
            unsynced.enable(seed);
            let mut change = |offset, data: Option<&[u8]>| {
                unsynced.push("a", FileChange::capture(&*file, offset, data).unwrap());
                match data {
                    Some(data) => file.write_at(offset, data).unwrap(),
                    None => file.set_len(offset).unwrap(),
                }
            };
            change(600, Some(&[2; 2_000]));
            change(650, None);
            change(3_000, Some(&[3; 10]));
            change(0, Some(&[4; 5]));
            unsynced.lose_all_writes(&disk).unwrap();
            let left = read_all(&*file);
            assert_eq!(left[5..600], [1; 595], "what no change has touched");
            assert!(left[..5].iter().all(|byte| [1, 4].contains(byte)));
            assert!(left[650..].iter().all(|byte| *byte < 4));
            lengths[usize::from(left.len() > 2_600)] += 1;
            let before = left.clone();
            unsynced.lose_all_writes(&disk).unwrap();
            assert_eq!(read_all(&*file), before, "it is lost once");
        }
        assert!(lengths.iter().all(|count| *count > 20), "{lengths:?}");
    }
}
