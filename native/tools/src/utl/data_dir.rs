//! A data directory, which may hold files of both etcd and Coracle; only one set is current.
//!
//! While the data is Coracle's, two placeholder files take the place of etcd's database and WAL.
//! Without them, etcd would delete the WAL directory and serve an empty store, and start scripts
//! would consider the member empty. With them, etcd fails before it writes anything.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{
    DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown,
};
use std::path::{Path, PathBuf};

use coracle_core::node::{DIVERGENCE_LOG_FILES, MEMBER_FILE, REPLACE_FILE};
use coracle_core::raft::storage::log::LOG_END_FILE;
use coracle_native::disk::NativeDisk;

use super::received_snapshot::WAITING_FILE;
use super::staging::STAGING_DIR;

/// Every release recognises a placeholder by this first line.
const PLACEHOLDER: &str = "This file is a placeholder of Coracle and contains no data.\n";
const PLACEHOLDER_EXPLANATION: &str = "It keeps etcd from starting on this directory. \
    Do not remove it.\n\
    To make a backup: etcdctl snapshot save FILE\n\
    To go back to etcd: coracle utl to-etcd --data-dir DIRECTORY\n";

pub(super) const RESTORE_PREFIX: &str = "restoring-";

/// Creates the private temporary directory of a restore. If the restore is killed, the directory
/// remains, and keeps a member from starting empty in `parent`.
pub(super) fn create_restore_dir(parent: &Path) -> io::Result<tempfile::TempDir> {
    let private = fs::Permissions::from_mode(0o700);
    let dir =
        tempfile::Builder::new().prefix(RESTORE_PREFIX).permissions(private).tempdir_in(parent)?;
    sync_parent(dir.path()).map(|()| dir)
}

/// Whether the file at `path` is a placeholder or a copy of one.
pub(super) fn is_placeholder(path: &Path) -> bool {
    let mut beginning = [0; PLACEHOLDER.len()];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut beginning, 0));
    read.is_ok() && beginning == PLACEHOLDER.as_bytes()
}

/// The directories of one member. The caller must hold their locks while it changes them.
#[derive(Clone)]
pub struct DataDir {
    pub(super) root: PathBuf,
    pub(super) snap: PathBuf,
    pub(super) wal: PathBuf,
}

impl DataDir {
    pub fn new(root: &Path, wal_dir: Option<&Path>) -> DataDir {
        DataDir {
            root: root.to_owned(),
            snap: root.join("member/snap"),
            wal: wal_dir.map_or_else(|| root.join("member/wal"), Path::to_owned),
        }
    }

    /// Locates the data in `path`, which is either a data directory or its renamed `member`
    /// subdirectory.
    pub(super) fn find_in(path: &Path) -> Option<DataDir> {
        let member = [path.join("member"), path.to_owned()];
        let member = member.into_iter().find(|member| member.join("snap").is_dir())?;
        Some(DataDir { root: path.to_owned(), snap: member.join("snap"), wal: member.join("wal") })
    }

    /// Where etcd expects its database.
    pub(super) fn database(&self) -> PathBuf {
        self.snap.join("db")
    }

    /// The temporary path of the converted etcd database while `to-etcd` quarantines Coracle's
    /// files.
    pub(super) fn converted_database(&self) -> PathBuf {
        self.snap.join("to-etcd.db")
    }

    /// The directory in which a takeover prepares Coracle's database. While it exists alongside
    /// etcd's database, etcd's files are the current ones.
    pub(super) fn staging_dir(&self) -> PathBuf {
        self.snap.join("takeover.tmp")
    }

    pub(super) fn remove_staging(&self) -> io::Result<()> {
        match fs::remove_dir_all(self.staging_dir()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_parent(&self.staging_dir())),
        }
    }

    /// The placeholder for etcd's WAL. etcd takes it for a WAL because of its extension, but cannot
    /// open it because of its name.
    pub(super) fn log_placeholder(&self) -> PathBuf {
        self.wal.join("coracle.wal")
    }

    pub(super) fn has_etcd_database(&self) -> bool {
        self.database().is_file() && !is_placeholder(&self.database())
    }

    /// Whether there is a complete Coracle database, which is marked by an empty `*.complete` file.
    pub(super) fn has_coracle_database(&self) -> io::Result<bool> {
        Ok(!list_files(&self.snap, |name| name.ends_with(".complete"))?.is_empty())
    }

    /// Fails if a restore into this directory has started but has not produced a database.
    pub(super) fn check_no_unfinished_restore(&self) -> io::Result<()> {
        let mut entries = fs::read_dir(&self.root).into_iter().flatten().flatten();
        let has_begun =
            entries.any(|it| it.file_name().to_string_lossy().starts_with(RESTORE_PREFIX));
        if has_begun && !self.has_coracle_database()? && !self.has_etcd_database() {
            return Err(io::Error::other(format!(
                "a restore into {} is unfinished; if it no longer runs, remove the directory and \
                 restore again",
                self.root.display()
            )));
        }
        Ok(())
    }

    /// Removes the empty directories left by [`create_restore_dir`], once the data directory has a
    /// restored state.
    pub(super) fn remove_restore_markers(&self) {
        for entry in fs::read_dir(&self.root).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(RESTORE_PREFIX) {
                // A leftover marker is harmless once there is a database.
                _ = fs::remove_dir(entry.path());
            }
        }
    }

    /// Removes the files and directories created by a stopped member that never stored data, so
    /// that the directory is empty again. Any other files remain, and the caller reports them.
    pub(super) fn remove_if_unused(&self) {
        let member = self.root.join("member");
        let opened = member.is_dir().then(|| NativeDisk::open(&self.root, true));
        let Some(Ok(disk)) = opened else { return };
        let has_no_side_files =
            list_files(&member, |name| name != WAITING_FILE).is_ok_and(|it| it.is_empty());
        if has_no_side_files && disk.has_member_files().is_ok_and(|is_used| !is_used) {
            _ = fs::remove_dir_all(self.snap.join(STAGING_DIR));
            _ = fs::remove_file(member.join(WAITING_FILE));
            drop(disk);
            _ = [&member.join("wal"), &self.snap, &member].map(fs::remove_dir);
        }
    }

    /// The files of Coracle's database, including its marker files, and of its WAL.
    pub(super) fn coracle_files(&self) -> io::Result<Vec<PathBuf>> {
        let is_state = |name: &str| {
            ["db-", "values-", "closed-"].iter().any(|prefix| name.starts_with(prefix))
        };
        let log = list_files(&self.wal, |name| name.starts_with("wal-"))?;
        Ok([list_files(&self.snap, is_state)?, log].concat())
    }

    /// Quarantines [`DataDir::coracle_files`], starting with the small metadata files that describe
    /// them.
    pub(super) fn quarantine_coracle_files(&self) -> io::Result<()> {
        let mut paths = vec![self.snap.join(MEMBER_FILE)];
        paths.extend(list_files(&self.wal, |name| name.starts_with(LOG_END_FILE))?);
        // These files describe entries of the log that is moved aside.
        paths.extend(list_files(&self.snap, |name| {
            name.starts_with("unconfirmed-entries") || name.starts_with("overwritten-entries-")
        })?);
        paths.extend(
            DIVERGENCE_LOG_FILES.iter().chain([&REPLACE_FILE]).map(|it| self.snap.join(it)),
        );
        paths.retain(|path| path.is_file());
        paths.extend(self.coracle_files()?);
        self.quarantine(&paths, "former-coracle")
    }

    /// etcd's Raft snapshots and its log.
    pub(super) fn etcd_raft_files(&self) -> io::Result<Vec<PathBuf>> {
        let is_snapshot = |name: &str| name.ends_with(".snap") || name.ends_with(".snap.db");
        let mut log = list_files(&self.wal, |name| name.ends_with(".wal"))?;
        log.retain(|path| *path != self.log_placeholder());
        Ok([list_files(&self.snap, is_snapshot)?, log].concat())
    }

    /// Writes the placeholders that make etcd reject this directory, and quarantines any of etcd's
    /// files.
    pub fn lock_out_etcd(&self) -> io::Result<()> {
        // Once this placeholder exists, etcd no longer deletes the WAL directory.
        write_placeholder(&self.log_placeholder())?;
        let former = self.etcd_raft_files()?;
        let name = self.unused_name("former-etcd")?;
        // A single rename locks etcd out, so it can never start with only some of its files.
        if self.has_etcd_database() {
            self.transfer_to(&name, &self.database(), link_or_copy)?;
        }
        write_placeholder(&self.database())?;
        self.move_into(&name, &former)
    }

    /// Moves `paths` into a new directory `member/<label>-<number>`, and renames them so that
    /// neither a program nor a glob mistakes them for current files.
    pub(super) fn quarantine(&self, paths: &[PathBuf], label: &str) -> io::Result<()> {
        self.move_into(&self.unused_name(label)?, paths)
    }

    fn unused_name(&self, label: &str) -> io::Result<String> {
        let member = self.root.join("member");
        let is_free = |name: &String| {
            [&member, &self.snap, &self.wal].iter().all(|it| !it.join(name).exists())
        };
        let name = (1..u32::MAX).map(|number| format!("{label}-{number}")).find(is_free);
        Ok(name.ok_or(io::ErrorKind::AlreadyExists)?)
    }

    fn move_into(&self, name: &str, paths: &[PathBuf]) -> io::Result<()> {
        paths.iter().try_for_each(|path| self.transfer_to(name, path, rename))?;
        if !paths.is_empty() {
            let dir = self.root.join("member").join(name);
            tracing::info!(path = %dir.display(), "moved outdated files aside");
        }
        Ok(())
    }

    /// Moves or links the file, using `transfer`, into the directory `member/<name>`, or into
    /// `<name>` next to the file if `member` is on another disk.
    fn transfer_to(&self, name: &str, path: &Path, transfer: TransferFn) -> io::Result<()> {
        match transfer_into(path, &self.root.join("member").join(name), transfer) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                transfer_into(path, &path.with_file_name(name), transfer)
            }
            kept => kept,
        }
    }
}

/// The sorted files in `dir` with a matching name; none if the directory is missing.
pub(super) fn list_files(dir: &Path, matches: impl Fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(&matches) && entry.path().is_file() {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

type TransferFn = fn(&Path, &Path) -> io::Result<()>;

/// Hard-links a file durably, or copies it if the file system has no hard links.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(error) if error.kind() != io::ErrorKind::CrossesDevices => {
            write_file(to, |file| io::copy(&mut File::open(from)?, file).map(drop))
        }
        linked => linked.and_then(|()| sync_parent(to)),
    }
}

fn transfer_into(path: &Path, dir: &Path, transfer: TransferFn) -> io::Result<()> {
    if !dir.is_dir() {
        DirBuilder::new().mode(0o700).create(dir)?;
        inherit_owner(dir)?;
        sync_parent(dir)?;
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    transfer(path, &dir.join(format!("former.{name}.old")))?;
    sync_parent(path)
}

fn write_placeholder(path: &Path) -> io::Result<()> {
    match is_placeholder(path) {
        true => Ok(()),
        false => write_file(path, |file| write!(file, "{PLACEHOLDER}{PLACEHOLDER_EXPLANATION}")),
    }
}

/// Creates the file at `path` atomically and durably.
pub(super) fn write_file(
    path: &Path,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    write_and_rename(path, fill)
        .map_err(|error| io::Error::new(error.kind(), format!("write {}: {error}", path.display())))
}

fn write_and_rename(path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let partial = path.with_file_name("partial.tmp");
    // A leftover file would keep its mode and owner. If it cannot be removed, `open` fails.
    _ = fs::remove_file(&partial);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
    if let Err(error) = fill(&mut file).and_then(|()| file.sync_all()) {
        // Free the space, which the member may need. If this fails, the next attempt removes the
        // file.
        _ = fs::remove_file(&partial);
        return Err(error);
    }
    inherit_owner(&partial)?;
    rename(&partial, path)
}

/// Renames a file durably.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("."))
}

pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(parent(path))?.sync_all()
}

/// Changes the owner of `path` to that of its directory: operators run tools as root, but servers
/// as another user.
pub(super) fn inherit_owner(path: &Path) -> io::Result<()> {
    let dir = fs::metadata(parent(path))?;
    // Ignore errors: only root may change the owner, and other users do not need to.
    _ = chown(path, Some(dir.uid()), Some(dir.gid()));
    Ok(())
}
