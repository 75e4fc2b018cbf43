//! Stops a member whose cluster was restored from a snapshot without it.
//!
//! The restored cluster has another ID, so its members refuse this one. It could never find a
//! leader, but would answer serializable reads with the data from before the restore.

use futures_util::future::join_all;

use super::Node;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::error::Fatal;
use crate::platform::{Mismatch, TransportError};
use crate::raft::storage::snapshot::load_applied;

/// What an operator can do about members with different cluster IDs.
pub const OTHER_CLUSTER_REMEDY: &str = "if the cluster was restored, move the data directory of \
    each member that was left out aside, and restore the same snapshot for it with the same \
    release and flags, or remove the member and add it again; otherwise check --data-dir, \
    --initial-cluster, --initial-cluster-state and --initial-cluster-token";

impl Node {
    /// Stops this member once another cluster answers in place of a majority of the voters. Hosts
    /// whose members are restored one by one run this as a task.
    pub async fn stop_if_superseded(&self) {
        // After a start, Raft still names the leader from before it.
        let mut has_leader = false;
        while self.stop.reason().is_none() {
            if !has_leader && self.has_had_leader() && self.is_superseded().await {
                return self.fail(Fatal::Incomplete(format!(
                    "cluster ID mismatch: this member's data is of cluster {:x}, and most of its \
                     peers now belong to another one; {OTHER_CLUSTER_REMEDY}",
                    self.identity.cluster_id
                )));
            }
            self.runtime.sleep(self.config.election_timeout).await;
            has_leader = self.has_leader();
        }
    }

    /// False for a member that was just restored: it waits until its peers are restored too.
    fn has_had_leader(&self) -> bool {
        let applied = load_applied(&self.state.backend);
        matches!(applied, Ok((Some(entry), _)) if entry.leader_id.term > 0)
    }

    async fn is_superseded(&self) -> bool {
        let mut voters = self.state.members.list();
        voters.retain(|member| !member.is_learner);
        let others = voters.iter().filter(|voter| voter.id != self.identity.member_id);
        let answers = join_all(others.map(|voter| self.is_in_other_cluster(voter.id))).await;
        answers.into_iter().filter(|is_other| *is_other).count() > voters.len() / 2
    }

    async fn is_in_other_cluster(&self, id: u64) -> bool {
        let question = Request::Members(pb::Members {});
        let answer = self.call_peer(id, question, self.config.election_timeout).await;
        matches!(answer, Err(TransportError::Refused(Mismatch::Cluster { .. })))
    }
}
