//! Periodic probes between all members, not only between the leader and its followers.
//!
//! Probes open connections before they are needed, inform a member that it was removed while it was
//! down, and measure the round-trip time to every member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};

use super::client::PeerClient;
use super::cluster_clock::ClusterClock;
use super::contacts::PeerContacts;
use crate::api::coraclepb::Members;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerReply;
use crate::metrics::NodeMetrics;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::{Clock, Runtime, TransportError};

/// While any peer is unresponsive, all peers are probed this many times as often.
const FAST_PROBE_FACTOR: u32 = 4;

/// Probes the peers, and records their round-trip times and clocks.
pub(in crate::node) struct Prober {
    peers: Arc<PeerClient>,
    cluster_clock: Arc<ClusterClock>,
    contacts: Arc<PeerContacts>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    metrics: Arc<NodeMetrics>,
}

impl Prober {
    pub(in crate::node) fn new(
        handles: &Handles,
        peers: &Arc<PeerClient>,
        cluster_clock: &Arc<ClusterClock>,
        contacts: &Arc<PeerContacts>,
    ) -> Arc<Self> {
        Arc::new(Prober {
            peers: peers.clone(),
            cluster_clock: cluster_clock.clone(),
            contacts: contacts.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            metrics: handles.metrics.clone(),
        })
    }

    /// Probes every peer once per `NodeConfig::probe_interval`. A zero interval disables probing.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        let interval = self.config.probe_interval;
        if interval.is_zero() {
            return;
        }
        // Wait briefly, so that the host can pass this member's identity to its transport.
        self.runtime.sleep(self.config.heartbeat_interval).await;
        // For each unresponsive member: when it stopped responding, or when that was last logged.
        let mut silent = BTreeMap::new();
        loop {
            let others = self.peers.peer_ids();
            silent.retain(|id, _| others.contains(id));
            self.contacts.retain_peers(&others);
            let responses = join_all(others.iter().map(|id| self.probe(*id))).await;
            for (id, response) in others.into_iter().zip(responses) {
                match response {
                    Ok(()) => _ = silent.remove(&id),
                    Err(error) => {
                        let since = silent.entry(id).or_insert_with(|| self.clock.now());
                        self.log_unresponsive_peer(id, &error, since);
                    }
                }
            }
            self.runtime
                .sleep(if silent.is_empty() { interval } else { interval / FAST_PROBE_FACTOR })
                .await;
        }
    }

    pub(in crate::node) async fn probe(&self, id: u64) -> Result<(), TransportError> {
        let (start, peer) = (self.clock.now(), self.metrics.peer(id));
        let request = PeerMessage::Members(Members {});
        let response = self.peers.call_peer(id, request, self.config.election_timeout).await;
        match &response {
            Ok(_) => {
                peer.round_trip.observe_duration(self.clock.since(start));
                self.contacts.record_response(id, self.clock.now());
            }
            Err(_) => {
                peer.send_failures.add(1);
                self.contacts.record_failure(id, start);
            }
        }
        if let Ok(PeerReply::Members(response)) = &response {
            self.cluster_clock.record_peer_clock(id, response.unix_millis);
            self.contacts.measure_drift(id, response.unix_millis, self.clock.since(start));
        }
        response.map(drop)
    }

    /// Logs etcd's warning about an unresponsive peer, at most once per probe interval.
    fn log_unresponsive_peer(&self, id: u64, error: &TransportError, since: &mut Duration) {
        if self.clock.since(*since) < self.config.probe_interval {
            return;
        }
        *since = self.clock.now();
        crate::logging::log_unresponsive_peer(id, error);
    }

    /// Fetches a peer's clock reading if there is none yet. A new leader does this before it
    /// accepts writes.
    pub(in crate::node) async fn ensure_clock_reading(&self) {
        let others = self.peers.peer_ids();
        if self.config.revision_times
            && !others.is_empty()
            && self.cluster_clock.peer_times().is_empty()
        {
            // Errors are ignored: a leader that reaches no peer cannot commit anyway.
            _ = select_ok(others.into_iter().map(|id| Box::pin(self.probe(id)))).await;
        }
    }
}
