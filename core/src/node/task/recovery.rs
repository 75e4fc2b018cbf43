//! Completes a [recovery](crate::recovery), on the leader.

use std::sync::Arc;
use std::time::Duration;

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::standby_command::Step;
use crate::apply::ReplicatedState;
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::peers::probe::Prober;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::raft::RaftGroup;
use crate::recovery::{RecoveryCause, RevisionRaise};
use crate::standby::StandbyRole;

/// Proposes a [`RevisionRaise`] whenever this member leads and has a recovery mark.
pub(in crate::node) struct RevisionRaiser {
    leader: Arc<LeaderTracker>,
    proposer: Arc<Proposer>,
    prober: Arc<Prober>,
    cluster_clock: Arc<ClusterClock>,
    state: Arc<ReplicatedState>,
    consensus: Arc<dyn RaftGroup>,
    leader_state: Arc<LeaderState>,
    former_cluster: Arc<FormerCluster>,
    peers: Arc<PeerClient>,
    election_timeout: Duration,
}

impl RevisionRaiser {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> RevisionRaiser {
        RevisionRaiser {
            leader: path.leader.clone(),
            proposer: path.proposer.clone(),
            prober: path.prober.clone(),
            cluster_clock: path.cluster_clock.clone(),
            state: handles.state.clone(),
            consensus: handles.consensus.clone(),
            leader_state: handles.leader_state.clone(),
            former_cluster: handles.former_cluster.clone(),
            peers: path.peers.clone(),
            election_timeout: handles.config.election_timeout,
        }
    }

    pub(in crate::node) async fn run(self) {
        let recoveries = &self.state.recoveries;
        // The clock keeps running, so a member skips terms only once for the same marks.
        let mut skipped_for = Vec::new();
        loop {
            let role_changed = self.leader_state.changed();
            let role = self.leader_state.role();
            if !recoveries.is_pending() {
                drop(role_changed);
                recoveries.changed.notified().await;
            } else if role.is_leader {
                drop(role_changed);
                let prepared = self.leader.while_leading(role.term, self.prepare(role.term)).await;
                let Some(raise) = prepared.flatten() else { continue };
                if role.term < raise.min_term() && skipped_for != raise.marks {
                    self.consensus.campaign_after(raise.min_term()).await;
                    skipped_for = raise.marks;
                } else {
                    self.leader.while_leading(role.term, self.propose(role.term, raise)).await;
                }
            } else {
                role_changed.await;
            }
        }
    }

    /// The command for the current marks; `None` if they have been cleared. The future must be
    /// dropped when this member stops leading `term`.
    async fn prepare(&self, term: u64) -> Option<RevisionRaise> {
        // An earlier leader's command may be in the log already.
        self.consensus.wait_applied_after(term - 1).await;
        while self.former_cluster.is_being_removed() || self.awaits_unknown_peers() {
            // An error means that the node is stopping, which cancels this task.
            _ = self.leader.wait_before_retry().await;
        }
        while !self.settle_standby_role(term).await {
            _ = self.leader.wait_before_retry().await;
        }
        self.prober.ensure_clock_reading().await;
        let (marks, current) = (self.state.recoveries.marks(), self.state.store.current_revision());
        let raise = RevisionRaise::for_marks(&marks, current, self.cluster_clock.cluster_time())?;
        let is_standby = self.state.standby.stored_role().is_standby();
        Some(if is_standby { RevisionRaise { revision: current, ..raise } } else { raise })
    }

    /// Returns whether it is decided if the recovered cluster is a standby. One that was restored
    /// without `--standby-of` is not.
    async fn settle_standby_role(&self, term: u64) -> bool {
        let ReplicatedState { standby, recoveries, .. } = &*self.state;
        let is_restored = recoveries.marks().iter().any(|it| it.cause() == RecoveryCause::Restore);
        match standby.role() {
            StandbyRole::Joining => false,
            role if role.is_standby() && is_restored && !standby.has_primary() => {
                self.proposer.propose_step(term, Step::End(true)).await.is_ok()
            }
            _ => true,
        }
    }

    /// Whether members that were added after a copy was taken may yet connect. They would show that
    /// this member has diverged, before it serves a client.
    fn awaits_unknown_peers(&self) -> bool {
        self.peers.local_uptime() < self.election_timeout * 2
            && self.state.recoveries.marks().iter().any(|mark| mark.cause() == RecoveryCause::Copy)
    }

    /// Proposes `raise` until it is applied, or until the future is dropped.
    async fn propose(&self, term: u64, raise: RevisionRaise) {
        // Retry the same command: an attempt that has timed out may still be applied, and only then
        // does the next one change nothing.
        let command = || CommandRequest::RevisionRaise(raise.clone());
        while self.proposer.propose_as_leader(term, command()).await.is_err() {
            _ = self.leader.wait_before_retry().await;
        }
        if raise.raises_revision() {
            crate::log!(
                warn,
                former_revision = raise.former_revision,
                revision = raise.revision,
                "raised the revision and compacted the history, because the cluster {}; any later \
                 writes are lost",
                raise.cause().describe()
            );
        }
    }
}
