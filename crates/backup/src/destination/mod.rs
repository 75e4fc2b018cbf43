//! Where a backup's files are. A destination needs no locks and no conditional writes.

mod folder;
#[cfg(test)]
pub(crate) mod memory;
mod patient;
#[cfg(feature = "s3")]
mod s3;

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::patient::{Patient, Waiter};

/// The content of a file, in pieces.
pub type Pieces<'a> = &'a mut dyn Iterator<Item = Result<Bytes>>;

pub type Reader = Box<dyn Read + Send>;

/// An error after which the same request may succeed.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Outage {
    text: String,
    /// Whether a server was reached.
    has_connected: bool,
}

/// What is at the address of a destination. Another file system may be mounted there later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Root {
    Bucket,
    Missing,
    Folder { device: u64, inode: u64 },
}

/// Names are relative, with `/` between folders. Errors contain no credentials.
pub trait Destination: fmt::Display + Send + Sync {
    /// The files and folders directly in `folder`, with their sizes; none if it is missing.
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>>;

    /// Prepares the folder of a history. Until then, and after it has vanished, uploads may fail.
    fn create(&self, _history: &str) -> Result<()> {
        Ok(())
    }

    /// Creates or replaces a file durably, and either completely or not at all.
    fn put(&self, name: &str, pieces: Pieces<'_>) -> Result<()>;

    /// `None` if the file is missing.
    fn open(&self, name: &str) -> Result<Option<Reader>> {
        self.open_at(name, 0)
    }

    /// As [`Destination::open`], without the first `offset` bytes.
    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>>;

    /// Succeeds also if the file is missing.
    fn remove(&self, name: &str) -> Result<()>;

    /// The file's path, if it can be read without a download.
    fn path(&self, _name: &str) -> Option<PathBuf> {
        None
    }

    fn root(&self) -> Root {
        Root::Bucket
    }
}

/// A folder, or `s3://BUCKET/PREFIX`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Folder(PathBuf),
    S3 { bucket: String, prefix: String },
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Folder(path) => path.display().fmt(f),
            Address::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

impl Address {
    /// The same destination under a name that depends neither on the working directory nor, if it
    /// exists, on symbolic links.
    pub fn canonical(&self) -> Address {
        let Address::Folder(path) = self else { return self.clone() };
        let found = path.canonicalize().or_else(|_| std::path::absolute(path));
        Address::Folder(found.unwrap_or_else(|_| path.clone()))
    }

    /// The errors do not repeat `text`, which may contain credentials.
    pub fn parse(text: &str) -> Result<Address> {
        match text.split_once("://").unwrap_or(("file", text)) {
            ("file", path) if !path.is_empty() && !path.starts_with("s3:") => {
                ensure!(!path.starts_with('~'), "the shell has not expanded ~; use $HOME");
                Ok(Address::Folder(path.into()))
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

    /// Makes no request yet. A folder leaves room on the disks that contain the folders `spared`.
    pub fn open(&self, spared: &[&Path]) -> Result<Arc<dyn Destination>> {
        match self {
            Address::Folder(root) => Ok(Arc::new(folder::Folder::new(root, spared))),
            #[cfg(feature = "s3")]
            Address::S3 { bucket, prefix } => Ok(Arc::new(s3::S3::new(bucket, prefix)?)),
            #[cfg(not(feature = "s3"))]
            Address::S3 { .. } => {
                bail!("this binary was built without S3; use a package or `cargo build --release`")
            }
        }
    }
}

/// The bytes that a backup may still write to `disk`. It leaves a member a tenth of the disk, or
/// 2 GB if that is less.
pub(crate) fn spare_bytes(disk: rustix::fs::StatVfs) -> u64 {
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 10).min(2_000_000_000);
    disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(reserve)
}
