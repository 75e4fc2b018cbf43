//! Keeps a member from serving after its cluster was restored without it, or to another point.
//!
//! The restored cluster has another ID, so its members reject this one. It could never find a
//! leader, but would answer serializable reads and watches with the wrong data. A member that has
//! had a leader exits once most voters have moved on. One that was just restored may be the first,
//! so it only rejects clients, as every member does when half of the voters are foreign.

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
use crate::node::divergence::Comparison;
use crate::node::failure::stop::StopSignal;
use crate::node::failure::storage::Healing;
use crate::node::handles::Handles;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::platform::{Mismatch, Runtime, TransportError};
use crate::raft::storage::snapshot::load_applied;
use crate::watch::Hub;

/// What an operator can do about members with different cluster IDs.
pub const OTHER_CLUSTER_REMEDY: &str = "if the cluster was restored, restore the same snapshot or \
    backup on each member that was left out, with the command that `coracle restore` printed; if a \
    member's disk was wiped since, move its `member` directory and any --wal-dir aside and start \
    it with --initial-cluster-state=existing; otherwise check --data-dir, --initial-cluster, \
    --initial-cluster-state and --initial-cluster-token";

/// Asks the voters for their cluster while this member has no leader.
pub(in crate::node) struct ClusterIdMonitor {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    backend: Arc<Backend>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    stop: Arc<StopSignal>,
    healing: Arc<Healing>,
    comparison: Arc<Comparison>,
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
            healing: handles.healing.clone(),
            comparison: handles.comparison.clone(),
            hub: handles.state.hub.clone(),
        })
    }

    /// Runs until the node stops.
    pub(in crate::node) async fn stop_if_superseded(&self) {
        // After a start, Raft still names the leader from before it.
        let mut has_leader = false;
        // The voters whose last response was from another cluster. Silence changes nothing.
        let mut foreign = BTreeSet::new();
        while self.stop.reason().is_none() {
            let voters = self.members.voter_ids();
            // An exit needs current evidence.
            let has_had_leader = has_leader || self.has_had_leader();
            foreign.retain(|id| !has_had_leader && voters.contains(id));
            if !has_leader {
                self.ask(voters.iter().copied(), &mut foreign).await;
            }
            if has_had_leader && foreign.len() > voters.len() / 2 {
                return self.healing.fail(Fatal::Incomplete(format!(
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

    /// False for a member that was just restored: it waits until its peers are restored too.
    fn has_had_leader(&self) -> bool {
        let applied = load_applied(&self.backend);
        matches!(applied, Ok((Some(entry), _)) if entry.leader_id.term > 0)
    }

    fn reject_clients(&self, rejects: bool) {
        match (self.comparison.is_superseded.swap(rejects, Ordering::AcqRel), rejects) {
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

    async fn ask(&self, voters: impl Iterator<Item = u64>, foreign: &mut BTreeSet<u64>) {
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
                Err(TransportError::Refused(Mismatch::Cluster { .. })) => _ = foreign.insert(*id),
                Err(_) => {}
            }
        }
    }
}
