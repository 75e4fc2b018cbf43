//! The task that changes members on the leader (see `member_change`), and stops a removed member.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join_all, select};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::etcdserverpb::{Member, MemberPromoteRequest, MemberRemoveRequest};
use crate::auth::Identity;
use crate::node::bootstrap::new_address;
use crate::node::{Node, StopReason};

/// How often a leader compares Raft's membership with the member table.
const RECONCILE_TICK: Duration = Duration::from_millis(200);

impl Node {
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

    /// Runs until this member is removed, and then stops it.
    pub(super) async fn reconcile_membership(self: &Arc<Self>) {
        while !self.state.members.is_removed(self.identity.member_id) {
            let is_urgent = self.leadership.role().is_leader && !self.is_writable();
            let pause = if is_urgent { RECONCILE_TICK / 10 } else { RECONCILE_TICK };
            let tick = self.runtime.sleep(pause);
            select(pin!(self.member_changes.wake.notified()), tick).await;
            let role = self.leadership.role();
            if role.is_leader {
                self.lead_membership(role.term).await;
                continue;
            }
            self.member_changes.refuse_all();
            let status = self.consensus.status();
            let own_id = &self.identity.member_id;
            let in_raft = status.voters.contains(own_id) || status.learners.contains(own_id);
            let may_be_removed = self.live_leader().is_none() || !in_raft;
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
        let others = self
            .state
            .members
            .list()
            .into_iter()
            .filter(|member| member.id != self.identity.member_id);
        let ask = |other: Member| async move {
            let question = PeerMessage::Members(pb::Members {});
            // A member that does not answer is asked again in the next round.
            let _ = self.call_peer(other.id, question, self.config.election_timeout).await;
        };
        join_all(others.map(ask)).await;
    }
}
