//! The task that changes members on the leader (see `member_change`), and stops a removed member.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join_all, select};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::etcdserverpb::Member;
use crate::cluster::{MemberIdentity, Members};
use crate::node::config::NodeConfig;
use crate::node::failure::stop::{StopReason, StopSignal};
use crate::node::handles::{Handles, LostCluster};
use crate::node::leader::state::Leadership;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::member_change::MemberChanges;
use crate::platform::Runtime;
use crate::raft::RaftGroup;

/// How often a leader compares Raft's membership with the member table.
const RECONCILE_TICK: Duration = Duration::from_millis(200);

/// Runs the rounds of [`MemberChanges`].
pub(in crate::node) struct MembershipReconciler {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    member_changes: Arc<MemberChanges>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    leadership: Arc<Leadership>,
    lost_cluster: Arc<LostCluster>,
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
            leadership: handles.leadership.clone(),
            lost_cluster: handles.lost_cluster.clone(),
            stop: handles.stop.clone(),
        })
    }

    /// Runs until this member is removed, and then stops it.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        while !self.members.is_removed(self.identity.member_id) {
            let is_urgent = self.leadership.role().is_leader && !self.member_changes.is_writable();
            let pause = if is_urgent { RECONCILE_TICK / 10 } else { RECONCILE_TICK };
            let tick = self.runtime.sleep(pause);
            select(pin!(self.member_changes.round_requested()), tick).await;
            let role = self.leadership.role();
            if role.is_leader {
                self.member_changes.lead_membership(role.term).await;
                continue;
            }
            self.member_changes.refuse_all();
            let status = self.consensus.status();
            let own_id = &self.identity.member_id;
            let in_raft = status.voters.contains(own_id) || status.learners.contains(own_id);
            let may_be_removed = self.leader.live_leader().is_none() || !in_raft;
            if may_be_removed && !self.lost_cluster.has_members.load(Ordering::Acquire) {
                // A member that becomes leader has other duties than to wait for the answers.
                let ask = Box::pin(self.ask_whether_removed());
                select(self.leadership.changed(), ask).await;
            }
        }
        self.member_changes.refuse_all();
        // Meanwhile it answers the client that removed it, and acknowledges earlier entries.
        self.runtime.sleep(self.config.election_timeout).await;
        self.stop.stop(StopReason::Removed);
    }

    /// Asks the other members whether this one was removed. Raft stops talking to a removed member,
    /// which may therefore never get the entry about it; a member that has applied the removal says
    /// so in answer to any request.
    async fn ask_whether_removed(&self) {
        let others =
            self.members.list().into_iter().filter(|member| member.id != self.identity.member_id);
        let ask = |other: Member| async move {
            let question = PeerMessage::Members(pb::Members {});
            // A member that does not answer is asked again in the next round.
            let _ = self.peers.call_peer(other.id, question, self.config.election_timeout).await;
        };
        join_all(others.map(ask)).await;
    }
}
