//! The names of database files, and which of them are complete.
//!
//! `db-<16 hex digits>` is a database. It is complete if an empty file `db-<16 hex
//! digits>.complete` exists. This mark is created after the database is durable, and removed before
//! the database, so that after a crash at any moment exactly the marked files are complete.
//!
//! `values-<16 hex digits>` has the database's large [values](super::values). It is removed before
//! the database.
//!
//! `closed-<16 hex digits>` is what a clean stop records of the database; see
//! [`closed`](super::closed). Its name does not begin like the others, because the manual lets
//! operators find the database as `db-*`.

use std::io;

use crate::error::{Damage, Explanation, Fatal};
use crate::platform::Disk;
use crate::set_aside::SetAside;

const COMPLETE: &str = ".complete";
const DATABASE: &str = "db-";
const VALUES: &str = "values-";
const CLOSED: &str = "closed-";

/// The name of database file `number`.
pub(super) fn name(number: u64) -> String {
    format!("{DATABASE}{number:016x}")
}

/// The name of the file with the large values of database file `number`.
pub(super) fn values(number: u64) -> String {
    format!("{VALUES}{number:016x}")
}

/// The name of the record that a clean stop makes of database file `number`.
pub(super) fn closed(number: u64) -> String {
    format!("{CLOSED}{number:016x}")
}

/// The number of the database file called `name`.
fn number(name: &str) -> Option<u64> {
    number_after(DATABASE, name)
}

fn number_after(prefix: &str, name: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    if digits.len() != 16 {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}

/// The highest number of any database file, complete or not; 0 if there is none.
pub(super) fn highest(disk: &dyn Disk) -> Result<u64, Fatal> {
    // A mark that has lost its file must not make a new file look complete.
    let numbered = |name: &String| number(name.trim_end_matches(COMPLETE));
    Ok(list(disk)?.iter().filter_map(numbered).max().unwrap_or(0))
}

/// The highest number of a complete database file. A mark whose file is missing counts only if
/// there is no complete file: then the state was lost, and opening it must fail.
pub(super) fn newest_complete(disk: &dyn Disk) -> Result<Option<u64>, Fatal> {
    let names = list(disk)?;
    let marked = names.iter().filter_map(|name| number(name.strip_suffix(COMPLETE)?));
    let whole = marked.clone().filter(|number| names.contains(&name(*number)));
    Ok(whole.max().or_else(|| marked.max()))
}

/// The bytes of all databases and their values.
pub(super) fn bytes(disk: &dyn Disk) -> Result<u64, Fatal> {
    let mut names = list(disk)?;
    names.retain(|name| number(name).or(number_after(VALUES, name)).is_some());
    let length = |name: &String| disk.open(name, false).and_then(|file| file.len()).ok();
    Ok(names.iter().filter_map(length).sum())
}

/// How many databases are marked as complete.
pub(super) fn count_complete(disk: &dyn Disk) -> Result<usize, Fatal> {
    Ok(list(disk)?.iter().filter_map(|name| number(name.strip_suffix(COMPLETE)?)).count())
}

/// Marks file `number`, which is durable, as complete.
pub(super) fn mark_complete(disk: &dyn Disk, number: u64) -> Result<(), Fatal> {
    let mark = name(number) + COMPLETE;
    disk.open(&mark, true).map_err(|source| failed("creating", &mark, source))?;
    Ok(())
}

/// Removes the database files after `kept`. Only at start, when no other file is being written.
pub(super) fn remove_above(disk: &dyn Disk, kept: u64) -> Result<(), Fatal> {
    remove_all(disk, |number| number > kept)
}

/// Renames the files with the data of all databases before `kept`, and removes their marks.
pub(super) fn set_aside_below(disk: &dyn Disk, kept: u64, set: SetAside) -> Result<(), Fatal> {
    for name in list(disk)? {
        if number(&name).or(number_after(VALUES, &name)).is_some_and(|number| number < kept) {
            let renamed = disk.rename(&name, &set.name(&name));
            renamed.map_err(|source| failed("renaming", &name, source))?;
        }
    }
    remove_below(disk, kept)
}

/// The error for database `number`, which has data and no mark, if there is no other one.
pub(super) fn unmarked(disk: &dyn Disk, number: u64) -> Fatal {
    let name = name(number);
    let cause = format!(
        "the database {name} in {} lacks the empty file {name}{COMPLETE}",
        disk.folder_of(&name)
    );
    let advice = "If a copy or a clean-up has dropped that file, create it again. If a restore \
                  was interrupted, remove the data directory and restore again";
    Fatal::Lost(Damage::Database, Explanation::new(cause, advice))
}

pub(super) fn missing(file: &str) -> Fatal {
    Fatal::Corrupt { file: file.to_owned(), offset: 0, detail: "the file is missing".to_owned() }
}

/// Removes the database files before `kept`. A later one may be being written.
pub(super) fn remove_below(disk: &dyn Disk, kept: u64) -> Result<(), Fatal> {
    remove_all(disk, |number| number < kept)
}

/// Removes database file `number`, complete or not.
pub(super) fn remove_database(disk: &dyn Disk, number: u64) -> Result<(), Fatal> {
    remove(disk, &(name(number) + COMPLETE))?;
    remove(disk, &values(number))?;
    remove(disk, &name(number))
}

fn remove_all(disk: &dyn Disk, is_stale: impl Fn(u64) -> bool) -> Result<(), Fatal> {
    let names = list(disk)?;
    let stale = |name: &str| number(name).is_some_and(&is_stale);
    for mark in names.iter().filter(|name| name.strip_suffix(COMPLETE).is_some_and(stale)) {
        remove(disk, mark)?;
    }
    for prefix in [CLOSED, VALUES, DATABASE] {
        for name in names.iter().filter(|name| number_after(prefix, name).is_some_and(&is_stale)) {
            remove(disk, name)?;
        }
    }
    Ok(())
}

/// Removes file `name`, if it exists.
pub(super) fn remove(disk: &dyn Disk, name: &str) -> Result<(), Fatal> {
    match disk.remove(name) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(failed("removing", name, source))
        }
        _ => Ok(()),
    }
}

pub(super) fn list(disk: &dyn Disk) -> Result<Vec<String>, Fatal> {
    disk.list().map_err(|source| failed("listing", "the data directory", source))
}

pub(super) fn failed(action: &'static str, file: &str, source: io::Error) -> Fatal {
    Fatal::Io { action, file: file.to_owned(), source }
}
