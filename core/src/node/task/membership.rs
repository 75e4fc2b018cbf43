//! The task that executes membership changes on the leader (see `member_change`), and stops a
//! removed member.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::etcdserverpb::Member;
use crate::cluster::{MemberIdentity, Members};
use crate::node::config::NodeConfig;
use crate::node::failure::stop::{StopReason, StopSignal};
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::member_change::MemberChanges;
use crate::platform::Runtime;
use crate::raft::RaftGroup;

/// How often a leader compares Raft's membership with the member table.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the reconciliation rounds of [`MemberChanges`].
pub(in crate::node) struct MembershipReconciler {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    member_changes: Arc<MemberChanges>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    leader_state: Arc<LeaderState>,
    lost_cluster: Arc<FormerCluster>,
    stop: Arc<StopSignal>,
}

impl MembershipReconciler {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(MembershipReconciler {
            leader: path.leader.clone(),
            peers: path.peers.clone(),
            member_changes: path.member_changes.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            consensus: handles.consensus.clone(),
            leader_state: handles.leader_state.clone(),
            lost_cluster: handles.former_cluster.clone(),
            stop: handles.stop.clone(),
        })
    }

    /// Runs until this member is removed, and then stops it.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        while !self.members.is_removed(self.identity.member_id) {
            let is_urgent =
                self.leader_state.role().is_leader && !self.member_changes.is_writable();
            let pause = if is_urgent { RECONCILE_INTERVAL / 10 } else { RECONCILE_INTERVAL };
            let tick = self.runtime.sleep(pause);
            select(pin!(self.member_changes.round_requested()), tick).await;
            let role = self.leader_state.role();
            if role.is_leader {
                self.member_changes.reconcile_once(role.term).await;
                continue;
            }
            self.member_changes.reject_all();
            let status = self.consensus.status();
            let own_id = &self.identity.member_id;
            let in_raft = status.voters.contains(own_id) || status.learners.contains(own_id);
            let may_be_removed = self.leader.live_leader().is_none() || !in_raft;
            if may_be_removed && !self.lost_cluster.is_being_removed() {
                // A role change cancels the removal check, because a new leader must start
                // reconciling at once.
                let query = Box::pin(self.check_if_removed());
                select(self.leader_state.changed(), query).await;
            }
        }
        self.member_changes.reject_all();
        // The delay lets this member respond to the client that removed it, and acknowledge earlier
        // entries.
        self.runtime.sleep(self.config.election_timeout).await;
        self.stop.stop(StopReason::Removed);
    }

    /// Checks with the other members whether this one was removed. Raft stops replicating to a
    /// removed member, which may therefore never receive the removal entry. A peer that has applied
    /// the removal reports it in response to any request.
    async fn check_if_removed(&self) {
        let others =
            self.members.list().into_iter().filter(|member| member.id != self.identity.member_id);
        let query = |other: Member| async move {
            let request = PeerMessage::Members(pb::Members {});
            // A member that does not respond is retried in the next round.
            let _ = self.peers.call_peer(other.id, request, self.config.election_timeout).await;
        };
        join_all(others.map(query)).await;
    }
}
