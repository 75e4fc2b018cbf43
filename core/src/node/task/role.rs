//! Follows this member's role in Raft, and does what a new leader has to do first.

use std::sync::Arc;

use super::initial_members::InitialMembers;
use crate::cluster::MemberIdentity;
use crate::lease::Lessor;
use crate::node::failure::stop::{Spawner, StopReason, StopSignal};
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::member_change::MemberChanges;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::platform::Clock;
use crate::raft::{RaftGroup, Role};
use crate::trace::{self, Event, Trace};

/// The only writer of the role in `Leadership`.
pub(in crate::node) struct RoleMonitor {
    leader: Arc<LeaderTracker>,
    member_changes: Arc<MemberChanges>,
    primary: Arc<PrimaryLessor>,
    initial_members: Arc<InitialMembers>,
    lessor: Arc<Lessor>,
    identity: MemberIdentity,
    spawner: Spawner,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    leadership: Arc<Leadership>,
    stop: Arc<StopSignal>,
    trace: Trace,
}

impl RoleMonitor {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        initial_members: &Arc<InitialMembers>,
    ) -> Arc<Self> {
        Arc::new(RoleMonitor {
            leader: path.leader.clone(),
            member_changes: path.member_changes.clone(),
            primary: path.primary.clone(),
            initial_members: initial_members.clone(),
            lessor: handles.state.lessor.clone(),
            identity: handles.identity,
            spawner: handles.spawner.clone(),
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            leadership: handles.leadership.clone(),
            stop: handles.stop.clone(),
            trace: handles.trace.clone(),
        })
    }

    /// Keeps the node's `Leadership` current, and starts and stops the lessor's clock.
    pub(in crate::node) async fn follow_role(self: Arc<Self>) {
        self.consensus.follow_role(&|role| self.take_role(role)).await;
        self.stop.stop(StopReason::Fatal("raft has stopped".to_owned()));
    }

    pub(in crate::node) fn take_role(self: &Arc<Self>, role: Role) {
        let former = self.leadership.update(role);
        if former == role {
            return;
        }
        self.trace.emit(|| Event::Role { role: role.state, term: role.term, leader: role.leader });
        self.tell_role(former, role);
        match (former.is_leader, role.is_leader) {
            // Another member may have led between two terms of this leader.
            (true, true) if former.term == role.term => {}
            (_, true) => {
                self.lessor.note_elected(role.term, self.clock.now());
                self.member_changes.request_round();
                self.spawner.spawn_on(self, |this| async move {
                    this.initial_members.forget_lost_members().await;
                    this.initial_members.propose_first_members().await;
                });
                self.spawner.spawn_on(self, |this| async move {
                    let caught_up = this.consensus.wait_applied_after(role.term - 1);
                    if this.leader.while_leading(role.term, caught_up).await.is_some() {
                        this.primary.start_lease_clock(role.term);
                    }
                });
            }
            (true, false) => {
                self.member_changes.refuse_writes();
                self.lessor.demote();
            }
            (false, false) => {}
        }
    }

    /// Logs a change of role in the words of etcd's raft, which operators search for.
    fn tell_role(&self, former: Role, role: Role) {
        let (own, term) = (self.identity.member_id, role.term);
        // etcd reports learners as followers.
        let state = |role: Role| match role.state {
            trace::Role::Learner => trace::Role::Follower,
            state => state,
        };
        if state(former) != state(role) {
            crate::log!(info, "{own:x} became {} at term {term}", state(role).name());
        }
        match (former.leader, role.leader) {
            (None, Some(leader)) => {
                crate::log!(info, "raft.node: {own:x} elected leader {leader:x} at term {term}");
            }
            (Some(former), Some(leader)) if former != leader => crate::log!(
                info,
                "raft.node: {own:x} changed leader from {former:x} to {leader:x} at term {term}"
            ),
            (Some(former), None) => {
                crate::log!(info, "raft.node: {own:x} lost leader {former:x} at term {term}");
            }
            _ => {}
        }
    }
}
