//! The error of a failed start, which tells a repair what to replace.

use super::MissingState;
use crate::api::etcdserverpb::Member;
use crate::cluster::MemberIdentity;
use crate::error::Corruption;
use crate::raft::ConsensusError;
use crate::recovery::ForceRejection;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Storage(#[from] crate::error::Fatal),
    /// The configuration contradicts itself or the stored state; the message says what to do.
    #[error("{0}")]
    Config(String),
    /// A joining member could not reach the cluster, or the cluster does not list it yet.
    #[error("{0}")]
    JoinUnconfirmed(String),
    /// The cluster lists a joining member, but its name or version does not match.
    #[error("{0}")]
    Join(String),
    /// The member would bootstrap a cluster, but a running cluster with these `members` knows that
    /// it has run before.
    #[error(
        "member {:x} has already been bootstrapped: a member whose data is lost must be removed \
         and added again, or started with --initial-cluster-state=existing",
        own.member_id
    )]
    AlreadyBootstrapped { own: MemberIdentity, members: Vec<Member> },
    #[error(
        "refusing --force-new-cluster, and nothing was changed: {0}. Remove the flag; to continue \
         from this member all the same, stop the other members first"
    )]
    ForceRejected(ForceRejection),
    #[error("{0}")]
    MissingState(Box<MissingState>),
}

impl StartError {
    /// The corruption that a [`Repair`](super::Repair) would have to fix, if any.
    pub fn corruption(&self) -> Option<Corruption> {
        match self {
            StartError::Storage(fatal) => fatal.corruption(),
            StartError::MissingState(_) => Some(Corruption::Log),
            _ => None,
        }
    }
}

impl From<ConsensusError> for StartError {
    fn from(error: ConsensusError) -> StartError {
        StartError::Config(error.to_string())
    }
}
