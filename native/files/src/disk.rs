//! A member's directories in the file system: `<data-dir>/member/snap` for its state, and
//! `<data-dir>/member/wal` or `--wal-dir` for its log.
//!
//! Directories have mode 0700 and files 0600, as in etcd (CVE-2020-15113). This module provides the
//! crash durability that [`Disk`] promises: a file's creation or removal by syncing the directory,
//! and its content by [`File::sync`], which is `fdatasync`. On macOS, the standard library uses
//! `F_FULLFSYNC` for both, which also flushes the drive's cache. Each directory is locked while
//! open, through whatever path it was reached, so that two processes never write the same log or
//! state.

use std::fs::{self, DirBuilder, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use coracle_core::platform::{CORRUPT_FILE_PREFIX, Disk, File, FileIdentity};
use coracle_core::raft::storage::log::LOG_END_FILE;
use rustix::io::Errno;

use crate::directory::{Directory, OFlags};
use crate::syncs::LongSyncs;

/// The name prefix of WAL files, which have their own directory.
const WAL_PREFIX: &str = "wal-";
/// Network file systems forward file locks to their server, but not directory locks. So the state
/// and WAL directories each contain this file, which is locked too.
pub const LOCK_FILE: &str = "lock";
/// The lock file's content. It is not empty, because clean-up jobs delete empty files.
const LOCK_TEXT: &[u8] = b"Coracle locks this file while it uses this folder.\n";

/// Whether the file `name` belongs in the WAL directory.
pub fn is_wal_file(name: &str) -> bool {
    name.trim_start_matches(CORRUPT_FILE_PREFIX).starts_with(WAL_PREFIX)
        || name.starts_with(LOG_END_FILE)
}

/// The open, locked directories of one member.
pub struct NativeDisk {
    /// The `member` directory. Its lock is mandatory; the other two are locked if their file
    /// systems allow it.
    member: LockedDir,
    /// An unlocked handle to the `member` directory, for threads that may outlive the member.
    member_unlocked: Arc<Directory>,
    snap: LockedDir,
    wal: LockedDir,
    fsync: bool,
    long_syncs: Arc<LongSyncs>,
}

struct LockedDir {
    /// The directory handle, which holds the directory lock.
    directory: Directory,
    lock_file: Option<fs::File>,
}

impl LockedDir {
    fn open(path: PathBuf) -> io::Result<LockedDir> {
        create_dirs(&path)?;
        Ok(LockedDir { directory: Directory::open(path)?, lock_file: None })
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Locks the directory for this process, unless it has the same inode as a directory in
    /// `locked`. `description` names the directory in the error if another process holds the lock.
    fn lock(&mut self, locked: &[&LockedDir], description: &str) -> io::Result<()> {
        let inode = |dir: &LockedDir| {
            dir.directory.handle().metadata().map(|metadata| (metadata.dev(), metadata.ino()))
        };
        let own = inode(self)?;
        for other in locked {
            if inode(other)? == own {
                return Ok(());
            }
        }
        let mut result = self.directory.handle().try_lock();
        if !locked.is_empty() && !matches!(result, Err(TryLockError::WouldBlock)) {
            result = self.lock_file();
        }
        match result {
            Ok(()) => Ok(()),
            Err(TryLockError::WouldBlock) => {
                let text = format!("{description} is in use by another process");
                Err(io::Error::new(io::ErrorKind::WouldBlock, text))
            }
            Err(TryLockError::Error(error)) if !locked.is_empty() && is_lock_impossible(&error) => {
                tracing::warn!(%error, "cannot lock {description}: no other member may use it");
                Ok(())
            }
            Err(TryLockError::Error(error)) => {
                Err(io::Error::new(error.kind(), format!("cannot lock {description}: {error}")))
            }
        }
    }

    fn lock_file(&mut self) -> Result<(), TryLockError> {
        let file = self.directory.open_file(LOCK_FILE, OFlags::RDWR | OFlags::CREATE);
        let file = file.map_err(TryLockError::Error)?;
        file.try_lock()?;
        if file.metadata().is_ok_and(|it| it.nlink() == 0) {
            // The previous holder of the lock has just removed the file.
            return Err(TryLockError::WouldBlock);
        }
        // Give a new lock file the directory's owner, because operators run tools as root but the
        // server as an unprivileged user. The lock holds even if these calls fail.
        let dir = self.directory.handle().metadata();
        if let (Ok(0), Ok(dir)) = (file.metadata().map(|it| it.len()), dir) {
            _ = fchown(&file, Some(dir.uid()), Some(dir.gid()));
            _ = file.write_all_at(LOCK_TEXT, 0);
        }
        self.lock_file = Some(file);
        Ok(())
    }

    fn files(&self) -> io::Result<Vec<String>> {
        let mut names = self.directory.files()?;
        names.retain(|name| name != LOCK_FILE);
        Ok(names)
    }
}

/// Whether a member may run without a lock that has failed with `error`: the file system does not
/// support locks, or is too full for the lock file, and the member must start to free space.
/// `ENOLCK` is neither: an NFS server's lock manager is down, and another host may hold the lock.
fn is_lock_impossible(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull, Unsupported};
    matches!(error.kind(), StorageFull | QuotaExceeded | Unsupported)
        || Errno::from_io_error(error) == Some(Errno::NOTSUP)
}

impl Drop for LockedDir {
    /// Removes the lock file if the directory has no Coracle data, because it may be etcd's
    /// directory, or the mount point of a missing disk.
    fn drop(&mut self) {
        let is_own = |name: &String| name.starts_with("db-") || is_wal_file(name);
        if self.lock_file.is_some() && self.files().is_ok_and(|files| !files.iter().any(is_own)) {
            // Best effort: a leftover lock file is harmless.
            _ = self.directory.remove(LOCK_FILE);
        }
    }
}

impl NativeDisk {
    /// Opens, or creates, the directories below `data_dir` and locks them.
    ///
    /// With `fsync` false nothing is ever synced (`--unsafe-no-fsync`). Fails with
    /// [`io::ErrorKind::WouldBlock`] and an explanation if another process uses one of them.
    pub fn open(data_dir: &Path, fsync: bool) -> io::Result<NativeDisk> {
        NativeDisk::open_with_wal(data_dir, &data_dir.join("member/wal"), fsync)
    }

    /// Like `open`, but with the WAL in `wal_dir`.
    pub fn open_with_wal(data_dir: &Path, wal_dir: &Path, fsync: bool) -> io::Result<NativeDisk> {
        let mut member = LockedDir::open(data_dir.join("member"))?;
        member.lock(&[], &format!("the data directory {}", data_dir.display()))?;
        let mut snap = LockedDir::open(data_dir.join("member/snap"))?;
        snap.lock(&[&member], &format!("the directory {}", snap.path().display()))?;
        let mut wal = LockedDir::open(wal_dir.to_path_buf())?;
        wal.lock(&[&member, &snap], &format!("the WAL directory {}", wal.path().display()))?;
        let member_unlocked = Arc::new(member.directory.reopen()?);
        Ok(NativeDisk { member, member_unlocked, snap, wal, fsync, long_syncs: Arc::default() })
    }

    /// The directory `member`, for the files that are neither the database nor the log.
    pub fn member_directory(&self) -> Arc<Directory> {
        self.member_unlocked.clone()
    }

    /// Fails if a directory has been moved or replaced since it was opened. Call this before any
    /// step that uses paths.
    pub fn check_not_moved(&self) -> io::Result<()> {
        let is_moved = |dir: &&LockedDir| !dir.directory.is_at(dir.path());
        match [&self.member, &self.snap, &self.wal].into_iter().find(is_moved) {
            None => Ok(()),
            Some(dir) => Err(io::Error::other(format!(
                "{} was moved or replaced while the member was running; start the member again",
                dir.path().display()
            ))),
        }
    }

    pub fn long_syncs(&self) -> Arc<LongSyncs> {
        self.long_syncs.clone()
    }

    /// Whether the directories contain a member's files.
    pub fn has_member_files(&self) -> io::Result<bool> {
        Ok(!self.list()?.is_empty())
    }

    fn dir_for(&self, name: &str) -> &LockedDir {
        if is_wal_file(name) { &self.wal } else { &self.snap }
    }

    fn sync_dir(&self, dir: &LockedDir) -> io::Result<()> {
        if self.fsync { dir.directory.sync() } else { Ok(()) }
    }
}

/// Creates the missing directories of `path`, and fsyncs the parent of each new one.
fn create_dirs(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        create_dirs(parent)?;
    }
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    fs::File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

impl Disk for NativeDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let dir = self.dir_for(name);
        let file = match dir.directory.open_file(name, OFlags::RDWR) {
            Err(error) if create && error.kind() == io::ErrorKind::NotFound => {
                let file =
                    dir.directory.open_file(name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL)?;
                self.sync_dir(dir)?;
                file
            }
            opened => opened?,
        };
        let long_syncs = name.starts_with(WAL_PREFIX).then(|| self.long_syncs());
        Ok(Arc::new(NativeFile { file, fsync: self.fsync, long_syncs }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.snap.files()?;
        names.extend(self.wal.files()?.into_iter().filter(|name| is_wal_file(name)));
        names.sort();
        // The log and the state may be in the same directory.
        names.dedup();
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let dir = self.dir_for(name);
        dir.directory.remove(name)?;
        self.sync_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.dir_for(from).directory.rename(from, &self.dir_for(to).directory, to)?;
        self.sync_dir(self.dir_for(to))
    }

    fn has_file_identities(&self) -> bool {
        true
    }

    fn free_bytes(&self, name: &str) -> Option<u64> {
        let space = rustix::fs::fstatvfs(self.dir_for(name).directory.handle()).ok()?;
        // File systems without a fixed size report no blocks at all.
        (space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize))
    }

    fn directory_of(&self, name: &str) -> String {
        self.dir_for(name).path().display().to_string()
    }
}

struct NativeFile {
    file: fs::File,
    fsync: bool,
    /// Where slow fsyncs are recorded. Set only for WAL files.
    long_syncs: Option<Arc<LongSyncs>>,
}

impl File for NativeFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // `EIO` or `EBADMSG` means a bad sector or a file system checksum failure, so
                // report corruption.
                Err(error)
                    if matches!(Errno::from_io_error(&error), Some(Errno::IO | Errno::BADMSG)) =>
                {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, error));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }

    /// Linux caches a larger write in one folio, all of which each later sync counts as written,
    /// and has to scan for dirty blocks.
    fn preallocation_write_bytes(&self) -> u64 {
        4096
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    #[cfg(target_os = "linux")]
    fn drop_cache(&self, offset: u64, length: u64) {
        // Best effort: if eviction fails, the caller's checksum verification reads from the page
        // cache instead of the disk.
        _ = rustix::fs::fadvise(
            &self.file,
            offset,
            length.max(1).try_into().ok(),
            rustix::fs::Advice::DontNeed,
        );
    }

    fn identity(&self) -> Option<FileIdentity> {
        let metadata = self.file.metadata().ok()?;
        // On macOS, a copy can keep the birth time.
        let birth = metadata.created().ok().filter(|_| cfg!(target_os = "linux"));
        let since_1970 = birth.and_then(|birth| birth.duration_since(UNIX_EPOCH).ok());
        let birth_nanos = since_1970.map(|it| it.as_nanos() as u64).filter(|nanos| *nanos != 0);
        Some(FileIdentity { inode: metadata.ino(), birth_nanos })
    }

    fn allocated_bytes(&self) -> Option<u64> {
        // Cap at the file length: some file systems preallocate blocks past the end of a growing
        // file, and free them later.
        let metadata = self.file.metadata().ok()?;
        Some(metadata.len().min(metadata.blocks() * 512))
    }

    fn sync(&self) -> io::Result<()> {
        let started = Instant::now();
        if self.fsync {
            self.file.sync_data()?;
        }
        if let Some(syncs) = &self.long_syncs {
            syncs.record(started, Instant::now());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_failed_lock_is_fatal_unless_the_disk_is_full_or_has_no_locks() {
        for errno in [Errno::NOSPC, Errno::DQUOT, Errno::NOSYS, Errno::OPNOTSUPP] {
            assert!(is_lock_impossible(&errno.into()), "{errno}");
        }
        for errno in [Errno::NOLCK, Errno::IO, Errno::ACCESS, Errno::ROFS] {
            assert!(!is_lock_impossible(&errno.into()), "{errno}");
        }
        let dir = temp_path("unlockable");
        fs::create_dir_all(dir.join("member/wal").join(LOCK_FILE)).unwrap();
        let error = NativeDisk::open(&dir, false).err().expect("the lock is a directory");
        assert!(error.to_string().contains("cannot lock"), "{error}");
        fs::remove_dir_all(dir).unwrap();
    }

    fn temp_path(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("coracle-{name}-{}", std::process::id()));
        _ = fs::remove_dir_all(&path);
        path
    }

    #[test]
    fn native_disk_satisfies_the_disk_trait_contract() {
        let path = temp_path("disk");
        let disk = NativeDisk::open(&path.join("deep/er"), true).unwrap();
        let missing = disk.open("a", false).err().unwrap();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
        let file = disk.open("a", true).unwrap();
        file.write_at(3, b"xyz").unwrap();
        file.sync().unwrap();
        let mut buffer = [9; 8];
        assert_eq!(file.read_at(0, &mut buffer).unwrap(), 6);
        assert_eq!(&buffer[..6], b"\0\0\0xyz");
        file.set_len(2).unwrap();
        assert_eq!(disk.open("a", false).unwrap().len().unwrap(), 2);
        disk.open("0", true).unwrap();
        assert_eq!(disk.list().unwrap(), ["0", "a"]);
        disk.remove("a").unwrap();
        assert_eq!(disk.list().unwrap(), ["0"]);
        fs::remove_dir_all(&path).unwrap();
    }

    #[test]
    fn a_directory_that_replaces_the_open_one_is_never_touched() {
        let path = temp_path("swapped");
        let (data, moved) = (path.join("data"), path.join("moved"));
        let disk = NativeDisk::open(&data, true).unwrap();
        disk.open("db-1", true).unwrap();
        disk.check_not_moved().unwrap();
        fs::rename(&data, &moved).unwrap();
        let restored = NativeDisk::open(&data, true).unwrap();
        restored.open("db-1", true).unwrap();

        disk.open("wal-1", true).unwrap();
        disk.open("db-2", true).unwrap();
        disk.rename("db-2", "db-3").unwrap();
        disk.remove("db-1").unwrap();
        disk.member_directory().replace("history", b"old").unwrap();
        assert_eq!(disk.list().unwrap(), ["db-3", "wal-1"]);
        assert!(disk.check_not_moved().unwrap_err().to_string().contains("was moved"));
        drop(disk);
        assert_eq!(restored.list().unwrap(), ["db-1"]);
        assert!(restored.member_directory().files().unwrap().is_empty());
        assert_eq!(fs::read(moved.join("member/history")).unwrap(), b"old");
        fs::remove_dir_all(&path).unwrap();
    }

    #[test]
    fn fs_01_directories_and_files_are_private() {
        let path = temp_path("modes");
        let disk = NativeDisk::open(&path, true).unwrap();
        disk.open("wal-1", true).unwrap();
        disk.open("db", true).unwrap();
        assert_eq!(disk.list().unwrap(), ["db", "wal-1"]);
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o700);
        for dir in ["member", "member/snap", "member/wal"] {
            assert_eq!(mode(&path.join(dir)), 0o700);
        }
        assert_eq!(mode(&path.join("member/wal/wal-1")), 0o600);
        assert_eq!(mode(&path.join("member/snap/db")), 0o600);
        fs::remove_dir_all(&path).unwrap();
    }

    #[test]
    fn fs_01_the_wal_may_have_a_separate_directory() {
        let path = temp_path("wal-dir");
        let wal_dir = path.join("elsewhere");
        let disk = NativeDisk::open_with_wal(&path.join("data"), &wal_dir, true).unwrap();
        assert!(!disk.has_member_files().unwrap());
        disk.open("wal-1", true).unwrap();
        assert!(disk.has_member_files().unwrap() && wal_dir.join("wal-1").is_file());
        disk.remove("wal-1").unwrap();
        assert!(!wal_dir.join("wal-1").exists());
        fs::remove_dir_all(&path).unwrap();
    }

    #[test]
    fn fs_01_a_directory_in_use_is_rejected() {
        let path = temp_path("lock");
        let held = NativeDisk::open(&path, true).unwrap();
        let rejected = NativeDisk::open(&path, true).err().unwrap();
        assert!(rejected.to_string().ends_with("is in use by another process"), "{rejected}");
        drop(held);
        NativeDisk::open(&path, true).unwrap();
        fs::remove_dir_all(&path).unwrap();
    }

    #[test]
    fn fs_01_a_log_in_use_is_rejected_through_any_path() {
        let path = temp_path("lock-wal");
        let (first, second) = (path.join("first"), path.join("second"));
        let rejected = |data_dir: &Path, wal_dir: &Path| {
            let rejected = NativeDisk::open_with_wal(data_dir, wal_dir, true).err().unwrap();
            assert_eq!(rejected.kind(), io::ErrorKind::WouldBlock);
            rejected.to_string()
        };
        let wal = path.join("wal");
        let held = NativeDisk::open_with_wal(&first, &wal, true).unwrap();
        let text = format!("the WAL directory {} is in use by another process", wal.display());
        assert_eq!(rejected(&second, &wal), text);
        let link = path.join("link");
        std::os::unix::fs::symlink(&wal, &link).unwrap();
        assert!(rejected(&second, &link).contains("link is in use"));
        // The other member's WAL may be inside its data directory, and its state behind a symlink.
        drop(held);
        let _held = NativeDisk::open(&first, true).unwrap();
        assert!(
            rejected(&second, &first.join("member/wal")).contains("first/member/wal is in use")
        );
        fs::remove_dir_all(&second).unwrap();
        create_dirs(&second.join("member")).unwrap();
        std::os::unix::fs::symlink(first.join("member/snap"), second.join("member/snap")).unwrap();
        assert!(rejected(&second, &wal).contains("second/member/snap is in use"));
        fs::remove_dir_all(&path).unwrap();
    }

    #[test]
    fn fs_01_the_wal_may_share_another_directory_of_the_member() {
        let path = temp_path("same-folder");
        for wal_dir in ["member", "member/snap", "."] {
            for names in [&["db", "wal-1"][..], &["db", "wal-1", "wal-2"]] {
                let disk = NativeDisk::open_with_wal(&path, &path.join(wal_dir), true).unwrap();
                for name in names {
                    disk.open(name, true).unwrap();
                }
                assert_eq!(disk.list().unwrap(), names);
            }
            fs::remove_dir_all(&path).unwrap();
        }
    }

    #[test]
    fn open_fails_if_another_machine_holds_the_lock_file() {
        for name in ["member/snap", "member/wal"] {
            let path = temp_path("file-lock");
            fs::create_dir_all(path.join(name)).unwrap();
            let held = fs::File::create(path.join(name).join(LOCK_FILE)).unwrap();
            held.lock().unwrap();
            let rejected = NativeDisk::open(&path, false).err().unwrap();
            assert_eq!(rejected.kind(), io::ErrorKind::WouldBlock);
            fs::remove_dir_all(path).unwrap();
        }
    }
}
