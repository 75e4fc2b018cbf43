//! Lets the layers below the request path propose commands.

use futures_util::future::BoxFuture;

use crate::api::coraclepb::ComparisonMark;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::identity::Identity;
use crate::api::reply::Outcome;

/// The proposal methods of `Proposer` (documented there), for components that are created before
/// it. They take it as an argument and never store it, to avoid a reference cycle.
pub(in crate::node) trait Propose: Sync {
    fn propose<'a>(&'a self, who: &'a Identity, request: CommandRequest) -> BoxFuture<'a, Outcome>;

    fn propose_if_leader_known(&self, request: CommandRequest) -> BoxFuture<'_, Outcome>;

    fn propose_as_leader(&self, term: u64, request: CommandRequest) -> BoxFuture<'_, Outcome>;

    fn propose_hash_checkpoint(&self, term: u64, mark: ComparisonMark) -> BoxFuture<'_, Outcome>;
}
