//! Reads a stopped member's data directory as the source of a restore, such as an `old-*` directory
//! kept by an earlier restore.

use std::path::Path;

use anyhow::{Result, ensure};
use coracle_native::disk::is_wal_file;

use crate::utl::DataDir;
use crate::utl::backup::{warn, write_snapshot};
use crate::utl::data_dir::list_files;
use crate::utl::source::{StoppedMember, open_overlay};

/// Writes the database of `dir` and the committed entries of its log to the snapshot `file`.
pub(super) fn export(dir: &DataDir, file: &Path) -> Result<()> {
    // The database alone may lack acknowledged writes.
    let has_log = !list_files(&dir.wal, is_wal_file)?.is_empty() || dir.log_placeholder().exists();
    ensure!(
        has_log || !dir.has_coracle_database()?,
        "{} has no WAL; copy the directory of the same name from the member's --wal-dir to {}",
        dir.root.display(),
        dir.wal.display()
    );
    let replayed = StoppedMember::read(dir, open_overlay(dir)?)?.replayed;
    if replayed.uncommitted_count() > 0 {
        warn(&format!(
            "skipping WAL entries that this member did not know to be committed (entries: {}); \
             `coracle utl inspect` shows whether another member's data reaches further",
            replayed.uncommitted_count()
        ));
    }
    write_snapshot(&replayed.state.backend, file)
}
