//! The interface through which the rest of the node uses Raft, with the runtime's type erased.

use std::any::Any;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::AsyncRuntime;

use super::proposals::ProposalResult;
use super::{
    Consensus, ConsensusError, CopyStatus, LeadershipEvidence, LogSpace, PeerError, ProposeError,
    RaftProgress, RaftStatus, Role, WaitFor,
};
use crate::api::coraclepb as pb;
use crate::backend::Restorer;
use crate::platform::{Platform, Runtime};

/// Returns the type-erased timers and task spawner of runtime `R`.
pub fn runtime<R: AsyncRuntime>() -> Runtime {
    Runtime { sleep: |duration| Box::pin(R::sleep(duration)), spawn: |task| drop(R::spawn(task)) }
}

/// Declares [`RaftGroup`] from a list of the parts of [`Consensus`], each with its methods.
macro_rules! raft_group {
    ($($part:ident {
        $(fn $plain:ident($($argument:ident: $type:ty),*) -> $result:ty;)*
        $(async fn $waiting:ident($($parameter:ident: $kind:ty),*) -> $output:ty;)*
    })*) => {
        /// This member's Raft group. The parts of [`Consensus`] document the methods.
        pub trait RaftGroup: Any + Send + Sync {
            $(
                $(fn $plain(&self, $($argument: $type),*) -> $result;)*
                $(fn $waiting<'a>(&'a self, $($parameter: $kind),*) -> BoxFuture<'a, $output>;)*
            )*

            /// Stops Raft. The log and the state are not changed.
            fn shutdown(&self) -> BoxFuture<'_, ()>;
        }

        impl<R: AsyncRuntime> RaftGroup for Consensus<R> {
            $(
                $(fn $plain(&self, $($argument: $type),*) -> $result {
                    self.$part.$plain($($argument),*)
                })*
                $(fn $waiting<'a>(&'a self, $($parameter: $kind),*) -> BoxFuture<'a, $output> {
                    Box::pin(self.$part.$waiting($($parameter),*))
                })*
            )*

            fn shutdown(&self) -> BoxFuture<'_, ()> {
                // An error would report a panic in Raft's main task, after which the process exits
                // anyway.
                Box::pin(async { _ = self.handles.raft.shutdown().await })
            }
        }
    };
}

raft_group! {
    status {
        fn status() -> RaftStatus;
        fn role() -> Role;
        fn progress() -> RaftProgress;
        fn committed() -> u64;
        fn voters() -> BTreeSet<u64>;
        fn has_applied_this_term() -> bool;
        fn quorum_silence() -> Duration;
        async fn wait_applied(index: u64) -> ();
        async fn wait_applied_after(term: u64) -> ();
        async fn follow_role(on_role: &'a (dyn Fn(Role) + Sync)) -> ();
    }
    proposals {
        async fn propose(command: Bytes, awaited: WaitFor) -> ProposalResult;
        async fn propose_in_term(term: u64, command: Bytes, awaited: WaitFor) -> ProposalResult;
    }
    membership {
        async fn initialize(voters: BTreeSet<u64>) -> Result<(), ConsensusError>;
        async fn append_membership(voters: BTreeSet<u64>, learners: BTreeSet<u64>)
            -> Result<(), ConsensusError>;
    }
    reads {
        fn may_read_alone(applied: u64) -> bool;
        fn term_following(leader: u64) -> Option<u64>;
        fn record_read_confirmed() -> ();
        async fn read_index(evidence: LeadershipEvidence) -> Result<u64, ProposeError>;
    }
    notices {
        fn expedite_notices(member: u64) -> ();
    }
    follower {
        async fn append_entries(message: pb::AppendEntries)
            -> Result<pb::AppendEntriesResponse, PeerError>;
        async fn install_received(last: pb::SnapshotChunk, received: Restorer)
            -> Result<pb::Vote, PeerError>;
    }
    purger {
        async fn purge_applied() -> ();
        async fn snapshot_if_log_grew(written: &'a mut u64) -> ();
        async fn purge_log(
            backlog: &'a (dyn Fn() -> Option<(u64, u64)> + Sync),
            room: &'a (dyn Fn() -> Option<LogSpace> + Sync)
        ) -> ();
    }
    candidate {
        async fn elect() -> ();
        async fn run_election_timer(platform: &'a dyn Platform) -> ();
    }
    voter {
        async fn vote(request: pb::VoteRequest) -> Result<pb::VoteResponse, PeerError>;
        async fn pre_vote(request: pb::VoteRequest) -> Result<pb::VoteResponse, PeerError>;
    }
    failover {
        fn on_member_exited(member: u64) -> ();
    }
    rollback_guard {
        fn copy_status() -> CopyStatus;
        fn accept_copy() -> ();
    }
    log_comparison {
        async fn compare_logs() -> ();
    }
    leader {
        fn set_commit_stalled(is_stalled: bool) -> ();
        async fn lead(on_step_down: &'a (dyn Fn() + Sync)) -> ();
    }
    transfer {
        async fn transfer_leadership(successors: Vec<u64>) -> ();
        async fn accept_leadership(message: pb::TransferLeader) -> Result<(), PeerError>;
        async fn campaign_after(term: u64) -> ();
    }
    link_monitor {
        async fn measure_links(leader: u64, request: pb::MeasureLinks)
            -> Result<pb::LinkTimes, PeerError>;
    }
}
