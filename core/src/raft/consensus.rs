//! Starts and stops Raft, and appends commands and memberships to its log.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{Either, select};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchSenderOf;
use openraft::{AsyncRuntime, Precondition, Raft};

use super::context::{ConsensusHost, Context};
use super::election::write_gate::WriteGate;
use super::error::{ConsensusError, ProposeError};
use super::network::NetworkFactory;
use super::options::{ConsensusOptions, openraft_config};
use super::replication::pacing::Pacer;
use super::storage::log::{LogStore, RaftLog};
use super::storage::state_machine::{ApplyProgress, StateMachine};
use super::types::{Membership, Metrics, NO_MEMBER, Payload, ProposedCommand, TypeConfig};
use crate::api::reply::{Outcome, Reply};
use crate::sync::Mutex;

/// What a proposal waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// Wait for the result of applying the entry on this member.
    Apply,
    /// Wait only for the entry's commit, which an apply backlog does not delay. The outcome is then
    /// [`Reply::Empty`].
    Commit,
}

/// A proposal's log index and outcome.
pub(super) type ProposalResult = Result<(u64, Outcome), ProposeError>;
type Responder<R> = ProgressResponder<TypeConfig<R>, ClientWriteResult<TypeConfig<R>>>;

/// The Raft group of one member.
pub struct Consensus<R: AsyncRuntime> {
    pub(super) raft: Raft<TypeConfig<R>, StateMachine>,
    pub(super) local_id: u64,
    pub(super) context: Arc<Context<R>>,
    pub(super) metrics: Metrics<R>,
    pub(super) write_gate: WriteGate,
    pacer: Pacer,
    /// Signalled when the leader's process is found to have exited.
    pub(super) leader_exited: Mutex<WatchSenderOf<TypeConfig<R>, ()>>,
    pub(super) apply_progress: Box<dyn Fn() -> ApplyProgress + Send + Sync>,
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
        let (network, log) = (NetworkFactory(context.clone()), RaftLog::<R>::new(log));
        let raft = Raft::new(local_id, config, network, log, state_machine);
        let raft = raft.await.map_err(ConsensusError::openraft)?;
        let metrics = context.metrics.get_or_init(|| raft.metrics()).clone();
        context.state().recovery.start(context.now());
        let write_gate = WriteGate::default();
        let leader_exited = Mutex::new(TypeConfig::<R>::watch_channel(()).0);
        Ok(Consensus {
            raft,
            local_id,
            context,
            metrics,
            write_gate,
            pacer: Pacer::new(options.max_pacing_interval),
            leader_exited,
            apply_progress,
        })
    }

    /// Bootstraps a new cluster of `voters`. Every voter may call this, with the same set.
    pub async fn initialize(&self, voters: BTreeSet<u64>) -> Result<(), ConsensusError> {
        match self.raft.initialize(Membership::new_with_defaults(vec![voters], [])).await {
            Ok(()) => Ok(()),
            // The log already has its first entry, from another member or from before a restart.
            Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(ConsensusError::openraft(error)),
        }
    }

    /// Proposes an encoded command on the leader.
    pub async fn propose(&self, command: Bytes, wait_for: WaitFor) -> ProposalResult {
        let _pending = self.pacer.admit(super::runtime::<R>(), &self.context.host.clock).await;
        let permit = self.write_gate.enter().ok_or(ProposeError::NotAccepted)?;
        let (responder, proposed) = responder::<R>(wait_for);
        self.raft
            .client_write_ff(ProposedCommand(command), Some(responder))
            .await
            .map_err(|_| ProposeError::Stopped)?;
        drop(permit);
        proposed.await
    }

    /// Proposes an encoded command, but only if this member is the leader in `term`.
    pub async fn propose_in_term(
        &self,
        term: u64,
        command: Bytes,
        wait_for: WaitFor,
    ) -> ProposalResult {
        let permit = self.write_gate.enter().ok_or(ProposeError::NotAccepted)?;
        let (responder, proposed) = responder::<R>(wait_for);
        let write = self.raft.write(ProposedCommand(command)).responder(responder);
        write.with_leader(term).await.map_err(|_| ProposeError::Stopped)?;
        drop(permit);
        proposed.await
    }

    /// Appends the next membership entry towards the given voters and learners. Returns when it is
    /// in effect, without waiting for its commit, which may need a member that has not started.
    ///
    /// A change of one voter takes one entry (the Raft dissertation, section 4.1). A larger change,
    /// which data written before 0.2.0 may need, goes through joint consensus.
    pub async fn append_membership(
        &self,
        voters: BTreeSet<u64>,
        learners: BTreeSet<u64>,
    ) -> Result<(), ConsensusError> {
        let _permit = self.write_gate.enter().ok_or(ConsensusError::Transferring)?;
        let mut metrics = self.raft.server_metrics();
        let last = metrics.borrow_and_update().membership_config.clone();
        let configs = match last.membership().get_joint_config().as_slice() {
            [only] if only.symmetric_difference(&voters).count() <= 1 => vec![voters],
            joint if joint.contains(&voters) => vec![voters],
            joint => joint.last().cloned().into_iter().chain([voters]).collect(),
        };
        let new = Membership::new_with_defaults(configs, learners);
        let unchanged =
            Precondition::LastMembershipLogId { last_membership_log_id: *last.log_id() };
        let applied = pin!(self.raft.append_membership(new, Payload::Blank, [unchanged]));
        let in_effect = pin!(async {
            while metrics.changed().await.is_ok() {
                if metrics.borrow_and_update().membership_config.log_id() != last.log_id() {
                    return Ok(());
                }
            }
            Err(ConsensusError::Stopped)
        });
        match select(in_effect, applied).await {
            Either::Left((result, _)) => result,
            Either::Right((result, _)) => result.map(drop).map_err(ConsensusError::openraft),
        }
    }

    /// Stops Raft. The log and the state are not changed.
    pub async fn shutdown(&self) {
        // An error would report a panic in Raft's main task, after which the process exits anyway.
        let _ = self.raft.shutdown().await;
    }
}

/// The responder for a proposal, and the future that it completes.
fn responder<R: AsyncRuntime>(
    wait_for: WaitFor,
) -> (Responder<R>, impl Future<Output = ProposalResult>) {
    let (responder, committed, applied) = match wait_for {
        WaitFor::Apply => {
            let (responder, applied) = Responder::<R>::complete_only();
            (responder, None, applied)
        }
        WaitFor::Commit => {
            let (responder, committed, applied) = Responder::<R>::new();
            (responder, Some(committed), applied)
        }
    };
    let proposed = async move {
        if let Some(committed) = committed
            && let Ok(log_id) = committed.await
        {
            return Ok((log_id.index, Ok(Reply::Empty)));
        }
        match applied.await {
            Ok(Ok(response)) => Ok((response.log_id.index, response.data)),
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => Err(ProposeError::NotAccepted),
            // The outcome is unknown: Raft stopped while it was processing the entry, which other
            // members may already have.
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    };
    (responder, proposed)
}
