//! What a new leader adds to the member table after a bootstrap, or removes from it after
//! `--force-new-cluster`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::{Member, MemberPromoteRequest, MemberRemoveRequest};
use crate::auth::Identity;
use crate::error::Error;
use crate::node::Node;
use crate::node::bootstrap::new_address;

impl Node {
    /// The first leader of a new cluster writes the first members into the log, so that every
    /// member that replays it knows them. Then it records the cluster's version, if all members
    /// tell theirs at once.
    pub(in crate::node) async fn propose_first_members(self: &Arc<Self>) {
        for member in self.state.members.unrecorded_seeds() {
            let add = pb::MemberAdd { member: Some(member), max_learners: None };
            let add = CommandRequest::MemberAdd(add);
            while let Err(error) = self.propose(&Identity::Internal, add.clone()).await {
                if matches!(error, Error::MemberExist | Error::PeerURLExist) {
                    break;
                }
                // On a slow network a proposal may time out although this member still leads.
                let is_stopped = self.pause_for_leader().await.is_err();
                if is_stopped || !self.leadership.role().is_leader {
                    // The next leader continues.
                    return;
                }
            }
        }
        self.find_cluster_version().await;
    }

    /// After `--force-new-cluster`: removes all other members through the log. Otherwise Raft's
    /// membership, which follows the member table, would get them back.
    pub(super) async fn forget_lost_members(self: &Arc<Self>) {
        while self.lost_cluster.has_members.load(Ordering::Acquire)
            && self.leadership.role().is_leader
        {
            // The member table is complete only when all earlier entries are applied.
            if self.linearize().await.is_err() {
                match self.pause_for_leader().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            }
            let Some(change) = self.next_change_to_be_alone() else {
                self.lost_cluster.has_members.store(false, Ordering::Release);
                return;
            };
            if let Err(error) = self.propose(&Identity::Internal, change).await {
                crate::log!(warn, %error, "could not remove a lost member; trying again");
                if self.pause_for_leader().await.is_err() {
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
        if let Some(own) = self.state.members.unrecorded_seeds().into_iter().next() {
            return Some(add(own));
        }
        let members = self.state.members.list();
        if let Some(Member { id, .. }) =
            members.iter().find(|member| member.id != self.identity.member_id)
        {
            return Some(CommandRequest::MemberRemove(MemberRemoveRequest { id: *id }));
        }
        if let Some(lost) =
            self.lost_cluster.seeds.iter().find(|seed| !self.state.members.is_removed(seed.id))
        {
            return Some(add(Member { is_learner: true, ..lost.clone() }));
        }
        if let Some(update) = members.first().and_then(|own| new_address(&self.config, own)) {
            return Some(CommandRequest::MemberUpdate(update));
        }
        let promote = MemberPromoteRequest { id: self.identity.member_id };
        self.is_learner().then_some(CommandRequest::MemberPromote(promote))
    }
}
