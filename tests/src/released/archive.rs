//! Directories of compressed files: the file `name` is stored as `name.gz`, which `gunzip` can
//! read.

use std::fs::{self, DirBuilder, File};
use std::io::{Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

/// Stores the directory `from` in compressed form as the new directory `to`.
pub fn pack(from: &Path, to: &Path) -> Result<()> {
    ensure!(!to.exists(), "{} exists, and stored data is never changed", to.display());
    copy_tree_with(from, to, &|from, to| write(to, &fs::read(from)?))
}

/// Restores a directory that [`pack`] stored.
pub fn unpack(from: &Path, to: &Path) -> Result<()> {
    copy_tree_with(from, to, &|from, to| Ok(fs::write(to.with_extension(""), read(from)?)?))
}

fn copy_tree_with(from: &Path, to: &Path, file: &dyn Fn(&Path, &Path) -> Result<()>) -> Result<()> {
    // Uses the same permissions as a member's data directory.
    DirBuilder::new().recursive(true).mode(0o700).create(to)?;
    for entry in fs::read_dir(from).with_context(|| from.display().to_string())? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy_tree_with(&entry.path(), &to, file)?,
            false => file(&entry.path(), &to)?,
        }
    }
    Ok(())
}

/// Writes `content` in compressed form to `path` with the suffix `.gz`.
pub fn write(path: &Path, content: &[u8]) -> Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".gz");
    let mut encoder = GzEncoder::new(File::create(name)?, Compression::best());
    encoder.write_all(content)?;
    encoder.finish()?;
    Ok(())
}

/// The content of the compressed file `path`, whose name ends in `.gz`.
pub fn read(path: &Path) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    let file = File::open(path).with_context(|| path.display().to_string())?;
    GzDecoder::new(file).read_to_end(&mut content)?;
    Ok(content)
}
