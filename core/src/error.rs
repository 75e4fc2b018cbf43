//! The two kinds of failure. An [`Error`] is a reply to a client: if `apply` returns it, it is the
//! same on every member. A [`Fatal`] stops the member. They are separate types, so that the
//! compiler keeps them apart.

use std::io;

pub use coracle_api::error::{Code, Error};

/// A failure that stops the member: its storage failed, or contains data that cannot be trusted.
///
/// It is not answered to a client as if only the request had failed, and the operation is not
/// repeated: after a failed fsync the kernel may have dropped the data that was not written.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// Reading or writing `file` failed.
    #[error("{action} {file}: {source}")]
    Io { action: &'static str, file: String, source: io::Error },
    /// `file` holds bytes that no correct run could have left there.
    #[error("{file} is corrupt at offset {offset}: {detail}")]
    Corrupt { file: String, offset: u64, detail: String },
    /// `file` is in a format that only newer releases know.
    #[error(
        "{file} was written by a newer release of Coracle (format {format}; this one knows \
         {known}): start that release again, or restore a snapshot"
    )]
    Newer { file: String, format: u64, known: u64 },
    /// The member's log and database do not belong together or to its cluster, or one of them lacks
    /// entries. The text says what to do.
    #[error("{0}")]
    Incomplete(String),
    /// The state backend failed or contradicts itself.
    #[error("the state backend failed: {0}")]
    Backend(String),
    /// An invariant of this program does not hold.
    #[error("{0}")]
    Invariant(String),
}

/// A reply or the error that is one, unless the member must stop.
pub type Answer<T> = Result<Result<T, Error>, Fatal>;

/// Invalid bytes in hexadecimal, for the text of an error.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
