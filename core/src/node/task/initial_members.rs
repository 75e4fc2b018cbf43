//! Updates the member table on a new leader, after a bootstrap or `--force-new-cluster`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::version::VersionMonitor;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::{Member, MemberPromoteRequest, MemberRemoveRequest};
use crate::api::identity::Identity;
use crate::cluster::{MemberIdentity, Members};
use crate::error::Error;
use crate::node::bootstrap::peer_url_update;
use crate::node::config::NodeConfig;
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::ReadIndexBatcher;

/// Records the initial members in the log, or removes the other members after
/// `--force-new-cluster`. If this leader fails, the next one resumes the work.
pub(in crate::node) struct InitialMembers {
    leader: Arc<LeaderTracker>,
    read_index: Arc<ReadIndexBatcher>,
    proposer: Arc<Proposer>,
    versions: Arc<VersionMonitor>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    leader_state: Arc<LeaderState>,
    lost_cluster: Arc<FormerCluster>,
}

impl InitialMembers {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        versions: &Arc<VersionMonitor>,
    ) -> Arc<Self> {
        Arc::new(InitialMembers {
            leader: path.leader.clone(),
            read_index: path.read_index.clone(),
            proposer: path.proposer.clone(),
            versions: versions.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            leader_state: handles.leader_state.clone(),
            lost_cluster: handles.former_cluster.clone(),
        })
    }

    /// The first leader of a new cluster writes the initial members to the log, so that every
    /// member that replays it knows them. Then it records the cluster version, if all members
    /// report theirs right away.
    pub(in crate::node) async fn propose_initial_members(&self) {
        for member in self.members.unrecorded_seeds() {
            let add = pb::MemberAdd { member: Some(member), max_learners: None };
            let add = CommandRequest::MemberAdd(add);
            while let Err(error) = self.proposer.propose(&Identity::Internal, add.clone()).await {
                if matches!(error, Error::MemberExist | Error::PeerURLExist) {
                    break;
                }
                // On a slow network a proposal may time out although this member still leads.
                let is_stopped = self.leader.wait_before_retry().await.is_err();
                if is_stopped || !self.leader_state.role().is_leader {
                    // The next leader proposes the remaining members.
                    return;
                }
            }
        }
        self.versions.update_cluster_version().await;
    }

    /// After `--force-new-cluster`: removes all other members through the log. Otherwise Raft's
    /// membership, which follows the member table, would add them back.
    pub(in crate::node) async fn remove_lost_members(&self) {
        while self.lost_cluster.is_being_removed() && self.leader_state.role().is_leader {
            // The member table is complete only when all earlier entries are applied.
            if self.read_index.linearize().await.is_err() {
                match self.leader.wait_before_retry().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            }
            let Some(change) = self.next_cleanup_change() else {
                self.lost_cluster.has_members.store(false, Ordering::Release);
                return;
            };
            if let Err(error) = self.proposer.propose(&Identity::Internal, change).await {
                crate::log!(warn, %error, "could not remove a lost member; trying again");
                if self.leader.wait_before_retry().await.is_err() {
                    return;
                }
            }
        }
    }

    /// The next command needed to leave this member as the only voter in the member table. Initial
    /// members that the table never held are added and then removed, because otherwise the next
    /// startup would seed them from the flags again.
    fn next_cleanup_change(&self) -> Option<CommandRequest> {
        let add = |member| {
            CommandRequest::MemberAdd(pb::MemberAdd { member: Some(member), max_learners: None })
        };
        // After `--force-new-cluster`, this member is the only one seeded into the member table.
        if let Some(own) = self.members.unrecorded_seeds().into_iter().next() {
            return Some(add(own));
        }
        let members = self.members.list();
        if let Some(Member { id, .. }) =
            members.iter().find(|member| member.id != self.identity.member_id)
        {
            return Some(CommandRequest::MemberRemove(MemberRemoveRequest { id: *id }));
        }
        if let Some(lost) = self
            .lost_cluster
            .unrecorded_members
            .iter()
            .find(|seed| !self.members.is_removed(seed.id))
        {
            return Some(add(Member { is_learner: true, ..lost.clone() }));
        }
        if let Some(update) = members.first().and_then(|own| peer_url_update(&self.config, own)) {
            return Some(CommandRequest::MemberUpdate(update));
        }
        let promote = MemberPromoteRequest { id: self.identity.member_id };
        let is_learner = self.members.get(promote.id).is_some_and(|own| own.is_learner);
        is_learner.then_some(CommandRequest::MemberPromote(promote))
    }
}
