//! Stops a member whose cluster was restored from a snapshot without it.
//!
//! The restored cluster has another ID, so its members refuse this one. It could never find a
//! leader, but would answer serializable reads with the data from before the restore.

use std::sync::Arc;

use futures_util::future::join_all;

use super::NodeConfig;
use super::handles::Handles;
use super::healing::Healing;
use super::leader::LeaderTracker;
use super::peer_client::PeerClient;
use super::request_path::RequestPath;
use super::stop::StopSignal;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::backend::Backend;
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::platform::{Mismatch, Runtime, TransportError};
use crate::raft::storage::snapshot::load_applied;

/// What an operator can do about members with different cluster IDs.
pub const OTHER_CLUSTER_REMEDY: &str = "if the cluster was restored, restore the same snapshot or \
    backup on each member that was left out, with the command that `coracle restore` printed; if a \
    member's disk was wiped since, move its `member` directory and any --wal-dir aside and start \
    it with --initial-cluster-state=existing; otherwise check --data-dir, --initial-cluster, \
    --initial-cluster-state and --initial-cluster-token";

/// Asks the voters for their cluster while this member has no leader.
pub(super) struct ClusterIdMonitor {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    backend: Arc<Backend>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    stop: Arc<StopSignal>,
    healing: Arc<Healing>,
}

impl ClusterIdMonitor {
    pub(super) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(ClusterIdMonitor {
            leader: path.leader.clone(),
            peers: path.peers.clone(),
            backend: handles.state.backend.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            stop: handles.stop.clone(),
            healing: handles.healing.clone(),
        })
    }

    /// Runs until the node stops.
    pub(super) async fn stop_if_superseded(&self) {
        // After a start, Raft still names the leader from before it.
        let mut has_leader = false;
        while self.stop.reason().is_none() {
            if !has_leader && self.has_had_leader() && self.is_superseded().await {
                return self.healing.fail(Fatal::Incomplete(format!(
                    "cluster ID mismatch: this member's data is of cluster {:x}, and most of its \
                     peers now belong to another one; {OTHER_CLUSTER_REMEDY}",
                    self.identity.cluster_id
                )));
            }
            self.runtime.sleep(self.config.election_timeout).await;
            has_leader = self.leader.has_leader();
        }
    }

    /// False for a member that was just restored: it waits until its peers are restored too.
    fn has_had_leader(&self) -> bool {
        let applied = load_applied(&self.backend);
        matches!(applied, Ok((Some(entry), _)) if entry.leader_id.term > 0)
    }

    async fn is_superseded(&self) -> bool {
        let mut voters = self.members.list();
        voters.retain(|member| !member.is_learner);
        let others = voters.iter().filter(|voter| voter.id != self.identity.member_id);
        let answers = join_all(others.map(|voter| self.is_in_other_cluster(voter.id))).await;
        answers.into_iter().filter(|is_other| *is_other).count() > voters.len() / 2
    }

    async fn is_in_other_cluster(&self, id: u64) -> bool {
        let question = Request::Members(pb::Members {});
        let answer = self.peers.call_peer(id, question, self.config.election_timeout).await;
        matches!(answer, Err(TransportError::Refused(Mismatch::Cluster { .. })))
    }
}
