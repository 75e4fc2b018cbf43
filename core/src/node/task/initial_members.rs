//! What a new leader adds to the member table after a bootstrap, or removes from it after
//! `--force-new-cluster`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::version::VersionMonitor;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::{Member, MemberPromoteRequest, MemberRemoveRequest};
use crate::auth::Identity;
use crate::cluster::{MemberIdentity, Members};
use crate::error::Error;
use crate::node::bootstrap::new_address;
use crate::node::config::NodeConfig;
use crate::node::handles::{Handles, LostCluster};
use crate::node::leader::state::Leadership;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::Reader;

/// Proposes those changes. If this leader fails, the next one continues.
pub(in crate::node) struct InitialMembers {
    leader: Arc<LeaderTracker>,
    reader: Arc<Reader>,
    proposer: Arc<Proposer>,
    versions: Arc<VersionMonitor>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    leadership: Arc<Leadership>,
    lost_cluster: Arc<LostCluster>,
}

impl InitialMembers {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        versions: &Arc<VersionMonitor>,
    ) -> Arc<Self> {
        Arc::new(InitialMembers {
            leader: path.leader.clone(),
            reader: path.reader.clone(),
            proposer: path.proposer.clone(),
            versions: versions.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            leadership: handles.leadership.clone(),
            lost_cluster: handles.lost_cluster.clone(),
        })
    }

    /// The first leader of a new cluster writes the first members into the log, so that every
    /// member that replays it knows them. Then it records the cluster's version, if all members
    /// tell theirs at once.
    pub(in crate::node) async fn propose_first_members(&self) {
        for member in self.members.unrecorded_seeds() {
            let add = pb::MemberAdd { member: Some(member), max_learners: None };
            let add = CommandRequest::MemberAdd(add);
            while let Err(error) = self.proposer.propose(&Identity::Internal, add.clone()).await {
                if matches!(error, Error::MemberExist | Error::PeerURLExist) {
                    break;
                }
                // On a slow network a proposal may time out although this member still leads.
                let is_stopped = self.leader.pause_for_leader().await.is_err();
                if is_stopped || !self.leadership.role().is_leader {
                    // The next leader continues.
                    return;
                }
            }
        }
        self.versions.find_cluster_version().await;
    }

    /// After `--force-new-cluster`: removes all other members through the log. Otherwise Raft's
    /// membership, which follows the member table, would get them back.
    pub(in crate::node) async fn forget_lost_members(&self) {
        while self.lost_cluster.has_members.load(Ordering::Acquire)
            && self.leadership.role().is_leader
        {
            // The member table is complete only when all earlier entries are applied.
            if self.reader.linearize().await.is_err() {
                match self.leader.pause_for_leader().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            }
            let Some(change) = self.next_change_to_be_alone() else {
                self.lost_cluster.has_members.store(false, Ordering::Release);
                return;
            };
            if let Err(error) = self.proposer.propose(&Identity::Internal, change).await {
                crate::log!(warn, %error, "could not remove a lost member; trying again");
                if self.leader.pause_for_leader().await.is_err() {
                    return;
                }
            }
        }
    }

    /// The next change towards a member table with this voter alone. Initial members that the table
    /// never held are added and then removed: only a removed member stays away, and the next start
    /// would take them from the flags again.
    fn next_change_to_be_alone(&self) -> Option<CommandRequest> {
        let add = |member| {
            CommandRequest::MemberAdd(pb::MemberAdd { member: Some(member), max_learners: None })
        };
        // After `--force-new-cluster` this member is the only seed.
        if let Some(own) = self.members.unrecorded_seeds().into_iter().next() {
            return Some(add(own));
        }
        let members = self.members.list();
        if let Some(Member { id, .. }) =
            members.iter().find(|member| member.id != self.identity.member_id)
        {
            return Some(CommandRequest::MemberRemove(MemberRemoveRequest { id: *id }));
        }
        if let Some(lost) =
            self.lost_cluster.seeds.iter().find(|seed| !self.members.is_removed(seed.id))
        {
            return Some(add(Member { is_learner: true, ..lost.clone() }));
        }
        if let Some(update) = members.first().and_then(|own| new_address(&self.config, own)) {
            return Some(CommandRequest::MemberUpdate(update));
        }
        let promote = MemberPromoteRequest { id: self.identity.member_id };
        let is_learner = self.members.get(promote.id).is_some_and(|own| own.is_learner);
        is_learner.then_some(CommandRequest::MemberPromote(promote))
    }
}
