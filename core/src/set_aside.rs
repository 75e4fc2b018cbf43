//! The files that repairs have replaced.
//!
//! Each repair renames the files that it replaces to `damaged-NAME`, and from the second repair on
//! to `damaged-NAME.2`, `damaged-NAME.3` and so on. These are its *set*. If the new state is known
//! to continue all that the member had applied, the set also has the empty file
//! `damaged-continued`. Only such a set is ever deleted, and only when a repair needs its room.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::error::Fatal;
use crate::limits::MAX_SETS_ASIDE;
use crate::platform::{DAMAGED_PREFIX, Disk};

const CONTINUED: &str = "continued";

/// The set of one repair.
#[derive(Clone, Copy)]
pub(crate) struct SetAside {
    number: u64,
}

impl SetAside {
    /// Makes room for another set, and for a new database of `bytes`. Fails if that would take a
    /// set which may be the only copy of some writes.
    pub(crate) fn prepare(disk: &dyn Disk, bytes: u64) -> Result<SetAside, Fatal> {
        let names = disk.list().map_err(|source| failed("list", "*", source))?;
        let mut sets: BTreeMap<u64, BTreeSet<String>> = BTreeMap::new();
        for name in names.into_iter().filter(|name| name.starts_with(DAMAGED_PREFIX)) {
            let number = name.rsplit_once('.').and_then(|(_, number)| number.parse().ok());
            sets.entry(number.unwrap_or(1)).or_default().insert(name);
        }
        let next = SetAside { number: sets.keys().last().map_or(1, |last| last.saturating_add(1)) };
        let mut count = sets.len();
        for (number, mut names) in sets {
            let is_short = disk.free_bytes("db-").is_some_and(|free| free < bytes);
            let mark = SetAside { number }.name(CONTINUED);
            if (count >= MAX_SETS_ASIDE || is_short) && names.remove(&mark) {
                for name in names.iter().chain([&mark]) {
                    disk.remove(name).map_err(|source| failed("remove", name, source))?;
                }
                count -= 1;
            }
        }
        if count >= MAX_SETS_ASIDE {
            return Err(Fatal::Incomplete(format!(
                "the files {DAMAGED_PREFIX}* in {} and in the WAL directory are from {count} \
                 repairs, and may be the only copies of some writes. Compare them with the \
                 cluster's data, move or delete them, and start the member again",
                disk.folder_of(DAMAGED_PREFIX)
            )));
        }
        Ok(next)
    }

    /// Records that the new state continues the one in this set.
    pub(crate) fn mark_continued(self, disk: &dyn Disk) -> Result<(), Fatal> {
        let name = self.name(CONTINUED);
        disk.open(&name, true).map(drop).map_err(|source| failed("create", &name, source))
    }

    /// The name of the file `name` in this set.
    pub(crate) fn name(self, name: &str) -> String {
        match self.number {
            1 => format!("{DAMAGED_PREFIX}{name}"),
            number => format!("{DAMAGED_PREFIX}{name}.{number}"),
        }
    }
}

fn failed(action: &'static str, file: &str, source: io::Error) -> Fatal {
    Fatal::Io { action, file: file.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::MemoryDisk;

    fn repair(disk: &MemoryDisk, is_continued: bool) -> Result<(), Fatal> {
        let set = SetAside::prepare(disk, 0)?;
        disk.open(&set.name("db"), true).unwrap();
        if is_continued { set.mark_continued(disk) } else { Ok(()) }
    }

    #[test]
    fn only_a_set_whose_state_was_continued_makes_room_for_another() {
        let disk = MemoryDisk::default();
        for is_continued in [false, true, true, true, false] {
            repair(&disk, is_continued).unwrap();
        }
        let kept = ["damaged-continued.4", "damaged-db", "damaged-db.4", "damaged-db.5"];
        assert_eq!(disk.list().unwrap(), kept);
        repair(&disk, false).unwrap();
        let refused = repair(&disk, true).unwrap_err().to_string();
        assert!(refused.contains("may be the only copies"), "{refused}");
        assert_eq!(disk.list().unwrap(), ["damaged-db", "damaged-db.5", "damaged-db.6"]);
    }
}
