//! File operations that several tasks share.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::paths;

/// Deletes a directory if it exists.
pub(crate) fn remove_dir(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    Ok(())
}

/// Writes a file, and creates its directory if necessary.
pub(crate) fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    fs::write(path, content).with_context(|| paths::display(path))
}

/// Each file below `root`, as its full path and its path relative to `root`. It follows links.
pub(crate) fn files_below(root: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut files = Vec::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let (path, relative) = (entry.path(), directory.join(entry.file_name()));
            if path.is_dir() { directories.push(relative) } else { files.push((path, relative)) }
        }
    }
    Ok(files)
}

/// Copies each file to its relative path below `root`.
pub(crate) fn copy_all(files: &[(PathBuf, PathBuf)], root: &Path) -> Result<()> {
    for (from, relative) in files {
        let to = root.join(relative);
        fs::create_dir_all(to.parent().unwrap_or(root))?;
        fs::copy(from, &to)
            .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
    }
    Ok(())
}
