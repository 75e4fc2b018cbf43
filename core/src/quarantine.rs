//! Quarantine for the files that repairs have replaced.
//!
//! Each repair renames the files that it replaces to `damaged-NAME`, and from the second repair on
//! to `damaged-NAME.2`, `damaged-NAME.3` and so on. These files form its *quarantine set*. If the
//! new state is known to include everything that the member had applied, the set is *superseded*,
//! which the empty marker file `damaged-continued` records. Only superseded sets are ever deleted,
//! and only when a repair needs the space.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::error::Fatal;
use crate::limits::MAX_QUARANTINE_SETS;
use crate::platform::{CORRUPT_FILE_PREFIX, Disk};

const SUPERSEDED_MARKER: &str = "continued";

/// The files that one repair has quarantined.
#[derive(Clone, Copy)]
pub(crate) struct QuarantineSet {
    number: u64,
}

impl QuarantineSet {
    /// Frees disk space for another quarantine set, and for a new database of `bytes`. Fails if
    /// that would require deleting a set which may hold the only copy of some writes.
    pub(crate) fn prepare(disk: &dyn Disk, bytes: u64) -> Result<QuarantineSet, Fatal> {
        let names = disk.list().map_err(|source| io_error("list", "*", source))?;
        let mut sets: BTreeMap<u64, BTreeSet<String>> = BTreeMap::new();
        for name in names.into_iter().filter(|name| name.starts_with(CORRUPT_FILE_PREFIX)) {
            let number = name.rsplit_once('.').and_then(|(_, number)| number.parse().ok());
            sets.entry(number.unwrap_or(1)).or_default().insert(name);
        }
        let next =
            QuarantineSet { number: sets.keys().last().map_or(1, |last| last.saturating_add(1)) };
        let mut count = sets.len();
        for (number, mut names) in sets {
            let is_low_on_space = disk.free_bytes("db-").is_some_and(|free| free < bytes);
            let marker = QuarantineSet { number }.quarantined_name(SUPERSEDED_MARKER);
            if (count >= MAX_QUARANTINE_SETS || is_low_on_space) && names.remove(&marker) {
                for name in names.iter().chain([&marker]) {
                    disk.remove(name).map_err(|source| io_error("remove", name, source))?;
                }
                count -= 1;
            }
        }
        if count >= MAX_QUARANTINE_SETS {
            return Err(Fatal::Incomplete(format!(
                "the files {CORRUPT_FILE_PREFIX}* in {} and in the WAL directory are from {count} \
                 repairs, and may be the only copies of some writes. Compare them with the \
                 cluster's data, move or delete them, and start the member again",
                disk.directory_of(CORRUPT_FILE_PREFIX)
            )));
        }
        Ok(next)
    }

    /// Records that the new state includes everything in this set, so that the set may be deleted.
    pub(crate) fn mark_superseded(self, disk: &dyn Disk) -> Result<(), Fatal> {
        let name = self.quarantined_name(SUPERSEDED_MARKER);
        disk.open(&name, true).map(drop).map_err(|source| io_error("create", &name, source))
    }

    /// The name under which the file `name` is quarantined in this set.
    pub(crate) fn quarantined_name(self, name: &str) -> String {
        match self.number {
            1 => format!("{CORRUPT_FILE_PREFIX}{name}"),
            number => format!("{CORRUPT_FILE_PREFIX}{name}.{number}"),
        }
    }
}

fn io_error(action: &'static str, file: &str, source: io::Error) -> Fatal {
    Fatal::Io { action, file: file.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::MemoryDisk;

    fn repair(disk: &MemoryDisk, is_superseded: bool) -> Result<(), Fatal> {
        let set = QuarantineSet::prepare(disk, 0)?;
        disk.open(&set.quarantined_name("db"), true).unwrap();
        if is_superseded { set.mark_superseded(disk) } else { Ok(()) }
    }

    #[test]
    fn only_superseded_quarantine_sets_are_deleted() {
        let disk = MemoryDisk::default();
        for is_superseded in [false, true, true, true, false] {
            repair(&disk, is_superseded).unwrap();
        }
        let kept = ["damaged-continued.4", "damaged-db", "damaged-db.4", "damaged-db.5"];
        assert_eq!(disk.list().unwrap(), kept);
        repair(&disk, false).unwrap();
        let rejected = repair(&disk, true).unwrap_err().to_string();
        assert!(rejected.contains("may be the only copies"), "{rejected}");
        assert_eq!(disk.list().unwrap(), ["damaged-db", "damaged-db.5", "damaged-db.6"]);
    }
}
