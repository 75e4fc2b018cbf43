//! The two kinds of failure. An [`Error`] is a reply to a client: if `apply` returns it, it is the
//! same on every member. A [`Fatal`] stops the member. They are separate types, so that the
//! compiler keeps them apart.

use std::{fmt, io};

pub use coracle_api::error::{Code, Error, from_auth_message};

/// A failure that stops the member: its storage failed, or contains data that cannot be trusted.
///
/// It is never returned to a client as an ordinary request error, and the operation is not retried:
/// after a failed fsync, the kernel may have dropped the dirty pages.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// Reading or writing `file` failed.
    #[error("{action} {file}: {source}")]
    Io { action: &'static str, file: String, source: io::Error },
    /// `file` is corrupt: it contains bytes that a correct run could not have written.
    #[error("{file} is corrupt at offset {offset}: {detail}")]
    Corrupt { file: String, offset: u64, detail: String },
    /// `file` is in a format that only newer releases support.
    #[error(
        "{file} was written by a newer release of Coracle (format {format}; this one knows \
         {known}): start that release again, or restore a snapshot"
    )]
    Newer { file: String, format: u64, known: u64 },
    /// The member's log and database do not match each other or its cluster. The message tells the
    /// operator what to do.
    #[error("{0}")]
    Incomplete(String),
    /// The log or the database has lost entries that it once had.
    #[error("{1}")]
    Lost(Corruption, Diagnosis),
    /// The state backend failed or is internally inconsistent.
    #[error("the state backend failed: {0}")]
    Backend(String),
    /// An internal invariant was violated.
    #[error("{0}")]
    Invariant(String),
}

/// An error message, split into cause and advice. A member that repairs itself reports only the
/// cause.
#[derive(Debug)]
pub struct Diagnosis {
    /// What went wrong: one sentence, without a final period.
    pub cause: String,
    /// What the operator can do.
    pub advice: Option<String>,
}

impl Diagnosis {
    pub(crate) fn new(cause: String, advice: impl Into<String>) -> Diagnosis {
        Diagnosis { cause, advice: Some(advice.into()) }
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.advice {
            Some(advice) => write!(f, "{}. {advice}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}

/// Which part of the storage is corrupt, ordered by how much data its repair needs from other
/// members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Corruption {
    /// The value file, which holds large values.
    Values,
    Database,
    Log,
}

impl Fatal {
    /// The message of a [corruption](Fatal::corruption) error, without the advice for the operator.
    pub(crate) fn without_advice(&self) -> String {
        match self {
            Fatal::Lost(_, diagnosis) => diagnosis.cause.clone(),
            other => other.to_string(),
        }
    }

    /// Returns which part of the storage is corrupt; `None` unless a file's contents are corrupt or
    /// lost. A failed write is not treated as corruption, because a repair would have to write too.
    pub fn corruption(&self) -> Option<Corruption> {
        let file = match self {
            Fatal::Lost(corruption, _) => return Some(*corruption),
            Fatal::Corrupt { file, .. } => file,
            Fatal::Io { file, source, .. } if source.kind() == io::ErrorKind::InvalidData => file,
            _ => return None,
        };
        match file.split_once('-')?.0 {
            "values" => Some(Corruption::Values),
            "db" => Some(Corruption::Database),
            "wal" => Some(Corruption::Log),
            _ => None,
        }
    }
}

/// A nested result: the outer error stops the member, and the inner error is returned to the
/// client.
pub type ApplyResult<T> = Result<Result<T, Error>, Fatal>;
