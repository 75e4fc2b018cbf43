//! The result of a command, which `apply` produces and the proposing member receives.

use std::fmt;

use super::etcdserverpb as pb;
use crate::error::Error;

/// The result of applying one entry. An error is the same on every member, and is returned to the
/// client.
pub type Outcome = Result<Reply, Error>;

/// The reply to a command, without the cluster, member and term of its header.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// For entries without a reply: no-op entries, Raft membership changes and recoveries.
    Empty,
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    Compaction(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(Revocation),
    LeaseCheckpoint,
    Alarm(pb::AlarmResponse),
    /// The member table after a membership command.
    Members(Vec<pb::Member>),
    /// A user, a role or the authentication setting was changed.
    AuthChanged,
    Token(Token),
    /// The cluster's version, downgrade target or protocol was set.
    ClusterVersion,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Revocation {
    pub response: pb::LeaseRevokeResponse,
    /// The number of deleted keys. If it is 0, the revocation created no revision.
    pub deleted: u64,
}

/// A newly issued token. It is secret, so `Debug` does not show it.
#[derive(Clone, PartialEq)]
pub struct Token(pub String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a token")
    }
}

impl Reply {
    pub(crate) fn token(token: String) -> Reply {
        Reply::Token(Token(token))
    }
}
