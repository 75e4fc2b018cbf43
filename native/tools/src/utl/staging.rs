//! Atomically installs a restored state in an empty member.
//!
//! The state is prepared in the directory [`STAGING_DIR`] next to the member's database. A single
//! rename to [`READY_DIR`] commits it. After a crash, [`finish_restore`] removes the first
//! directory, and moves the files of the second into place. [`swap`] does the same for a member
//! that has data.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use tempfile::TempDir;

use super::data_dir::{DataDir, inherit_owner, rename};
use super::swap;

pub(super) const STAGING_DIR: &str = "from-backup.tmp";
pub(super) const READY_DIR: &str = "from-backup.ready";

/// Creates the directory in which temporary data directories for `dir` are prepared.
pub(super) fn create_staging_dir(dir: &DataDir) -> io::Result<PathBuf> {
    let directory = dir.snap.join(STAGING_DIR);
    fs::create_dir_all(&directory)?;
    inherit_owner(&directory).map(|()| directory)
}

/// A complete state for `dir`, in a temporary directory that is removed unless it is committed.
pub(super) struct StagedState {
    pub(super) dir: DataDir,
    pub(super) temp_dir: TempDir,
}

impl StagedState {
    /// Installs the state, and calls `announce` as soon as it is durable.
    pub(super) fn commit(self, announce: impl FnOnce()) -> io::Result<()> {
        rename(self.temp_dir.path(), &self.dir.snap.join(READY_DIR))?;
        announce();
        finish_restore(&self.dir)
    }
}

/// Completes a committed restore, and removes the leftovers of an uncommitted one.
pub fn finish_restore(dir: &DataDir) -> io::Result<()> {
    swap::resume(dir)?;
    // Move the `.complete` marker last. Sorted by name, it would precede the large-values file.
    let mut paths = DataDir::new(&dir.snap.join(READY_DIR), None).coracle_files()?;
    paths.sort_by_key(|path| path.extension().is_some());
    for path in paths {
        rename(&path, &dir.snap.join(path.file_name().unwrap_or_default()))?;
    }
    // A killed command may have left root-owned files here. They must not stop the member.
    _ = fs::remove_dir_all(dir.snap.join(STAGING_DIR));
    match fs::remove_dir_all(dir.snap.join(READY_DIR)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
