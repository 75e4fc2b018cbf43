//! Errors for proposals, peer requests and the node's calls into Raft.

use std::time::Duration;

use super::convert::Malformed;
use crate::api::coraclepb::Status;
use crate::error::Code;

/// Why a proposal has no outcome.
#[derive(Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// The proposal was rejected before it was appended, so it is safe to retry.
    NotAccepted,
    /// The proposal may have been appended and may still commit, so it must not be retried.
    Unknown,
    /// Raft has stopped on this member, and did not accept the proposal.
    Stopped,
}

/// Why a member rejects another member's request. Peers recognise these errors by their message
/// strings, which therefore must not change.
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
    #[error("it runs on a copy of its directory, and waits for the other voters")]
    IsCopy,
    #[error("the two members have different data")]
    Differs,
    /// The sender must retry with a lineage summary that covers the terms of more entries.
    #[error("it has not compared its data with the sender's yet")]
    NeedsTerms,
    /// The member is still storing an earlier copy of this snapshot chunk.
    #[error("this chunk is being worked on")]
    ChunkInProgress,
    #[error("no majority has answered this member in time")]
    NoMajority,
    /// The snapshot transfer must restart.
    #[error("{0}")]
    SnapshotAborted(&'static str),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The message of an openraft or disk error.
    #[error("{0}")]
    Failed(String),
}

impl PeerError {
    pub(crate) fn failed(cause: impl ToString) -> PeerError {
        PeerError::Failed(cause.to_string())
    }

    /// Encodes the error for the peer protocol.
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

/// Why Raft failed to start, or to change its membership.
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
