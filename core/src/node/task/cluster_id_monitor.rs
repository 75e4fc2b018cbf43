//! Keeps a member from serving after its cluster was restored without it, or to another point in
//! time.
//!
//! The restored cluster has another ID, so its members reject this one. This member could never
//! find a leader, but would serve serializable reads and watches from the wrong data. A member that
//! has had a leader exits once most voters belong to the other cluster. A member that was just
//! restored may be the first of the new cluster, so it only rejects clients, as every member does
//! when half of the voters have another cluster ID.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::backend::Backend;
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::node::config::NodeConfig;
use crate::node::divergence::DivergenceDetector;
use crate::node::failure::stop::StopSignal;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::platform::{PeerMismatch, Runtime, TransportError};
use crate::raft::storage::snapshot::load_applied;
use crate::watch::Hub;

/// What an operator can do about members with different cluster IDs.
pub const OTHER_CLUSTER_REMEDY: &str = "if the cluster was restored, restore the same snapshot or \
    backup on each member that was left out, with the command that `coracle restore` printed; if a \
    member's disk was wiped since, move its `member` directory and any --wal-dir aside and start \
    it with --initial-cluster-state=existing; otherwise check --data-dir, --initial-cluster, \
    --initial-cluster-state and --initial-cluster-token";

/// Checks the voters' cluster IDs while this member has no leader.
pub(in crate::node) struct ClusterIdMonitor {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    backend: Arc<Backend>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    stop: Arc<StopSignal>,
    failure_policy: Arc<StorageFailurePolicy>,
    divergence: Arc<DivergenceDetector>,
    hub: Arc<Hub>,
}

impl ClusterIdMonitor {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(ClusterIdMonitor {
            leader: path.leader.clone(),
            peers: path.peers.clone(),
            backend: handles.state.backend.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            stop: handles.stop.clone(),
            failure_policy: handles.failure_policy.clone(),
            divergence: handles.divergence.clone(),
            hub: handles.state.hub.clone(),
        })
    }

    /// Runs until the node stops.
    pub(in crate::node) async fn stop_if_superseded(&self) {
        // After a restart, Raft still reports the leader from before the restart.
        let mut has_leader = false;
        // The voters whose last response had another cluster ID. A timeout leaves this set
        // unchanged.
        let mut foreign = BTreeSet::new();
        while self.stop.reason().is_none() {
            let voters = self.members.voter_ids();
            // Exiting requires fresh evidence, so earlier responses are discarded.
            let has_had_leader = has_leader || self.has_had_leader();
            foreign.retain(|id| !has_had_leader && voters.contains(id));
            if !has_leader {
                self.probe_voters(voters.iter().copied(), &mut foreign).await;
            }
            if has_had_leader && foreign.len() > voters.len() / 2 {
                return self.failure_policy.fail(Fatal::Incomplete(format!(
                    "cluster ID mismatch: this member's data is of cluster {:x}, and most of its \
                     peers now belong to another one; {OTHER_CLUSTER_REMEDY}",
                    self.identity.cluster_id
                )));
            }
            // Half of the voters are enough to prevent a quorum.
            let rejects = foreign.len() >= voters.len().div_ceil(2).max(1);
            self.reject_clients(rejects);
            let timeout = self.config.election_timeout;
            self.runtime.sleep(if rejects { timeout / 4 } else { timeout }).await;
            has_leader = self.leader.has_leader();
        }
    }

    /// Whether this member has applied an entry from an elected leader. False right after a
    /// restore, when it waits for its peers to be restored too.
    fn has_had_leader(&self) -> bool {
        let applied = load_applied(&self.backend);
        matches!(applied, Ok((Some(entry), _)) if entry.leader_id.term > 0)
    }

    fn reject_clients(&self, rejects: bool) {
        match (self.divergence.has_cluster_id_mismatch.swap(rejects, Ordering::AcqRel), rejects) {
            (false, true) => {
                self.hub.wake_streams();
                crate::log!(
                    error,
                    remedy = OTHER_CLUSTER_REMEDY,
                    "cluster ID mismatch: this member rejects clients while its peers belong to \
                     another cluster"
                );
            }
            (true, false) => crate::log!(info, "this member serves clients again"),
            _ => {}
        }
    }

    async fn probe_voters(&self, voters: impl Iterator<Item = u64>, foreign: &mut BTreeSet<u64>) {
        let others = Vec::from_iter(voters.filter(|id| *id != self.identity.member_id));
        let call = |id: &u64| {
            self.peers.call_peer(
                *id,
                Request::Members(pb::Members {}),
                self.config.election_timeout,
            )
        };
        for (id, response) in others.iter().zip(join_all(others.iter().map(call)).await) {
            match response {
                Ok(_) => _ = foreign.remove(id),
                Err(TransportError::Refused(PeerMismatch::Cluster { .. })) => {
                    _ = foreign.insert(*id)
                }
                Err(_) => {}
            }
        }
    }
}
