//! Starts openraft, and connects the parts that add Coracle's rules to it.

use std::sync::Arc;

use openraft::{AsyncRuntime, Raft};

use super::context::{ConsensusHost, Context};
use super::election::candidate::Candidate;
use super::election::compare_links::LinkMonitor;
use super::election::compare_logs::LogComparison;
use super::election::failover::FastFailover;
use super::election::leader::Leader;
use super::election::rollback_guard::RollbackGuard;
use super::election::transfer::LeadershipTransfer;
use super::election::voter::Voter;
use super::error::ConsensusError;
use super::handles::Handles;
use super::membership::MembershipChanges;
use super::network::NetworkFactory;
use super::options::{ConsensusOptions, openraft_config};
use super::proposals::Proposals;
use super::replication::notices::CommitNotices;
use super::replication::reads::Reads;
use super::replication::receive::Follower;
use super::status::StatusReader;
use super::storage::catch_up::CatchUpRetention;
use super::storage::log::{LogStore, RaftLog};
use super::storage::purge::LogPurger;
use super::storage::state_machine::StateMachine;
use super::types::NO_MEMBER;

/// The Raft group of one member, which the node uses as a [`RaftGroup`](super::RaftGroup).
///
/// Each part holds only the handles and the parts that it uses, and never the whole.
pub struct Consensus<R: AsyncRuntime> {
    pub(super) handles: Handles<R>,
    pub(super) status: Arc<StatusReader<R>>,

    pub(super) proposals: Proposals<R>,
    pub(super) membership: MembershipChanges<R>,
    pub(super) reads: Reads<R>,
    pub(super) notices: CommitNotices<R>,
    pub(super) follower: Follower<R>,
    pub(super) purger: LogPurger<R>,

    pub(super) candidate: Candidate<R>,
    pub(super) voter: Arc<Voter<R>>,
    pub(super) failover: Arc<FastFailover<R>>,
    pub(super) log_comparison: Arc<LogComparison<R>>,
    pub(super) rollback_guard: Arc<RollbackGuard<R>>,
    pub(super) leader: Leader<R>,
    pub(super) transfer: Arc<LeadershipTransfer<R>>,
    pub(super) link_monitor: Arc<LinkMonitor<R>>,
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Starts Raft on this member's log and state.
    pub async fn start(
        host: ConsensusHost,
        options: ConsensusOptions,
        log: LogStore,
        state_machine: StateMachine,
    ) -> Result<Consensus<R>, ConsensusError> {
        let local_id = host.identity.member_id;
        assert_ne!(local_id, NO_MEMBER);
        let context = Arc::new(Context::new(host, options, log.clone())?);
        let config = Arc::new(openraft_config(&options, &context.timeouts));
        let apply_progress = Box::new(state_machine.progress());
        let rollback_guard = Arc::new(RollbackGuard::new(&context));
        let network =
            NetworkFactory { context: context.clone(), rollback_guard: rollback_guard.clone() };
        let raft = Raft::new(local_id, config, network, RaftLog::<R>::new(log), state_machine);
        let raft = raft.await.map_err(ConsensusError::openraft)?;
        let handles = Handles::new(raft, context.clone(), rollback_guard.clone());
        context.state().recovery.start(context.now());

        let log_comparison = Arc::new(LogComparison::new(&handles));
        let failover = Arc::new(FastFailover::new(&handles));
        let voter = Arc::new(Voter::new(&handles, &log_comparison, &failover));
        let transfer = Arc::new(LeadershipTransfer::new(&handles));
        let link_monitor = Arc::new(LinkMonitor::new(&handles, &transfer));
        let retention = Arc::new(CatchUpRetention::new(&handles));
        Ok(Consensus {
            status: handles.status.clone(),
            proposals: Proposals::new(&handles),
            membership: MembershipChanges::new(&handles),
            reads: Reads::new(&handles),
            notices: CommitNotices::new(&handles),
            follower: Follower::new(&handles, &log_comparison),
            purger: LogPurger::new(&handles, &retention),
            candidate: Candidate::new(&handles, &log_comparison, &failover, &voter),
            leader: Leader::new(&handles, &transfer, &link_monitor, &retention, apply_progress),
            voter,
            failover,
            log_comparison,
            rollback_guard,
            transfer,
            link_monitor,
            handles,
        })
    }

    #[cfg(test)]
    pub(crate) fn log_length(&self) -> u64 {
        let log = &self.handles.context.log;
        log.last_log_id().map_or(0, |last| last.index + 1) - log.first_index()
    }
}
