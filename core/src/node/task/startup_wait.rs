//! Waits for the peers that a starting member must hear from, and tells the operator about it.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerReply;
use crate::apply::ReplicatedState;
use crate::cluster::{MemberIdentity, describe_member};
use crate::error::Fatal;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::gate::{ClientGate, StartupWait};
use crate::node::handles::Handles;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::platform::{Platform, Runtime, run_on_worker};
use crate::protocol;
use crate::raft::{CopyStatus, LogStore, RaftGroup, StateMachineContext};
use crate::recovery::{RecoveryCause, RecoveryMark};

/// How often an unchanged wait is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Ends the [`StartupWait`] with which the member has started.
pub(in crate::node) struct StartupWaiter {
    peers: Arc<PeerClient>,
    gate: Arc<ClientGate>,
    state: Arc<ReplicatedState>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    platform: Arc<dyn Platform>,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    shared: Arc<StateMachineContext>,
    failure_policy: Arc<StorageFailurePolicy>,
}

impl StartupWaiter {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> StartupWaiter {
        StartupWaiter {
            peers: path.peers.clone(),
            gate: handles.gate.clone(),
            state: handles.state.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            platform: handles.platform.clone(),
            runtime: handles.runtime,
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            shared: handles.shared.clone(),
            failure_policy: handles.failure_policy.clone(),
        }
    }

    /// `initial_voters` is not empty if this member has yet to bootstrap their cluster.
    pub(in crate::node) async fn run(self, initial_voters: BTreeSet<u64>) {
        let wait = async {
            let waited = match self.gate.startup_wait() {
                Some(StartupWait::Empty(_)) => self.wait_for_data(initial_voters).await,
                Some(StartupWait::Copy(_)) => self.wait_for_witnesses().await,
                _ => Ok(()),
            };
            match waited {
                Ok(()) => self.gate.set_wait(None),
                Err(fatal) => self.failure_policy.fail(fatal),
            }
            std::future::pending::<()>().await
        };
        select(pin!(wait), pin!(self.log_waits())).await;
    }

    /// Logs the wait until it ends. The short waits of a normal start are not logged.
    async fn log_waits(&self) {
        let (mut logged, mut logged_at) = (None, Duration::ZERO);
        while self.gate.startup_wait().is_some() {
            self.runtime.sleep(self.config.election_timeout * 2).await;
            let (wait, now) = (self.gate.startup_wait(), self.peers.local_uptime());
            if let Some(it) = &wait
                && (wait != logged || now >= logged_at + LOG_INTERVAL)
            {
                crate::log!(warn, remedy = it.remedy(), "{it}");
                (logged, logged_at) = (wait, now);
            }
        }
    }

    async fn wait_for_data(&self, initial_voters: BTreeSet<u64>) -> Result<(), Fatal> {
        if !initial_voters.is_empty() {
            self.wait_for_initial_members(&initial_voters).await;
            self.gate.set_wait(Some(StartupWait::Empty(Vec::new())));
            let initialized = self.consensus.initialize(initial_voters).await;
            initialized.map_err(|error| Fatal::Invariant(format!("cannot bootstrap: {error}")))?;
        }
        self.shared.applied.wait(1).await;
        Ok(())
    }

    /// Waits until all `voters` report that they are empty, or until a leader has sent entries.
    ///
    /// A silent member may be the only one that still has the cluster's data. If it returns and
    /// knows that this member has run before, the divergence detector stops this member.
    async fn wait_for_initial_members(&self, voters: &BTreeSet<u64>) {
        let mut awaited = Vec::from_iter(voters.iter().copied());
        awaited.retain(|id| *id != self.identity.member_id);
        while self.log.is_new() && !awaited.is_empty() {
            self.gate.set_wait(Some(StartupWait::Empty(self.names(&awaited))));
            self.runtime.sleep(self.config.heartbeat_interval / 2).await;
            let are_empty = join_all(awaited.iter().map(|id| self.is_empty(*id))).await;
            let mut are_empty = are_empty.into_iter();
            awaited.retain(|_| are_empty.next() == Some(false));
        }
    }

    async fn is_empty(&self, member: u64) -> bool {
        let request = PeerMessage::Members(pb::Members {});
        let reply = self.peers.call_peer(member, request, self.config.election_timeout * 2).await;
        let Ok(PeerReply::Members(table)) = reply else { return false };
        // Only a leader's entries have a term. Release 0.7.0 reports just who has started.
        let last = table.raft.and_then(|raft| raft.last_log_id).unwrap_or_default();
        table.cluster_id == self.identity.cluster_id
            && last.term == 0
            && table.members.iter().all(|member| member.client_ur_ls.is_empty())
    }

    /// Waits until this member has caught up under rule 25 of Raft. If that is impossible, or the
    /// operator has given up the silent voters, starts a recovery instead.
    async fn wait_for_witnesses(&self) -> Result<(), Fatal> {
        let recoveries = &self.state.recoveries;
        // A mark in the copy itself may be long completed.
        let stored = recoveries.marks();
        loop {
            let is_recovering = recoveries.marks().iter().any(|mark| !stored.contains(mark));
            let gives_up = self.config.accept_data_loss
                && self.peers.local_uptime() >= self.config.election_timeout * 2;
            let silent = match self.consensus.copy_status() {
                CopyStatus::Intact => break,
                CopyStatus::Witnessed => Vec::new(),
                CopyStatus::Awaiting(silent) if !gives_up && !is_recovering => silent,
                CopyStatus::Awaiting(_) | CopyStatus::Unverifiable => {
                    self.begin_recovery(is_recovering).await?;
                    break;
                }
            };
            self.gate.set_wait(Some(StartupWait::Copy(self.names(&silent))));
            self.runtime.sleep(self.config.heartbeat_interval / 2).await;
        }
        self.log.end_file().forget_copy().await
    }

    /// Durably marks the state, unless it `has_mark` from a peer, and then takes part in Raft.
    async fn begin_recovery(&self, has_mark: bool) -> Result<(), Fatal> {
        let state = &self.state;
        if !has_mark {
            state.recoveries.mark(RecoveryMark {
                id: self.platform.random(),
                cause: RecoveryCause::Copy.into(),
                committed_revision: state.store.current_revision(),
                ..RecoveryMark::default()
            });
        }
        state.members.protocol.set(protocol::RECOVERY)?;
        let backend = state.backend.clone();
        run_on_worker(&self.shared.worker, move || backend.flush()).await?;
        crate::log!(
            warn,
            "this member continues from a copy of its directory, which may lack acknowledged \
             writes; the cluster raises its revision"
        );
        self.consensus.accept_copy();
        Ok(())
    }

    fn names(&self, ids: &[u64]) -> Vec<String> {
        let name = |id: &u64| match self.state.members.get(*id) {
            Some(member) => describe_member(&member),
            None => format!("member {id:x}"),
        };
        ids.iter().map(name).collect()
    }
}
