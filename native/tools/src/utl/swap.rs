//! Replaces a member's data by a staged state, and keeps the old data.
//!
//! The directories themselves are not renamed, because each may be a mount point. A single rename
//! to [`COMMITTED_DIR`] commits the swap. Then the old files are moved aside, and a second rename
//! turns the swap into the restore of an empty member. After a crash in between, the member resumes
//! the swap at its next start, so it never sees an empty or a mixed directory.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use coracle_native::disk::{LOCK_FILE, is_wal_file};

use super::data_dir::{DataDir, inherit_owner, list_files, rename, sync_parent, write_file};
use super::staging::{READY_DIR, StagedState, finish_restore};

/// The marker file in `member/` of a `--force-new-cluster` that has acted. It holds the member's
/// peer URLs at that time.
pub const FORCED_FILE: &str = "forced";

const COMMITTED_DIR: &str = "restore.ready";
/// A file in the staged state, with the name of the directory that gets the old data.
const OLD_DIR_NAME_FILE: &str = "old-name";

/// Commits the swap, and returns the directories that hold the old data. The caller must hold the
/// member's locks.
pub(super) fn commit(StagedState { dir, temp_dir }: StagedState) -> io::Result<Vec<PathBuf>> {
    let locations = |name: &str| {
        [&dir.root, &dir.root.join("member"), &dir.snap, &dir.wal]
            .map(|location| location.join(name))
    };
    let names = (coracle_backup::time::now() / 1_000..u64::MAX).map(|time| format!("old-{time}"));
    let name = { names }.find(|name| !locations(name).iter().any(|location| location.exists()));
    let name = name.ok_or(ErrorKind::AlreadyExists)?;
    write_file(&temp_dir.path().join(OLD_DIR_NAME_FILE), |file| file.write_all(name.as_bytes()))?;
    rename(temp_dir.path(), &dir.snap.join(COMMITTED_DIR))?;
    finish_restore(&dir).and_then(|()| dir.lock_out_etcd()).map_err(|error| {
        let text = format!("{error}; the restore is committed, and the next start completes it");
        io::Error::new(error.kind(), text)
    })?;
    let mut kept =
        Vec::from_iter(locations(&name).into_iter().filter(|location| location.exists()));
    kept.dedup();
    Ok(kept)
}

/// Moves the old files aside, if a swap is committed.
pub(super) fn resume(dir: &DataDir) -> io::Result<()> {
    let committed = dir.snap.join(COMMITTED_DIR);
    let name = match fs::read_to_string(committed.join(OLD_DIR_NAME_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        name => name?,
    };
    let member = dir.root.join("member");
    let keep = |from: &Path, to: &str, is_old: fn(&str) -> bool| {
        for path in list_files(from, is_old)? {
            match move_into(&path, &dir.root.join(&name).join(to)) {
                Err(error) if is_unusable_destination(&error) => {
                    move_into(&path, &from.join(&name))?
                }
                moved => moved?,
            }
        }
        Ok::<_, io::Error>(())
    };
    // `--wal-dir` may also contain other programs' files.
    keep(&dir.wal, "member/wal", |name| is_wal_file(name) || name.ends_with(".wal"))?;
    keep(&dir.snap, "member/snap", |name| name != LOCK_FILE)?;
    // Without its marker, a forgotten `--force-new-cluster` would remove the other members.
    keep(&member, "member", |name| name != LOCK_FILE && name != FORCED_FILE)?;
    dir.remove_staging()?;
    dir.remove_restore_markers();
    rename(&committed, &dir.snap.join(READY_DIR))
}

fn is_unusable_destination(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::CrossesDevices | ErrorKind::PermissionDenied)
}

fn move_into(path: &Path, directory: &Path) -> io::Result<()> {
    create_private_dir(directory)?;
    let moved = rename(path, &directory.join(path.file_name().unwrap_or_default()));
    // On failure, remove the directory if it is empty, or it would be reported as holding old data.
    moved.inspect_err(|_| _ = fs::remove_dir(directory))?;
    sync_parent(path)
}

fn create_private_dir(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    directory.parent().map_or(Ok(()), create_private_dir)?;
    DirBuilder::new().mode(0o700).create(directory)?;
    inherit_owner(directory)?;
    sync_parent(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_test_file(path: PathBuf, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Simulates a crash after each of the old files has been moved.
    #[test]
    fn startup_completes_swap_interrupted_at_any_file() {
        let old = [
            "wal/wal-1",
            "wal/log-end",
            "wal/log-end.new",
            "snap/db-1",
            "snap/db-1.complete",
            "snap/overwritten-entries-7",
            "snap/unconfirmed-entries",
            "history",
        ];
        for moved in 0..=old.len() {
            let top = tempfile::tempdir().unwrap();
            let dir = DataDir::new(&top.path().join("data"), Some(&top.path().join("wal")));
            let kept = dir.root.join("old-7/member");
            let location = |name: &str| match name.starts_with("wal/") {
                true => top.path().join(name),
                false => dir.root.join("member").join(name),
            };
            old[..moved].iter().for_each(|name| write_test_file(kept.join(name), "old"));
            old[moved..].iter().for_each(|name| write_test_file(location(name), "old"));
            write_test_file(dir.wal.join("unrelated"), "");
            write_test_file(dir.snap.join(COMMITTED_DIR).join(OLD_DIR_NAME_FILE), "old-7");
            for name in ["db-1", "db-1.complete"] {
                write_test_file(dir.snap.join(COMMITTED_DIR).join("member/snap").join(name), "new");
            }

            finish_restore(&dir).unwrap();
            let read = |path: PathBuf| fs::read_to_string(path).unwrap();
            assert!(old.iter().all(|name| read(kept.join(name)) == "old"));
            assert_eq!(
                Vec::from_iter(dir.coracle_files().unwrap().into_iter().map(read)),
                ["new"; 2]
            );
            assert_eq!(list_files(&dir.wal, |_| true).unwrap(), [dir.wal.join("unrelated")]);
        }
    }
}
