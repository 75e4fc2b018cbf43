//! Finds the highest revision that clients are known to have seen. A restored cluster starts above
//! it even if its leader's clock is wrong.

use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use coracle_backup::catalog::highest_revision;
use coracle_backup::destination::Address;

use crate::utl::DataDir;
use crate::utl::source::stored_revision;

/// The timeout for reading the backup destination, so that an unreachable destination does not
/// block the restore.
const DESTINATION_TIMEOUT: Duration = Duration::from_secs(20);

/// The highest revision in the `old-*` directories of `dir` and in `backup_to`; 0 if there is none.
pub(super) fn highest_known_revision(dir: &DataDir, backup_to: Option<&Address>) -> i64 {
    highest_old_revision(dir).max(backup_to.and_then(read_destination).unwrap_or(0))
}

/// The highest revision in the `old-*` directories of `dir`; 0 if there is none.
pub(in crate::utl) fn highest_old_revision(dir: &DataDir) -> i64 {
    let entries = fs::read_dir(&dir.root).into_iter().flatten().flatten();
    let old = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("old-"));
    let kept = old.filter_map(|entry| DataDir::find_in(&entry.path()));
    kept.filter_map(|dir| stored_revision(&dir)).max().unwrap_or(0)
}

/// Reads the highest revision at `address`, with a timeout. If the destination hangs, the reading
/// thread is detached.
fn read_destination(address: &Address) -> Option<i64> {
    let (address, (sender, receiver)) = (address.clone(), mpsc::channel());
    thread::spawn(move || _ = sender.send(address.open(&[]).and_then(|it| highest_revision(&*it))));
    receiver.recv_timeout(DESTINATION_TIMEOUT).ok()?.ok()
}
