//! The names of database files, and which of them are complete.
//!
//! `db-<16 hex digits>` is a database. It is complete if the empty marker file `db-<16 hex
//! digits>.complete` exists. The marker is created after the database is durable, and removed
//! before the database, so that after a crash at any point exactly the marked files are complete.
//!
//! `values-<16 hex digits>` holds the database's large [values](values_name). It is removed
//! before the database.
//!
//! `closed-<16 hex digits>` is the database's clean-shutdown record; see
//! [`clean_shutdown`](super::clean_shutdown). It has a different prefix, because the manual tells
//! operators to find the database as `db-*`.

use std::io;

use crate::error::{Corruption, Diagnosis, Fatal};
use crate::platform::Disk;
use crate::quarantine::QuarantineSet;

const COMPLETE_SUFFIX: &str = ".complete";
const DATABASE_PREFIX: &str = "db-";
const VALUES_PREFIX: &str = "values-";
const SHUTDOWN_RECORD_PREFIX: &str = "closed-";

/// The name of database file `number`.
pub(super) fn database_name(number: u64) -> String {
    format!("{DATABASE_PREFIX}{number:016x}")
}

/// The name of the value file of database file `number`.
pub(super) fn values_name(number: u64) -> String {
    format!("{VALUES_PREFIX}{number:016x}")
}

/// The name of the clean-shutdown record of database file `number`.
pub(super) fn shutdown_record_name(number: u64) -> String {
    format!("{SHUTDOWN_RECORD_PREFIX}{number:016x}")
}

/// The number of the database file called `name`.
fn database_number(name: &str) -> Option<u64> {
    parse_file_number(DATABASE_PREFIX, name)
}

fn parse_file_number(prefix: &str, name: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    if digits.len() != 16 {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}

/// The highest number of any database file, complete or not; 0 if there is none.
pub(super) fn highest_number(disk: &dyn Disk) -> Result<u64, Fatal> {
    // Count markers too, so that an orphaned marker cannot make a new file look complete.
    let numbered = |name: &String| database_number(name.trim_end_matches(COMPLETE_SUFFIX));
    Ok(list(disk)?.iter().filter_map(numbered).max().unwrap_or(0))
}

/// The highest number of a complete database file. A marker whose file is missing counts only if
/// there is no complete file: then the state was lost, and opening it must fail.
pub(super) fn newest_complete(disk: &dyn Disk) -> Result<Option<u64>, Fatal> {
    let names = list(disk)?;
    let marked =
        names.iter().filter_map(|name| database_number(name.strip_suffix(COMPLETE_SUFFIX)?));
    let present = marked.clone().filter(|number| names.contains(&database_name(*number)));
    Ok(present.max().or_else(|| marked.max()))
}

/// The total size of all database files and value files, in bytes.
pub(super) fn total_bytes(disk: &dyn Disk) -> Result<u64, Fatal> {
    let mut names = list(disk)?;
    names.retain(|name| database_number(name).or(parse_file_number(VALUES_PREFIX, name)).is_some());
    let length = |name: &String| disk.open(name, false).and_then(|file| file.len()).ok();
    Ok(names.iter().filter_map(length).sum())
}

/// How many databases are marked as complete.
pub(super) fn count_complete(disk: &dyn Disk) -> Result<usize, Fatal> {
    Ok(list(disk)?
        .iter()
        .filter_map(|name| database_number(name.strip_suffix(COMPLETE_SUFFIX)?))
        .count())
}

/// Marks file `number`, which is durable, as complete.
pub(super) fn mark_complete(disk: &dyn Disk, number: u64) -> Result<(), Fatal> {
    let marker = database_name(number) + COMPLETE_SUFFIX;
    disk.open(&marker, true).map_err(|source| io_error("creating", &marker, source))?;
    Ok(())
}

/// Removes the database files numbered above `kept`. Call only at startup, when no other file is
/// being written.
pub(super) fn remove_above(disk: &dyn Disk, kept: u64) -> Result<(), Fatal> {
    remove_matching(disk, |number| number > kept)
}

/// Quarantines the data files of all databases numbered below `kept`, and removes their markers.
pub(super) fn quarantine_below(
    disk: &dyn Disk,
    kept: u64,
    set: QuarantineSet,
) -> Result<(), Fatal> {
    for name in list(disk)? {
        if database_number(&name)
            .or(parse_file_number(VALUES_PREFIX, &name))
            .is_some_and(|number| number < kept)
        {
            let renamed = disk.rename(&name, &set.quarantined_name(&name));
            renamed.map_err(|source| io_error("renaming", &name, source))?;
        }
    }
    remove_below(disk, kept)
}

/// The error for when the only database, `number`, has data but no completion marker.
pub(super) fn unmarked_error(disk: &dyn Disk, number: u64) -> Fatal {
    let name = database_name(number);
    let cause = format!(
        "the database {name} in {} lacks the empty file {name}{COMPLETE_SUFFIX}",
        disk.directory_of(&name)
    );
    let advice = "If a copy or a clean-up has dropped that file, create it again. If a restore \
                  was interrupted, remove the data directory and restore again";
    Fatal::Lost(Corruption::Database, Diagnosis::new(cause, advice))
}

pub(super) fn missing_error(file: &str) -> Fatal {
    Fatal::Corrupt { file: file.to_owned(), offset: 0, detail: "the file is missing".to_owned() }
}

/// Removes the database files numbered below `kept`. Higher-numbered files are left alone, because
/// one may still be being written.
pub(super) fn remove_below(disk: &dyn Disk, kept: u64) -> Result<(), Fatal> {
    remove_matching(disk, |number| number < kept)
}

/// Removes database file `number`, complete or not.
pub(super) fn remove_database(disk: &dyn Disk, number: u64) -> Result<(), Fatal> {
    remove(disk, &(database_name(number) + COMPLETE_SUFFIX))?;
    remove(disk, &values_name(number))?;
    remove(disk, &database_name(number))
}

fn remove_matching(disk: &dyn Disk, is_stale: impl Fn(u64) -> bool) -> Result<(), Fatal> {
    let names = list(disk)?;
    let stale = |name: &str| database_number(name).is_some_and(&is_stale);
    for marker in names.iter().filter(|name| name.strip_suffix(COMPLETE_SUFFIX).is_some_and(stale))
    {
        remove(disk, marker)?;
    }
    for prefix in [SHUTDOWN_RECORD_PREFIX, VALUES_PREFIX, DATABASE_PREFIX] {
        for name in
            names.iter().filter(|name| parse_file_number(prefix, name).is_some_and(&is_stale))
        {
            remove(disk, name)?;
        }
    }
    Ok(())
}

/// Removes file `name`, if it exists.
pub(super) fn remove(disk: &dyn Disk, name: &str) -> Result<(), Fatal> {
    match disk.remove(name) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(io_error("removing", name, source))
        }
        _ => Ok(()),
    }
}

pub(super) fn list(disk: &dyn Disk) -> Result<Vec<String>, Fatal> {
    disk.list().map_err(|source| io_error("listing", "the data directory", source))
}

pub(super) fn io_error(action: &'static str, file: &str, source: io::Error) -> Fatal {
    Fatal::Io { action, file: file.to_owned(), source }
}
