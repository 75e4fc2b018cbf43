//! Tracks this member's Raft role, and runs the initial tasks of a new leader.

use std::sync::Arc;

use super::initial_members::InitialMembers;
use crate::cluster::MemberIdentity;
use crate::lease::Lessor;
use crate::node::failure::stop::{Spawner, StopReason, StopSignal};
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::member_change::MemberChanges;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::platform::Clock;
use crate::raft::{RaftGroup, Role};
use crate::recovery::Recoveries;
use crate::trace::{self, Event, Trace};

/// Reacts to role changes. It is the only writer of the role in `LeaderState`.
pub(in crate::node) struct RoleMonitor {
    leader: Arc<LeaderTracker>,
    member_changes: Arc<MemberChanges>,
    primary_lessor: Arc<PrimaryLessor>,
    initial_members: Arc<InitialMembers>,
    lessor: Arc<Lessor>,
    recoveries: Arc<Recoveries>,
    identity: MemberIdentity,
    spawner: Spawner,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    leader_state: Arc<LeaderState>,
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
            primary_lessor: path.primary_lessor.clone(),
            initial_members: initial_members.clone(),
            lessor: handles.state.lessor.clone(),
            recoveries: handles.state.recoveries.clone(),
            identity: handles.identity,
            spawner: handles.spawner.clone(),
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            leader_state: handles.leader_state.clone(),
            stop: handles.stop.clone(),
            trace: handles.trace.clone(),
        })
    }

    /// Keeps the node's `LeaderState` current, and starts and stops the lessor's clock.
    pub(in crate::node) async fn follow_role(self: Arc<Self>) {
        self.consensus.follow_role(&|role| self.update_role(role)).await;
        self.stop.stop(StopReason::Fatal("raft has stopped".to_owned()));
    }

    pub(in crate::node) fn update_role(self: &Arc<Self>, role: Role) {
        let former = self.leader_state.update(role);
        if former == role {
            return;
        }
        self.trace.emit(|| Event::Role { role: role.state, term: role.term, leader: role.leader });
        self.log_role_change(former, role);
        match (former.is_leader, role.is_leader) {
            // Only an unchanged term means uninterrupted leadership: another member may have led
            // between two terms of this leader.
            (true, true) if former.term == role.term => {}
            (_, true) => {
                self.lessor.record_elected(role.term, self.clock.now());
                self.member_changes.request_round();
                self.spawner.spawn_on(self, |this| async move {
                    this.initial_members.remove_lost_members().await;
                    this.initial_members.propose_initial_members().await;
                });
                self.spawner.spawn_on(self, |this| async move {
                    let caught_up = async {
                        this.consensus.wait_applied_after(role.term - 1).await;
                        // An expiry before the raise would use a revision of the lost history.
                        while this.recoveries.is_pending()
                            && this.leader.wait_before_retry().await.is_ok()
                        {
                        }
                    };
                    if this.leader.while_leading(role.term, caught_up).await.is_some() {
                        this.primary_lessor.start_lease_clock(role.term);
                    }
                });
            }
            (true, false) => {
                self.member_changes.reject_writes();
                self.lessor.demote();
            }
            (false, false) => {}
        }
    }

    /// Logs a role change with the messages of etcd's raft, which operators search for.
    fn log_role_change(&self, former: Role, role: Role) {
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
