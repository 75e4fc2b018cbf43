//! What the rest of the node uses of Raft, without the type of the host's runtime.

use std::any::Any;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::AsyncRuntime;

use super::consensus::Proposed;
use super::{
    Awaited, Consensus, ConsensusError, Evidence, LogRoom, PeerError, Progress, ProposeError,
    RaftStatus, Role,
};
use crate::api::coraclepb as pb;
use crate::backend::Restorer;
use crate::platform::Runtime;

/// The timers and tasks of `R`.
pub fn runtime<R: AsyncRuntime>() -> Runtime {
    Runtime { sleep: |duration| Box::pin(R::sleep(duration)), spawn: |task| drop(R::spawn(task)) }
}

/// Declares [`RaftGroup`], and implements each method by the one of [`Consensus`] with its name.
macro_rules! raft_group {
    (
        $(fn $plain:ident($($argument:ident: $type:ty),*) -> $result:ty;)*
        $(async fn $waiting:ident($($parameter:ident: $kind:ty),*) -> $output:ty;)*
    ) => {
        /// This member's Raft group. [`Consensus`] documents the methods.
        pub trait RaftGroup: Any + Send + Sync {
            $(fn $plain(&self, $($argument: $type),*) -> $result;)*
            $(fn $waiting<'a>(&'a self, $($parameter: $kind),*) -> BoxFuture<'a, $output>;)*
        }

        impl<R: AsyncRuntime> RaftGroup for Consensus<R> {
            $(fn $plain(&self, $($argument: $type),*) -> $result {
                Consensus::$plain(self, $($argument),*)
            })*
            $(fn $waiting<'a>(&'a self, $($parameter: $kind),*) -> BoxFuture<'a, $output> {
                Box::pin(Consensus::$waiting(self, $($parameter),*))
            })*
        }
    };
}

raft_group! {
    // State.
    fn status() -> RaftStatus;
    fn role() -> Role;
    fn progress() -> Progress;
    fn committed() -> u64;
    fn voters() -> BTreeSet<u64>;
    fn has_applied_this_term() -> bool;
    fn quorum_silence() -> Duration;
    fn may_read_alone(applied: u64) -> bool;
    fn term_following(leader: u64) -> Option<u64>;
    fn note_confirmed() -> ();
    fn note_commit_stall(is_stalled: bool) -> ();
    fn note_ended(member: u64) -> ();
    fn expedite_notices(member: u64) -> ();

    // Requests of this member.
    async fn propose(command: Bytes, awaited: Awaited) -> Proposed;
    async fn propose_in_term(term: u64, command: Bytes, awaited: Awaited) -> Proposed;
    async fn read_index(evidence: Evidence) -> Result<u64, ProposeError>;
    async fn append_membership(voters: BTreeSet<u64>, learners: BTreeSet<u64>)
        -> Result<(), ConsensusError>;
    async fn wait_applied(index: u64) -> ();
    async fn wait_applied_after(term: u64) -> ();
    async fn elect() -> ();
    async fn transfer_leadership(successors: Vec<u64>) -> ();
    async fn purge_applied() -> ();
    async fn snapshot_if_log_grew(written: &'a mut u64) -> ();
    async fn shutdown() -> ();

    // Messages of other members.
    async fn append_entries(message: pb::AppendEntries)
        -> Result<pb::AppendEntriesResponse, PeerError>;
    async fn vote(request: pb::VoteRequest) -> Result<pb::VoteResponse, PeerError>;
    async fn pre_vote(request: pb::VoteRequest) -> Result<pb::VoteResponse, PeerError>;
    async fn take_over(message: pb::TransferLeader) -> Result<(), PeerError>;
    async fn install_received(last: pb::SnapshotChunk, received: Restorer)
        -> Result<pb::Vote, PeerError>;
    async fn measure_links(leader: u64, request: pb::MeasureLinks)
        -> Result<pb::LinkTimes, PeerError>;

    // Background tasks.
    async fn follow_role(on_role: &'a (dyn Fn(Role) + Sync)) -> ();
    async fn lead(on_resigned: &'a (dyn Fn() + Sync)) -> ();
    async fn hold_elections(random: &'a (dyn Fn() -> u64 + Sync)) -> ();
    async fn compare_logs() -> ();
    async fn purge_log(
        backlog: &'a (dyn Fn() -> Option<(u64, u64)> + Sync),
        room: &'a (dyn Fn() -> Option<LogRoom> + Sync)
    ) -> ();
}
