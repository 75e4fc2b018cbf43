//! Follows this member's role in Raft, and does what a new leader has to do first.

use std::sync::Arc;

use crate::node::{Node, StopReason};
use crate::raft::Role;
use crate::trace::{self, Event};

impl Node {
    /// Keeps the node's `Leadership` current, and starts and stops the lessor's clock.
    pub(super) async fn follow_role(self: &Arc<Self>) {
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
                self.state.lessor.note_elected(role.term, self.clock.now());
                self.member_changes.wake.notify();
                self.spawn(|node| async move {
                    node.forget_lost_members().await;
                    node.propose_first_members().await;
                });
                self.spawn(|node| async move {
                    let caught_up = node.consensus.wait_applied_after(role.term - 1);
                    if node.while_leading(role.term, caught_up).await.is_some() {
                        node.start_lease_clock(role.term);
                    }
                });
            }
            (true, false) => {
                self.refuse_writes();
                self.state.lessor.demote();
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
