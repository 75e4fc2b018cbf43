//! Finds out whether a follower's requests reach the leader.
//!
//! Each member dials the others, so a leader may reach its followers while they cannot reach it.
//! They report that in their answers to its heartbeats, and the leader then hands over.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::FutureExt;

use super::NodeConfig;
use super::handles::Handles;
use super::leader::LeaderTracker;
use super::peer_client::PeerClient;
use super::request_path::RequestPath;
use crate::notify::Notify;
use crate::platform::Runtime;

/// The state of this member's requests to the leader.
#[derive(Default)]
pub(super) struct LeaderLink {
    expected: Notify,
    /// Whether the leader has answered a request since the last check.
    answered: AtomicBool,
    /// The leader that this member cannot call, or 0.
    unreachable: AtomicU64,
}

impl LeaderLink {
    /// Has the link checked, unless the leader answers a request soon.
    pub(super) fn expect_answer(&self) {
        self.expected.notify();
    }

    pub(super) fn note_answer(&self) {
        self.answered.store(true, Ordering::Relaxed);
    }

    pub(super) fn cannot_call(&self, leader: u64) -> bool {
        leader != 0 && self.unreachable.load(Ordering::Relaxed) == leader
    }
}

/// Updates the [`LeaderLink`].
pub(super) struct LeaderLinkChecker {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    leader_link: Arc<LeaderLink>,
}

impl LeaderLinkChecker {
    pub(super) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(LeaderLinkChecker {
            leader: path.leader.clone(),
            peers: path.peers.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            leader_link: handles.leader_link.clone(),
        })
    }

    /// Probes the leader while requests to it stay unanswered. A request alone proves nothing: the
    /// leader may be waiting for a majority, or the client may have given up.
    pub(super) async fn run(self: Arc<Self>) {
        let link = &self.leader_link;
        loop {
            link.expected.notified().await;
            self.runtime.sleep(self.config.election_timeout / 2).await;
            let has_answered = link.answered.swap(false, Ordering::Relaxed);
            if has_answered {
                // That also settles the requests that were sent during the wait.
                link.expected.notified().now_or_never();
            }
            let unreachable = match self.leader.live_leader() {
                Some(leader) if !has_answered && self.peers.time_up(leader).await.is_none() => {
                    leader
                }
                _ => 0,
            };
            link.unreachable.store(unreachable, Ordering::Relaxed);
        }
    }
}
