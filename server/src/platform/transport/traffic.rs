//! Counts the traffic with each peer, for `/metrics`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use coracle_core::sync::Mutex;
use coracle_gateway::metrics::PeerCounts;
use tokio::sync::Notify;

use super::exit_detection::OpenConnections;
use super::status::PeerStatus;

/// The counters of all peers, by member ID.
#[derive(Clone, Default)]
pub(crate) struct TrafficCounters(Arc<Mutex<BTreeMap<u64, Arc<PeerTraffic>>>>);

/// The counters of one peer.
#[derive(Default)]
pub(crate) struct PeerTraffic {
    /// Frame bytes sent to and received from the peer.
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
    /// Number of messages that could not be decoded.
    receive_failures: AtomicU64,
    pub(super) status: PeerStatus,
    pub(super) open_connections: Arc<OpenConnections>,
    /// Notifying this closes every connection with the peer.
    pub(super) disconnect_signal: Notify,
    /// Total size of the in-flight requests that carry entries.
    pub(super) in_flight_entry_bytes: AtomicUsize,
}

impl TrafficCounters {
    /// The counters of member `id`. Counters are never freed, so `id` must come from the member
    /// table. Non-members share the counters of ID 0.
    pub(super) fn peer(&self, id: u64) -> Arc<PeerTraffic> {
        self.0.lock().entry(id).or_default().clone()
    }

    /// The current counts of member `id`.
    pub(crate) fn counts(&self, id: u64) -> PeerCounts {
        let peers = self.0.lock();
        peers.get(&id).map(|peer| peer.counts()).unwrap_or_default()
    }

    /// Whether a connection with member `id` is open, in either direction.
    pub(crate) fn is_connected(&self, id: u64) -> bool {
        self.0.lock().get(&id).is_some_and(|peer| peer.open_connections.is_connected())
    }

    /// Closes the connections with member `id`, in both directions.
    pub(super) fn disconnect(&self, id: u64) {
        self.0.lock().get(&id).inspect(|peer| peer.disconnect_signal.notify_waiters());
    }

    #[cfg(test)]
    pub(super) fn member_ids(&self) -> Vec<u64> {
        self.0.lock().keys().copied().collect()
    }
}

impl PeerTraffic {
    pub(super) fn record_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn record_received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Records that a connection of the peer ended with `error`.
    pub(super) fn record_disconnect(&self, error: &io::Error) {
        let unreadable = error.kind() == io::ErrorKind::InvalidData;
        self.receive_failures.fetch_add(u64::from(unreadable), Ordering::Relaxed);
    }

    fn counts(&self) -> PeerCounts {
        let (active, disconnects) = self.status.active_and_disconnects();
        PeerCounts {
            sent: self.sent_bytes.load(Ordering::Relaxed),
            received: self.received_bytes.load(Ordering::Relaxed),
            receive_failures: self.receive_failures.load(Ordering::Relaxed),
            disconnects,
            active,
        }
    }
}
