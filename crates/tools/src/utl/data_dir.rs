//! The files of etcd and of Coracle in one data directory, of which only one set is current.
//!
//! While the data is Coracle's, two text files stand where etcd has its database and its log.
//! Without them, etcd would delete the log folder and serve an empty store, and start scripts would
//! take the member for empty. With them, etcd fails before it writes anything.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{
    DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown,
};
use std::path::{Path, PathBuf};

use coracle_core::node::{DIFFERENCES_FILES, MEMBER_FILE, REPLACE_FILE};
use coracle_core::raft::storage::log::LOG_END_FILE;
use coracle_native::disk::NativeDisk;

use super::received::WAITING_FILE;
use super::staging::STAGING;

/// Every release recognises a placeholder by this first line.
const PLACEHOLDER: &str = "This file is a placeholder of Coracle and contains no data.\n";
const EXPLANATION: &str = "It keeps etcd from starting on this directory. Do not remove it.\n\
    To make a backup: etcdctl snapshot save FILE\n\
    To go back to etcd: coracle utl to-etcd --data-dir DIRECTORY\n";

pub(super) const RESTORE_PREFIX: &str = "restoring-";

/// Makes the private temporary folder of a restore. If the restore is killed, the folder remains,
/// and keeps a member from starting empty in `parent`.
pub(super) fn restore_folder(parent: &Path) -> io::Result<tempfile::TempDir> {
    let private = fs::Permissions::from_mode(0o700);
    let folder =
        tempfile::Builder::new().prefix(RESTORE_PREFIX).permissions(private).tempdir_in(parent)?;
    sync_parent(folder.path()).map(|()| folder)
}

/// Whether the file at `path` is a placeholder or a copy of one.
pub(super) fn is_placeholder(path: &Path) -> bool {
    let mut beginning = [0; PLACEHOLDER.len()];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut beginning, 0));
    read.is_ok() && beginning == PLACEHOLDER.as_bytes()
}

/// The folders of one member. The caller must hold their locks while it changes them.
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

    /// The data in `path`, if that is a data directory or a renamed directory `member`.
    pub(super) fn kept_in(path: &Path) -> Option<DataDir> {
        let member = [path.join("member"), path.to_owned()];
        let member = member.into_iter().find(|member| member.join("snap").is_dir())?;
        Some(DataDir { root: path.to_owned(), snap: member.join("snap"), wal: member.join("wal") })
    }

    /// Where etcd expects its database.
    pub(super) fn database(&self) -> PathBuf {
        self.snap.join("db")
    }

    /// etcd's database while `to-etcd` moves Coracle's files aside.
    pub(super) fn converted_database(&self) -> PathBuf {
        self.snap.join("to-etcd.db")
    }

    /// The folder in which a takeover prepares Coracle's database. While it exists beside etcd's
    /// database, etcd's files are the current ones.
    pub(super) fn staging(&self) -> PathBuf {
        self.snap.join("takeover.tmp")
    }

    pub(super) fn remove_staging(&self) -> io::Result<()> {
        match fs::remove_dir_all(self.staging()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_parent(&self.staging())),
        }
    }

    /// etcd sees a log because of the ending, and cannot open it because of the name.
    pub(super) fn log_placeholder(&self) -> PathBuf {
        self.wal.join("coracle.wal")
    }

    pub(super) fn has_etcds_database(&self) -> bool {
        self.database().is_file() && !is_placeholder(&self.database())
    }

    /// A complete database of Coracle has an empty file `*.complete` beside it.
    pub(super) fn has_own_database(&self) -> io::Result<bool> {
        Ok(!files(&self.snap, |name| name.ends_with(".complete"))?.is_empty())
    }

    /// Fails if a restore into this directory has begun, and has made no database.
    pub(super) fn check_restore(&self) -> io::Result<()> {
        let mut entries = fs::read_dir(&self.root).into_iter().flatten().flatten();
        let has_begun =
            entries.any(|it| it.file_name().to_string_lossy().starts_with(RESTORE_PREFIX));
        if has_begun && !self.has_own_database()? && !self.has_etcds_database() {
            return Err(io::Error::other(format!(
                "a restore into {} is unfinished; if it no longer runs, remove the directory and \
                 restore again",
                self.root.display()
            )));
        }
        Ok(())
    }

    /// Removes the empty folders of [`restore_folder`], once the directory has a restored state.
    pub(super) fn remove_restore_markers(&self) {
        for entry in fs::read_dir(&self.root).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(RESTORE_PREFIX) {
                // A marker beside a database has no effect.
                _ = fs::remove_dir(entry.path());
            }
        }
    }

    /// Removes what a stopped member without data has created, so that the directory is empty
    /// again. Anything else stays, and the caller reports it.
    pub(super) fn remove_if_unused(&self) {
        let member = self.root.join("member");
        let opened = member.is_dir().then(|| NativeDisk::open(&self.root, true));
        let Some(Ok(disk)) = opened else { return };
        let has_no_side_files =
            files(&member, |name| name != WAITING_FILE).is_ok_and(|it| it.is_empty());
        if has_no_side_files && disk.is_used().is_ok_and(|is_used| !is_used) {
            _ = fs::remove_dir_all(self.snap.join(STAGING));
            _ = fs::remove_file(member.join(WAITING_FILE));
            drop(disk);
            _ = [&member.join("wal"), &self.snap, &member].map(fs::remove_dir);
        }
    }

    /// Coracle's database, with its marks, and its log.
    pub(super) fn own_files(&self) -> io::Result<Vec<PathBuf>> {
        let is_state = |name: &str| {
            ["db-", "values-", "closed-"].iter().any(|prefix| name.starts_with(prefix))
        };
        let log = files(&self.wal, |name| name.starts_with("wal-"))?;
        Ok([files(&self.snap, is_state)?, log].concat())
    }

    /// Moves [`DataDir::own_files`] aside, after the small files that describe them.
    pub(super) fn set_own_files_aside(&self) -> io::Result<()> {
        let mut paths = vec![self.snap.join(MEMBER_FILE), self.wal.join(LOG_END_FILE)];
        paths.extend(DIFFERENCES_FILES.iter().chain([&REPLACE_FILE]).map(|it| self.snap.join(it)));
        paths.retain(|path| path.is_file());
        paths.extend(self.own_files()?);
        self.set_aside(&paths, "former-coracle")
    }

    /// etcd's Raft snapshots and its log.
    pub(super) fn etcds_raft_files(&self) -> io::Result<Vec<PathBuf>> {
        let is_snapshot = |name: &str| name.ends_with(".snap") || name.ends_with(".snap.db");
        let mut log = files(&self.wal, |name| name.ends_with(".wal"))?;
        log.retain(|path| *path != self.log_placeholder());
        Ok([files(&self.snap, is_snapshot)?, log].concat())
    }

    /// Makes etcd refuse this directory, and moves etcd's files aside if there are any.
    pub fn claim(&self) -> io::Result<()> {
        // From here on, etcd no longer deletes the log folder.
        write_placeholder(&self.log_placeholder())?;
        let former = self.etcds_raft_files()?;
        let name = self.free_name("former-etcd")?;
        // One rename ends etcd's turn. At no moment can etcd start with a part of its files.
        if self.has_etcds_database() {
            self.keep_in(&name, &self.database(), link)?;
        }
        write_placeholder(&self.database())?;
        self.move_into(&name, &former)
    }

    /// Moves `paths` into a new folder `member/<label>-<number>`, under names that no program and
    /// no pattern for current files matches.
    pub(super) fn set_aside(&self, paths: &[PathBuf], label: &str) -> io::Result<()> {
        self.move_into(&self.free_name(label)?, paths)
    }

    fn free_name(&self, label: &str) -> io::Result<String> {
        let member = self.root.join("member");
        let is_free = |name: &String| {
            [&member, &self.snap, &self.wal].iter().all(|it| !it.join(name).exists())
        };
        let name = (1..u32::MAX).map(|number| format!("{label}-{number}")).find(is_free);
        Ok(name.ok_or(io::ErrorKind::AlreadyExists)?)
    }

    fn move_into(&self, name: &str, paths: &[PathBuf]) -> io::Result<()> {
        paths.iter().try_for_each(|path| self.keep_in(name, path, rename))?;
        if !paths.is_empty() {
            let folder = self.root.join("member").join(name);
            tracing::info!(path = %folder.display(), "moved outdated files aside");
        }
        Ok(())
    }

    /// Brings the file into the folder `name`, which is beside it if `member` is on another disk.
    fn keep_in(&self, name: &str, path: &Path, transfer: Transfer) -> io::Result<()> {
        match transfer_into(path, &self.root.join("member").join(name), transfer) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                transfer_into(path, &path.with_file_name(name), transfer)
            }
            kept => kept,
        }
    }
}

/// The sorted files in `folder` with a matching name; none if the folder is missing.
pub(super) fn files(folder: &Path, matches: impl Fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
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

type Transfer = fn(&Path, &Path) -> io::Result<()>;

/// Gives a file a second name durably, or copies it where the file system has no links.
fn link(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(error) if error.kind() != io::ErrorKind::CrossesDevices => {
            write_file(to, |file| io::copy(&mut File::open(from)?, file).map(drop))
        }
        linked => linked.and_then(|()| sync_parent(to)),
    }
}

fn transfer_into(path: &Path, folder: &Path, transfer: Transfer) -> io::Result<()> {
    if !folder.is_dir() {
        DirBuilder::new().mode(0o700).create(folder)?;
        inherit_owner(folder)?;
        sync_parent(folder)?;
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    transfer(path, &folder.join(format!("former.{name}.old")))?;
    sync_parent(path)
}

fn write_placeholder(path: &Path) -> io::Result<()> {
    match is_placeholder(path) {
        true => Ok(()),
        false => write_file(path, |file| write!(file, "{PLACEHOLDER}{EXPLANATION}")),
    }
}

/// Creates the file at `path` durably, and either completely or not at all.
pub(super) fn write_file(
    path: &Path,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    write_and_rename(path, fill)
        .map_err(|error| io::Error::new(error.kind(), format!("write {}: {error}", path.display())))
}

fn write_and_rename(path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let partial = path.with_file_name("partial.tmp");
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    if let Err(error) = fill(&mut file).and_then(|()| file.sync_all()) {
        // The member may need the space. If this fails, the next attempt overwrites the file.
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

/// Gives `path` to the owner of its folder: operators run tools as root, and servers as a user.
pub(super) fn inherit_owner(path: &Path) -> io::Result<()> {
    let folder = fs::metadata(parent(path))?;
    // Only root may do this, and other users do not need it.
    _ = chown(path, Some(folder.uid()), Some(folder.gid()));
    Ok(())
}
