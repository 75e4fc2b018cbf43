//! Finds out whether a follower's requests reach the leader.
//!
//! Each member dials the others, so a leader may reach its followers while they cannot reach it.
//! They report that in their answers to its heartbeats, and the leader then hands over.
//!
//! A link with a wrong MTU loses only large requests, so these have a check of their own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;

use super::client::PeerClient;
use crate::api::coraclepb::MeasureLinks;
use crate::api::coraclepb::peer_request::Request;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::tracker::LeaderTracker;
use crate::notify::Notify;
use crate::platform::Runtime;
use crate::raft::RaftGroup;

/// The size of a large probe. It exceeds any MTU, and the server sends it on the connection for
/// large requests, where its loss does not block small ones.
const LARGE_PROBE_BYTES: usize = 40 * 1024;
/// The election timeouts between two large probes, for which a failure is reported.
const LARGE_PROBE_PAUSE: u32 = 5;

/// The state of this member's requests to the leader.
#[derive(Default)]
pub(in crate::node) struct LeaderLink {
    expected: Notify,
    /// Whether the leader has answered a request since the last check.
    answered: AtomicBool,
    /// The leader that this member cannot call, or 0.
    unreachable: AtomicU64,
    suspected: Notify,
    /// The largest forwarded messages since the last large probe began, in bytes.
    largest_lost: AtomicUsize,
    largest_answered: AtomicUsize,
    /// The leader that this member's large requests do not reach, or 0.
    loses_large: AtomicU64,
}

impl LeaderLink {
    /// Has the link checked, unless the leader answers a request soon.
    pub(in crate::node) fn expect_answer(&self) {
        self.expected.notify();
    }

    pub(in crate::node) fn note_answer(&self) {
        self.answered.store(true, Ordering::Relaxed);
    }

    /// Has both checks made, because another follower cannot call the leader.
    pub(in crate::node) fn call_back(&self) {
        self.expected.notify();
        self.suspected.notify();
    }

    /// Records whether the leader has answered forwarded commands of this size.
    pub(in crate::node) fn note_forwarded(&self, bytes: usize, is_answered: bool) {
        if is_answered {
            self.largest_answered.fetch_max(bytes, Ordering::Relaxed);
        } else {
            self.largest_lost.fetch_max(bytes, Ordering::Relaxed);
            self.suspected.notify();
        }
    }

    pub(in crate::node) fn cannot_call(&self, leader: u64) -> bool {
        let names_leader = |verdict: &AtomicU64| verdict.load(Ordering::Relaxed) == leader;
        leader != 0 && (names_leader(&self.unreachable) || names_leader(&self.loses_large))
    }
}

/// Updates the [`LeaderLink`].
pub(in crate::node) struct LeaderLinkChecker {
    own_id: u64,
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    leader_link: Arc<LeaderLink>,
}

impl LeaderLinkChecker {
    pub(in crate::node) fn new(
        handles: &Handles,
        leader: &Arc<LeaderTracker>,
        peers: &Arc<PeerClient>,
        leader_link: &Arc<LeaderLink>,
    ) -> Arc<Self> {
        Arc::new(LeaderLinkChecker {
            own_id: handles.identity.member_id,
            leader: leader.clone(),
            peers: peers.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            consensus: handles.consensus.clone(),
            leader_link: leader_link.clone(),
        })
    }

    /// Probes the leader while requests to it stay unanswered. A request alone proves nothing: the
    /// leader may be waiting for a majority, or the client may have given up.
    pub(in crate::node) async fn run(self: Arc<Self>) {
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

    /// Sends a large probe after forwarded commands were lost (rule 24 of [`crate::raft`]).
    pub(in crate::node) async fn check_large_requests(self: Arc<Self>) {
        let link = &self.leader_link;
        loop {
            if link.suspected.notified().now_or_never().is_none() {
                link.loses_large.store(0, Ordering::Relaxed);
                link.suspected.notified().await;
            }
            let own_id = self.own_id;
            let Some(leader) = self.leader.live_leader().filter(|id| *id != own_id) else {
                continue;
            };
            let verdict = if self.only_leader_loses_large(leader).await { leader } else { 0 };
            link.loses_large.store(verdict, Ordering::Relaxed);
            self.runtime.sleep(self.config.election_timeout * LARGE_PROBE_PAUSE).await;
        }
    }

    /// Whether large requests miss `leader`, but quickly reach a majority without it. If they do
    /// not, the fault is in this member's link or in all links, and another leader would not help.
    async fn only_leader_loses_large(&self, leader: u64) -> bool {
        let (link, limit) = (&self.leader_link, self.config.election_timeout * 2);
        let suspect_bytes = match link.largest_lost.swap(0, Ordering::Relaxed) {
            0 => LARGE_PROBE_BYTES,
            lost => lost.min(LARGE_PROBE_BYTES),
        };
        link.largest_answered.store(0, Ordering::Relaxed);
        let probe = Request::Ping(vec![0; LARGE_PROBE_BYTES].into());
        // On a congested link, the probe is late but other requests arrive.
        if self.peers.call_peer(leader, probe, limit).await.is_ok()
            || link.largest_answered.load(Ordering::Relaxed) >= suspect_bytes
        {
            return false;
        }
        let request = MeasureLinks { bytes: LARGE_PROBE_BYTES as u64 };
        let others = self.consensus.measure_links(leader, request).await;
        others.is_ok_and(|times| Duration::from_micros(times.padded_micros) * 3 <= limit)
    }
}
