//! Gives an empty member a restored state, completely or not at all.
//!
//! The state is prepared in the folder [`STAGING`] beside the member's database. One rename to
//! [`READY`] commits it. After a kill, [`finish_restore`] removes the first folder, and moves the
//! files of the second into place. [`swap`] does the same for a member that has data.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use tempfile::TempDir;

use super::data_dir::{DataDir, inherit_owner, rename};
use super::swap;

pub(super) const STAGING: &str = "from-backup.tmp";
pub(super) const READY: &str = "from-backup.ready";

/// Makes the folder in which temporary data directories for `dir` are prepared.
pub(super) fn staging_folder(dir: &DataDir) -> io::Result<PathBuf> {
    let folder = dir.snap.join(STAGING);
    fs::create_dir_all(&folder)?;
    inherit_owner(&folder).map(|()| folder)
}

/// A complete state for `dir`, in a `folder` that is removed unless it is committed.
pub(super) struct Staged {
    pub(super) dir: DataDir,
    pub(super) folder: TempDir,
}

impl Staged {
    /// Calls `announce` as soon as the state survives a kill.
    pub(super) fn commit(self, announce: impl FnOnce()) -> io::Result<()> {
        rename(self.folder.path(), &self.dir.snap.join(READY))?;
        announce();
        finish_restore(&self.dir)
    }
}

/// Completes a committed restore, and removes what any other one has left.
pub fn finish_restore(dir: &DataDir) -> io::Result<()> {
    swap::resume(dir)?;
    // By their names, the mark of a complete database would come before its large values.
    let mut paths = DataDir::new(&dir.snap.join(READY), None).own_files()?;
    paths.sort_by_key(|path| path.extension().is_some());
    for path in paths {
        rename(&path, &dir.snap.join(path.file_name().unwrap_or_default()))?;
    }
    // A command that was killed may have left files of root here. They must not stop the member.
    _ = fs::remove_dir_all(dir.snap.join(STAGING));
    match fs::remove_dir_all(dir.snap.join(READY)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
