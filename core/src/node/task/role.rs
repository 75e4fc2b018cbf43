//! Follows this member's role in Raft, and does what a new leader has to do first.

use std::sync::Arc;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::auth::Identity;
use crate::error::Error;
use crate::lease::LeaseView;
use crate::node::{Node, StopReason};
use crate::raft::Role;
use crate::trace::{self, Event, Note};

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

    /// Gives every lease its full time again, because the former leader's clock is not known
    /// (LEASE-08). An entry of `term` must be applied. Further calls for that term do nothing.
    pub(in crate::node) fn start_lease_clock(&self, term: u64) {
        if self.state.lessor.promote(term, self.clock.now(), self.config.election_timeout) {
            self.trace_leases();
        }
    }

    /// Traces how much time each lease has under this new leader.
    fn trace_leases(&self) {
        let leases = match self.trace.listens() {
            true => self.state.lessor.look(self.clock.now()),
            false => return,
        };
        let left = |lease: LeaseView| (lease.id, lease.left.unwrap_or_default().as_millis() as u64);
        if !leases.is_empty() {
            let leases = leases.into_iter().map(left).collect();
            self.trace.emit(|| Event::Note(Note::LeasesPassedOn { leases }));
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

    /// The first leader of a new cluster writes the first members into the log, so that every
    /// member that replays it knows them. Then it records the cluster's version, if all members
    /// tell theirs at once.
    async fn propose_first_members(self: &Arc<Self>) {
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
}
