//! Finds etcd data near an empty member's data directory, which its operator may have meant to use.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::DataDir;

/// Maximum entries examined per directory. The data directory may be in `/tmp`.
const ENTRIES_MAX: usize = 200;
/// The magic number that follows the first page header in etcd's database.
const BOLT_MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();
const BOLT_MAGIC_OFFSET: u64 = 16;

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().take(ENTRIES_MAX).map(|entry| entry.path())
}

/// The etcd data directories among the subdirectories of `dir`.
pub fn etcd_data_dirs(dir: &Path) -> Vec<PathBuf> {
    entries(dir).filter(|path| DataDir::new(path, None).has_etcd_database()).collect()
}

/// The subdirectories that this user cannot read, such as the data directory of an etcd run by
/// another user.
pub fn unreadable_dirs(dir: &Path) -> Vec<PathBuf> {
    let is_unreadable = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_file_systems = name == "lost+found" || name.starts_with('.');
        let is_denied = |path: PathBuf| {
            fs::metadata(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
        };
        !is_file_systems && path.is_dir() && is_denied(DataDir::new(path, None).database())
    };
    entries(dir).filter(is_unreadable).collect()
}

/// The snapshots among the files of `dir`.
pub fn etcd_snapshots(dir: &Path) -> Vec<PathBuf> {
    let is_snapshot = |path: &PathBuf| {
        let mut magic = [0; BOLT_MAGIC.len()];
        let mut read = |file: File| file.read_exact_at(&mut magic, BOLT_MAGIC_OFFSET);
        path.is_file() && File::open(path).and_then(&mut read).is_ok() && magic == BOLT_MAGIC
    };
    entries(dir).filter(is_snapshot).collect()
}
