//! The names of the files that a restore stages, and which files a starting member keeps.

use super::FileRow;

/// The name prefix of all files staged for a restore.
pub(crate) const STAGING_PREFIX: &str = "restored-";
/// The prefix of a file that marks the new state as ready. The ID of the new cluster follows.
pub(crate) const READY_PREFIX: &str = "ready-";
/// The marker file that makes the next start use the new state.
pub(crate) const COMPLETE_FILE: &str = "complete";
/// The staged file that describes an upload in parts.
pub(crate) const UPLOAD_RECORD: &str = "upload";

/// Whether a file is staged for a restore, rather than part of the current state.
pub(crate) fn is_staged(name: &str) -> bool {
    name.starts_with(STAGING_PREFIX)
}

/// Whether the next start replaces the state by a restored one.
pub(super) fn is_complete(files: &[FileRow]) -> bool {
    files.iter().any(|file| file.name.strip_prefix(STAGING_PREFIX) == Some(COMPLETE_FILE))
}

/// Returns the files that a starting member keeps, under their new names. If a restored state is
/// marked as complete, these are that state's files. Otherwise they are the current files, plus the
/// staged files of an upload or of a prepared (ready) restore.
pub(super) fn files_to_keep(mut files: Vec<FileRow>) -> Vec<FileRow> {
    let has = |start: &str| {
        let staged = files.iter().filter_map(|file| file.name.strip_prefix(STAGING_PREFIX));
        staged.into_iter().any(|name| name.starts_with(start))
    };
    if !is_complete(&files) {
        let is_needed = has(READY_PREFIX) || has(UPLOAD_RECORD);
        files.retain(|file| is_needed || !is_staged(&file.name));
        return files;
    }
    files.retain_mut(|file| {
        let Some(name) = file.name.strip_prefix(STAGING_PREFIX) else { return false };
        file.name = name.to_owned();
        !file.name.starts_with(READY_PREFIX) && file.name != COMPLETE_FILE
    });
    files
}
