//! openraft's type configuration: the types of IDs, entries and replies.

use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
pub use openraft::AsyncRuntime;
use openraft::impls::{BoxedErrorSource, EmptyNode, InlineBatch, ProgressResponder};
use openraft::metrics::RaftMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{EntryPayload, OptionalSend, RaftTypeConfig};

use crate::api::reply::Outcome;

/// The type configuration for a host's runtime `R` (tokio or the step executor).
pub struct TypeConfig<R>(PhantomData<fn() -> R>);

/// An ID that no member has.
pub(super) const NO_MEMBER: u64 = 0;

/// A term has one leader, as in the Raft paper (section 5.2), so a log ID is (term, index).
pub type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
/// The leader part of a log id.
pub type CommittedLeaderId = <LeaderId as openraft::vote::RaftLeaderId>::Committed;
pub type LogId = openraft::LogId<CommittedLeaderId>;
pub type Vote = openraft::impls::Vote<LeaderId>;
pub type Payload = EntryPayload<ProposedCommand, Membership>;
pub type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub type Membership = openraft::Membership<u64, EmptyNode>;
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
/// openraft's view of its state, which lags slightly behind the state itself.
pub(super) type Metrics<R> = WatchReceiverOf<TypeConfig<R>, RaftMetrics<TypeConfig<R>>>;

/// A `coraclepb.Command` as the proposer encoded it. These bytes go to the log, to the peers and to
/// `apply`, which decodes them.
#[derive(Clone, PartialEq, Eq)]
pub struct ProposedCommand(pub Bytes);

impl fmt::Debug for ProposedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for ProposedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl<R: AsyncRuntime> RaftTypeConfig for TypeConfig<R> {
    type D = ProposedCommand;
    type R = Outcome;
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, EmptyNode>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = R;
    type Responder<T>
        = ProgressResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

// openraft requires these traits of the type configuration; derives would require them of `R`, too.
impl<R> Clone for TypeConfig<R> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<R> Copy for TypeConfig<R> {}
impl<R> Default for TypeConfig<R> {
    fn default() -> Self {
        TypeConfig(PhantomData)
    }
}
impl<R> fmt::Debug for TypeConfig<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TypeConfig")
    }
}
impl<R> PartialEq for TypeConfig<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<R> Eq for TypeConfig<R> {}
impl<R> PartialOrd for TypeConfig<R> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<R> Ord for TypeConfig<R> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}
