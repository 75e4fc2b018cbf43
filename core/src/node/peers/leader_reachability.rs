//! Detects whether a follower's requests reach the leader.
//!
//! Each member dials the others, so a leader may reach its followers while they cannot reach it.
//! The followers report this in their heartbeat responses, and the leader then transfers
//! leadership.
//!
//! A link with a wrong MTU loses only large requests, so large requests are checked separately.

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
/// The interval between large probes, in election timeouts. A failed probe is reported until the
/// interval ends.
const LARGE_PROBE_INTERVAL: u32 = 5;

/// The state of this member's requests to the leader.
#[derive(Default)]
pub(in crate::node) struct LeaderLink {
    check_requested: Notify,
    /// Whether the leader has responded to a request since the last check.
    responded: AtomicBool,
    /// The ID of the leader that this member cannot reach, or 0.
    unreachable_leader: AtomicU64,
    large_check_requested: Notify,
    /// The sizes of the largest lost and the largest delivered forwarded message since the last
    /// large probe started, in bytes.
    max_lost_bytes: AtomicUsize,
    max_delivered_bytes: AtomicUsize,
    /// The ID of the leader that this member's large requests do not reach, or 0.
    large_unreachable_leader: AtomicU64,
}

impl LeaderLink {
    /// Schedules a link check, which is skipped if the leader responds to a request soon.
    pub(in crate::node) fn expect_response(&self) {
        self.check_requested.notify();
    }

    pub(in crate::node) fn record_response(&self) {
        self.responded.store(true, Ordering::Relaxed);
    }

    /// Triggers both the small and the large probe, because another follower cannot reach the
    /// leader.
    pub(in crate::node) fn request_checks(&self) {
        self.check_requested.notify();
        self.large_check_requested.notify();
    }

    /// Records whether the leader responded to a forwarded batch of `bytes` bytes.
    pub(in crate::node) fn record_forwarded(&self, bytes: usize, has_response: bool) {
        if has_response {
            self.max_delivered_bytes.fetch_max(bytes, Ordering::Relaxed);
        } else {
            self.max_lost_bytes.fetch_max(bytes, Ordering::Relaxed);
            self.large_check_requested.notify();
        }
    }

    pub(in crate::node) fn cannot_reach(&self, leader: u64) -> bool {
        let names_leader = |verdict: &AtomicU64| verdict.load(Ordering::Relaxed) == leader;
        leader != 0
            && (names_leader(&self.unreachable_leader)
                || names_leader(&self.large_unreachable_leader))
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

    /// Probes the leader while requests to it get no response. A missing response alone proves
    /// nothing: the leader may be waiting for a quorum, or the client may have given up.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        let link = &self.leader_link;
        loop {
            link.check_requested.notified().await;
            self.runtime.sleep(self.config.election_timeout / 2).await;
            let has_responded = link.responded.swap(false, Ordering::Relaxed);
            if has_responded {
                // Discard any check that was requested during the wait, because the response covers
                // it too.
                link.check_requested.notified().now_or_never();
            }
            let unreachable_leader = match self.leader.live_leader() {
                Some(leader) if !has_responded && self.peers.uptime(leader).await.is_none() => {
                    leader
                }
                _ => 0,
            };
            link.unreachable_leader.store(unreachable_leader, Ordering::Relaxed);
        }
    }

    /// Sends a large probe after forwarded commands were lost (rule 24 of [`crate::raft`]).
    pub(in crate::node) async fn check_large_requests(self: Arc<Self>) {
        let link = &self.leader_link;
        loop {
            if link.large_check_requested.notified().now_or_never().is_none() {
                link.large_unreachable_leader.store(0, Ordering::Relaxed);
                link.large_check_requested.notified().await;
            }
            let own_id = self.own_id;
            let Some(leader) = self.leader.live_leader().filter(|id| *id != own_id) else {
                continue;
            };
            let verdict =
                if self.only_leader_loses_large_requests(leader).await { leader } else { 0 };
            link.large_unreachable_leader.store(verdict, Ordering::Relaxed);
            self.runtime.sleep(self.config.election_timeout * LARGE_PROBE_INTERVAL).await;
        }
    }

    /// Whether large requests fail to reach `leader`, but quickly reach a majority of the other
    /// members. Otherwise the fault is in this member's link or in all links, and another leader
    /// would not help.
    async fn only_leader_loses_large_requests(&self, leader: u64) -> bool {
        let (link, limit) = (&self.leader_link, self.config.election_timeout * 2);
        let suspect_bytes = match link.max_lost_bytes.swap(0, Ordering::Relaxed) {
            0 => LARGE_PROBE_BYTES,
            lost => lost.min(LARGE_PROBE_BYTES),
        };
        link.max_delivered_bytes.store(0, Ordering::Relaxed);
        let probe = Request::Ping(vec![0; LARGE_PROBE_BYTES].into());
        // A late probe is not a failure if other large requests arrive: the link is then merely
        // congested.
        if self.peers.call_peer(leader, probe, limit).await.is_ok()
            || link.max_delivered_bytes.load(Ordering::Relaxed) >= suspect_bytes
        {
            return false;
        }
        let request = MeasureLinks { bytes: LARGE_PROBE_BYTES as u64 };
        let others = self.consensus.measure_links(leader, request).await;
        others.is_ok_and(|times| Duration::from_micros(times.padded_micros) * 3 <= limit)
    }
}
