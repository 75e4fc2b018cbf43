//! The two kinds of failure. An [`Error`] is a reply to a client: if `apply` returns it, it is the
//! same on every member. A [`Fatal`] stops the member. They are separate types, so that the
//! compiler keeps them apart.

use std::{fmt, io};

pub use coracle_api::error::{Code, Error, denial};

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
    /// The member's log and database do not belong together or to its cluster. The text says
    /// what to do.
    #[error("{0}")]
    Incomplete(String),
    /// The log or the database lacks entries that it once had.
    #[error("{1}")]
    Lost(Damage, Explanation),
    /// The state backend failed or contradicts itself.
    #[error("the state backend failed: {0}")]
    Backend(String),
    /// An invariant of this program does not hold.
    #[error("{0}")]
    Invariant(String),
}

/// The text of an error in two parts. A member that repairs itself reports only the cause.
#[derive(Debug)]
pub struct Explanation {
    /// One sentence, without its full stop.
    pub cause: String,
    /// What the operator can do.
    pub advice: Option<String>,
}

impl Explanation {
    pub(crate) fn new(cause: String, advice: impl Into<String>) -> Explanation {
        Explanation { cause, advice: Some(advice.into()) }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.advice {
            Some(advice) => write!(f, "{}. {advice}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}

/// What is damaged, in the order of what its repair needs from other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// Large values.
    Values,
    Database,
    Log,
}

impl Fatal {
    /// The text of [damage](Fatal::damage), without the advice for the operator.
    pub(crate) fn without_advice(&self) -> String {
        match self {
            Fatal::Lost(_, explanation) => explanation.cause.clone(),
            other => other.to_string(),
        }
    }

    /// `None` unless a file has lost its content. A failed write is not damage, because a repair
    /// would have to write too.
    pub fn damage(&self) -> Option<Damage> {
        let file = match self {
            Fatal::Lost(damage, _) => return Some(*damage),
            Fatal::Corrupt { file, .. } => file,
            Fatal::Io { file, source, .. } if source.kind() == io::ErrorKind::InvalidData => file,
            _ => return None,
        };
        match file.split_once('-')?.0 {
            "values" => Some(Damage::Values),
            "db" => Some(Damage::Database),
            "wal" => Some(Damage::Log),
            _ => None,
        }
    }
}

/// A reply or the error that is one, unless the member must stop.
pub type Answer<T> = Result<Result<T, Error>, Fatal>;

/// Invalid bytes in hexadecimal, for the text of an error.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
