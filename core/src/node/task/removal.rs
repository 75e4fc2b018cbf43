//! Stops a member that a peer reports as removed, unless the member is in a working quorum.
//!
//! A peer that was forced into a cluster of its own has removed all others. Members that return
//! later must stop, or there would be two clusters. But members that have kept their quorum may
//! have the only copy of acknowledged writes, so they keep serving, and report the peer.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, select};

use crate::backend::Backend;
use crate::cluster::{MemberIdentity, Members};
use crate::node::config::NodeConfig;
use crate::node::failure::removal::RemovalNotices;
use crate::node::failure::stop::{StopReason, StopSignal};
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::platform::Runtime;

/// What an operator can do about a peer that was forced beside a working quorum.
const OUTSIDER_REMEDY: &str = "--force-new-cluster has made it a second cluster, and each \
    may have writes that the other lacks. Stop one of the two, keep its data, and compare \
    it with `coracle utl diff`";

enum Verdict {
    InWorkingQuorum,
    /// The member has a leader, but is too slow to complete a read.
    Undecided,
    Removed,
}

/// Checks the notices in [`RemovalNotices`].
pub(in crate::node) struct RemovalChecker {
    notices: Arc<RemovalNotices>,
    read_index: Arc<ReadIndexBatcher>,
    leader: Arc<LeaderTracker>,
    leader_state: Arc<LeaderState>,
    backend: Arc<Backend>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    stop: Arc<StopSignal>,
}

impl RemovalChecker {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> RemovalChecker {
        RemovalChecker {
            notices: handles.removal_notices.clone(),
            read_index: path.read_index.clone(),
            leader: path.leader.clone(),
            leader_state: handles.leader_state.clone(),
            backend: handles.state.backend.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            stop: handles.stop.clone(),
        }
    }

    pub(in crate::node) async fn run(self) {
        loop {
            self.notices.received.notified().await;
            let senders = self.notices.take_unchecked();
            if senders.is_empty() {
                continue;
            }
            let verdict = self.check(&senders).await;
            // A member that has applied its own removal stops in `membership.rs`.
            if self.members.is_removed(self.identity.member_id) {
                return;
            }
            match verdict {
                Verdict::Removed => return self.stop.stop(StopReason::Removed),
                // The senders repeat their notices.
                Verdict::Undecided => continue,
                Verdict::InWorkingQuorum => {}
            }
            for peer in senders {
                self.notices.set_outsider(peer, true, &self.backend);
                crate::log!(
                    error,
                    remote_peer_id = format!("{peer:x}"),
                    remedy = OUTSIDER_REMEDY,
                    "a peer outside this member's quorum says that this member was removed"
                );
            }
        }
    }

    /// Tries a linearizable read after the notices of `senders`. If they had applied a removal that
    /// this cluster has committed, this member would have applied it by the end of the read.
    async fn check(&self, senders: &BTreeSet<u64>) -> Verdict {
        // Members that start together must not elect a leader in the meantime. That takes them at
        // least two election timeouts, because the sender does not report its log (rule 8).
        let timeout = match self.leader_state.has_heard_leader() {
            true => self.config.request_timeout(),
            false => self.config.election_timeout / 2,
        };
        let removed_by_leader = async {
            let mut senders = senders.clone();
            while !self.leader_state.role().leader.is_some_and(|it| senders.contains(&it)) {
                self.notices.received.notified().await;
                senders.append(&mut self.notices.take_unchecked());
            }
        };
        let read = pin!(self.runtime.timeout(timeout, self.read_index.linearize()));
        match select(pin!(removed_by_leader), read).await {
            Either::Right((Ok(Ok(())), _)) => Verdict::InWorkingQuorum,
            Either::Right(_) if self.leader.heard_leader().is_some() => Verdict::Undecided,
            _ => Verdict::Removed,
        }
    }
}
