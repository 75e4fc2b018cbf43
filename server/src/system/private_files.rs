//! Creates files and directories that only their owner can read, for whatever may contain keys.

use std::fs::{DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use tempfile::TempDir;

const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

/// Opens a file for appending, and creates it if necessary.
pub fn append(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(FILE_MODE).open(path)
}

/// Creates or truncates a file. An existing file loses its other permissions, unless it is a device
/// or a pipe.
pub fn create(path: &Path) -> io::Result<File> {
    let file = append(path)?;
    if file.metadata()?.is_file() {
        // Some mounts reject this, because their modes are fixed.
        _ = file.set_permissions(Permissions::from_mode(FILE_MODE));
        file.set_len(0)?;
    }
    Ok(file)
}

/// Creates a directory and its missing parents. An existing directory keeps its permissions.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path)
}

pub fn temp_dir(prefix: &str) -> io::Result<TempDir> {
    let permissions = Permissions::from_mode(DIRECTORY_MODE);
    tempfile::Builder::new().prefix(prefix).permissions(permissions).tempdir()
}
