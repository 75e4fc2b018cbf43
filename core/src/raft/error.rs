//! Why Raft cannot carry out a proposal, a peer's request, or a call of the node.

use std::time::Duration;

use super::convert::Malformed;
use crate::api::coraclepb::Status;
use crate::error::Code;

/// Why a proposal has no outcome.
#[derive(Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// It was rejected before it was appended, so it may be tried again.
    NotAccepted,
    /// It may have been appended and may become committed, so it must not be tried again.
    Unknown,
    /// Raft has stopped on this member, and did not accept the proposal.
    Stopped,
}

/// Why a member does not carry out another member's request. Members of all releases recognise
/// these errors by their texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The sender was removed.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    #[error("this member's disk hangs")]
    DiskHangs,
    #[error("it has too many entries left to apply")]
    Backlogged,
    #[error("the member is stopping")]
    Stopping,
    #[error("it is repairing its own files")]
    Repairing,
    #[error("the two members have different data")]
    Differs,
    /// The sender must repeat its message with the terms of more entries.
    #[error("it has not compared its data with the sender's yet")]
    NeedsTerms,
    /// The member is still storing the first copy of a snapshot's chunk.
    #[error("this chunk is being worked on")]
    ChunkInProgress,
    #[error("no majority has answered this member in time")]
    NoMajority,
    /// A snapshot's transfer must begin again.
    #[error("{0}")]
    SnapshotAborted(&'static str),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The text of an error of openraft or the disk.
    #[error("{0}")]
    Failed(String),
}

impl PeerError {
    pub(crate) fn failed(cause: impl ToString) -> PeerError {
        PeerError::Failed(cause.to_string())
    }

    /// The error as members send it to each other.
    pub(crate) fn to_wire(&self) -> Status {
        let code = match self {
            PeerError::Removed => Code::FailedPrecondition,
            _ => Code::Unavailable,
        };
        Status { code: code as u32, message: self.to_string() }
    }

    pub fn from_wire(status: &Status) -> PeerError {
        use PeerError::*;
        let mut known = [Removed, DiskHangs, Stopping, ChunkInProgress].into_iter();
        let known = known.find(|error| error.to_string() == status.message);
        known.unwrap_or_else(|| Failed(status.message.clone()))
    }
}

/// Why Raft does not start, or does not change its membership.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    #[error(
        "an election timeout of {} ms is too short: it must be more than twice the heartbeat \
         interval, which is {} ms",
        election.as_millis(),
        heartbeat.as_millis()
    )]
    ElectionTimeoutTooShort { heartbeat: Duration, election: Duration },
    #[error("the leadership is being transferred")]
    Transferring,
    #[error("raft has stopped")]
    Stopped,
    #[error(transparent)]
    Openraft(Box<dyn std::error::Error + Send + Sync>),
}

impl ConsensusError {
    pub(super) fn openraft(cause: impl std::error::Error + Send + Sync + 'static) -> Self {
        ConsensusError::Openraft(Box::new(cause))
    }
}
