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
use super::options::{ConsensusOptions, config};
use super::storage::log::{LogStore, RaftLog};
use super::storage::state_machine::{ApplyProgress, StateMachine};
use super::types::{Membership, Metrics, NO_MEMBER, Payload, ProposedCommand, TypeConfig};
use super::workarounds::keep_elections_of_seeds;
use crate::apply::{Outcome, Reply};
use crate::sync::Mutex;

/// What a proposal waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The result of applying the entry on this member.
    Apply,
    /// Only its commit, which no backlog delays. The outcome is then [`Reply::Empty`].
    Commit,
}

/// A proposal's log index and outcome.
pub(super) type Proposed = Result<(u64, Outcome), ProposeError>;
type Responder<R> = ProgressResponder<TypeConfig<R>, ClientWriteResult<TypeConfig<R>>>;

/// The Raft group of one member.
pub struct Consensus<R: AsyncRuntime> {
    pub(super) raft: Raft<TypeConfig<R>, StateMachine>,
    pub(super) own_id: u64,
    pub(super) context: Arc<Context<R>>,
    pub(super) metrics: Metrics<R>,
    pub(super) writes: WriteGate,
    /// Changes when the leader's process is found to have ended.
    pub(super) leader_ended: Mutex<WatchSenderOf<TypeConfig<R>, ()>>,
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
        let own_id = host.own.member_id;
        assert_ne!(own_id, NO_MEMBER);
        let context = Arc::new(Context::new(host, options, log.clone())?);
        let config = Arc::new(config(&options, &context.timeouts));
        let apply_progress = Box::new(state_machine.progress());
        let heartbeat_millis = config.heartbeat_interval;
        let (network, log) = (NetworkFactory(context.clone()), RaftLog::<R>::new(log));
        let raft = Raft::new(own_id, config, network, log, state_machine);
        let raft = raft.await.map_err(ConsensusError::openraft)?;
        keep_elections_of_seeds::<R>(heartbeat_millis);
        let metrics = context.metrics.get_or_init(|| raft.metrics()).clone();
        context.state().recovery.start(context.now());
        let writes = WriteGate::default();
        let leader_ended = Mutex::new(TypeConfig::<R>::watch_channel(()).0);
        Ok(Consensus { raft, own_id, context, metrics, writes, leader_ended, apply_progress })
    }

    /// Forms a new cluster of `voters`. Every voter may call this, with the same set.
    pub async fn initialize(&self, voters: BTreeSet<u64>) -> Result<(), ConsensusError> {
        match self.raft.initialize(Membership::new_with_defaults(vec![voters], [])).await {
            Ok(()) => Ok(()),
            // The log already has its first entry, from another member or from before a restart.
            Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(ConsensusError::openraft(error)),
        }
    }

    /// Proposes an encoded command on the leader.
    pub async fn propose(&self, command: Bytes, awaited: Awaited) -> Proposed {
        let entering = self.writes.enter().ok_or(ProposeError::NotAccepted)?;
        let (responder, proposed) = responder::<R>(awaited);
        self.raft
            .client_write_ff(ProposedCommand(command), Some(responder))
            .await
            .map_err(|_| ProposeError::Stopped)?;
        drop(entering);
        proposed.await
    }

    /// The same, but only if this member leads in `term`.
    pub async fn propose_in_term(&self, term: u64, command: Bytes, awaited: Awaited) -> Proposed {
        let entering = self.writes.enter().ok_or(ProposeError::NotAccepted)?;
        let (responder, proposed) = responder::<R>(awaited);
        let write = self.raft.write(ProposedCommand(command)).responder(responder);
        write.with_leader(term).await.map_err(|_| ProposeError::Stopped)?;
        drop(entering);
        proposed.await
    }

    /// Appends the next membership on the way to these voters and learners. Returns when it is in
    /// effect, without waiting for its commit, which may need a member that has not started.
    ///
    /// A difference of one voter takes one entry (Raft's dissertation, section 4.1). A larger one,
    /// which older releases may leave behind, takes a joint membership first.
    pub async fn append_membership(
        &self,
        voters: BTreeSet<u64>,
        learners: BTreeSet<u64>,
    ) -> Result<(), ConsensusError> {
        let _entering = self.writes.enter().ok_or(ConsensusError::Transferring)?;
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
        // This would report a panic in Raft's main task, after which the process ends anyway.
        let _ = self.raft.shutdown().await;
    }
}

/// The responder for a proposal, and the future that it completes.
fn responder<R: AsyncRuntime>(awaited: Awaited) -> (Responder<R>, impl Future<Output = Proposed>) {
    let (responder, committed, applied) = match awaited {
        Awaited::Apply => {
            let (responder, applied) = Responder::<R>::complete_only();
            (responder, None, applied)
        }
        Awaited::Commit => {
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
            // Other members may have an entry that Raft was processing when it stopped.
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    };
    (responder, proposed)
}
