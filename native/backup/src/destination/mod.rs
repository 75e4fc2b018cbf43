//! The storage that holds a backup's files. A destination needs no locks and no conditional writes.

mod directory;
#[cfg(test)]
pub(crate) mod memory;
mod retry;
#[cfg(feature = "s3")]
mod s3;

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::retry::{RetryContext, RetryingDestination};

/// The content of a file, as a stream of chunks.
pub type Chunks<'a> = &'a mut dyn Iterator<Item = Result<Bytes>>;

pub type Reader = Box<dyn Read + Send>;

/// A transient error: the request may succeed if it is retried.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Outage {
    text: String,
    /// Whether a server was reached.
    has_connected: bool,
}

/// Identifies the bucket or directory at a destination's address, so that a later mount of a
/// different file system there can be detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RootIdentity {
    Bucket,
    Missing,
    Folder { device: u64, inode: u64 },
}

/// A store for backup files. Names are relative paths with `/` as the separator. Errors contain no
/// credentials.
pub trait Destination: fmt::Display + Send + Sync {
    /// Lists the files and subdirectories directly in `dir`, with their sizes. The list is empty if
    /// `dir` is missing.
    fn list(&self, dir: &str) -> Result<Vec<(String, u64)>>;

    /// Creates a generation's directory. Uploads may fail while it does not exist.
    fn create(&self, _generation: &str) -> Result<()> {
        Ok(())
    }

    /// Creates or replaces a file, atomically and durably.
    fn put(&self, name: &str, chunks: Chunks<'_>) -> Result<()>;

    /// Opens a file for reading. Returns `None` if it is missing.
    fn open(&self, name: &str) -> Result<Option<Reader>> {
        self.open_at(name, 0)
    }

    /// Like [`Destination::open`], but skips the first `offset` bytes.
    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>>;

    /// Deletes a file. Succeeds even if the file is missing.
    fn remove(&self, name: &str) -> Result<()>;

    /// The file's path, if it can be read without a download.
    fn path(&self, _name: &str) -> Option<PathBuf> {
        None
    }

    fn root(&self) -> RootIdentity {
        RootIdentity::Bucket
    }

    /// Whether this is a directory on a file system other than the root's and the member's.
    fn is_on_separate_mount(&self) -> bool {
        false
    }
}

/// The address of a destination: a directory, or `s3://BUCKET/PREFIX`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Directory(PathBuf),
    S3 { bucket: String, prefix: String },
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Directory(path) => path.display().fmt(f),
            Address::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

impl Address {
    /// Returns the canonical address: a directory's path is made absolute and, if it exists, its
    /// symbolic links are resolved.
    pub fn canonical(&self) -> Address {
        let Address::Directory(path) = self else { return self.clone() };
        let resolved = path.canonicalize().or_else(|_| std::path::absolute(path));
        Address::Directory(resolved.unwrap_or_else(|_| path.clone()))
    }

    /// Parses an address. Errors do not quote `text`, which may contain credentials.
    pub fn parse(text: &str) -> Result<Address> {
        match text.split_once("://").unwrap_or(("file", text)) {
            ("file", path) if !path.is_empty() && !path.starts_with("s3:") => {
                ensure!(!path.starts_with('~'), "the shell has not expanded ~; use $HOME");
                Ok(Address::Directory(path.into()))
            }
            ("s3", rest) if !rest.is_empty() => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let is_valid =
                    |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
                ensure!(
                    !bucket.is_empty()
                        && bucket.chars().all(is_valid)
                        && !prefix.contains(['@', '?']),
                    "write s3://BUCKET/PREFIX, and set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY \
                     and AWS_ENDPOINT_URL for the rest"
                );
                Ok(Address::S3 {
                    bucket: bucket.to_owned(),
                    prefix: prefix.trim_matches('/').to_owned(),
                })
            }
            _ => bail!("a backup must be in a directory or at s3://BUCKET/PREFIX"),
        }
    }

    /// Opens the destination without making a request. A directory destination leaves free space on
    /// the disks that contain the `protected` directories.
    pub fn open(&self, protected: &[&Path]) -> Result<Arc<dyn Destination>> {
        match self {
            Address::Directory(root) => {
                Ok(Arc::new(directory::DirectoryDestination::new(root, protected)))
            }
            #[cfg(feature = "s3")]
            Address::S3 { bucket, prefix } => Ok(Arc::new(s3::S3::new(bucket, prefix)?)),
            #[cfg(not(feature = "s3"))]
            Address::S3 { .. } => {
                bail!("this binary was built without S3; use a package or `cargo build --release`")
            }
        }
    }
}

/// The bytes that a backup may still write to `disk`. A tenth of the disk, but at most 2 GB, is
/// reserved for the member.
pub(crate) fn spare_bytes(disk: rustix::fs::StatVfs) -> u64 {
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 10).min(2_000_000_000);
    disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(reserve)
}
