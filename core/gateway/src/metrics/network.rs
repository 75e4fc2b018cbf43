//! `etcd_network_*`: traffic with the other members.

use std::sync::Arc;

use coracle_core::metrics::PeerMetrics;
use coracle_core::node::Node;

use super::page::MetricsPage;

/// Traffic counters for one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerCounts {
    /// Bytes sent to the peer.
    pub sent: u64,
    pub received: u64,
    /// Messages that could not be read.
    pub receive_failures: u64,
    /// How many times the connection was lost.
    pub disconnects: u64,
    /// Whether the peer is reachable.
    pub active: bool,
}

/// The ID and metrics of one peer.
struct Peer {
    id: String,
    counts: PeerCounts,
    metrics: Arc<PeerMetrics>,
}

type PeerMetricFn = fn(&Peer) -> u64;

pub(super) fn write(page: &mut MetricsPage, node: &Node, counts: &dyn Fn(u64) -> PeerCounts) {
    let peers = node.peer_ids().into_iter().map(|id| Peer {
        id: format!("{id:x}"),
        counts: counts(id),
        metrics: node.metrics().peer(id),
    });
    let peers: Vec<_> = peers.collect();
    let local = format!("{:x}", node.member_id());
    write_known_peers(page, &local, node);
    write_connections(page, &local, &peers);
    write_peer_traffic(page, &peers);
    write_snapshots(page, &peers);
}

/// Writes a sample for each member of the cluster, including this one, and for each removed member.
fn write_known_peers(page: &mut MetricsPage, local: &str, node: &Node) {
    let name = "etcd_network_known_peers";
    page.family(name, "gauge", "1 for each current member, 0 for removed members.");
    let mut members: Vec<_> = node.peer_ids().into_iter().map(|id| (id, 1)).collect();
    members.push((node.member_id(), 1));
    members.extend(node.reporter().removed_members().into_iter().map(|id| (id, 0)));
    for (id, value) in members {
        page.sample(name, &[("Local", local), ("Remote", &format!("{id:x}"))], value);
    }
}

fn write_connections(page: &mut MetricsPage, local: &str, peers: &[Peer]) {
    for (name, kind, help, value) in [
        (
            "active_peers",
            "gauge",
            "Whether a peer is connected.",
            (|peer| u64::from(peer.counts.active)) as PeerMetricFn,
        ),
        ("disconnected_peers_total", "counter", "Peer disconnections.", |peer| {
            peer.counts.disconnects
        }),
    ] {
        let name = format!("etcd_network_{name}");
        page.family(&name, kind, help);
        for peer in peers {
            page.sample(&name, &[("Local", local), ("Remote", &peer.id)], value(peer));
        }
    }
}

fn write_peer_traffic(page: &mut MetricsPage, peers: &[Peer]) {
    for (name, label, help, value) in [
        (
            "sent_bytes_total",
            "To",
            "Bytes sent to a peer.",
            (|peer| peer.counts.sent) as PeerMetricFn,
        ),
        ("received_bytes_total", "From", "Bytes received from a peer.", |peer| {
            peer.counts.received
        }),
        ("sent_failures_total", "To", "Raft requests that got no response from a peer.", |peer| {
            peer.metrics.send_failures.get()
        }),
        ("received_failures_total", "From", "Messages that could not be read.", |peer| {
            peer.counts.receive_failures
        }),
    ] {
        let name = format!("etcd_network_peer_{name}");
        page.family(&name, "counter", help);
        for peer in peers {
            page.sample(&name, &[(label, &peer.id)], value(peer));
        }
    }
    let name = "etcd_network_peer_round_trip_time_seconds";
    page.family(name, "histogram", "Round-trip time to peers.");
    for peer in peers {
        page.histogram_samples(name, &[("To", &peer.id)], &peer.metrics.round_trip.histogram());
    }
}

fn write_snapshots(page: &mut MetricsPage, peers: &[Peer]) {
    for (name, kind, label, help, value) in [
        (
            "send_success",
            "counter",
            "To",
            "Snapshots sent.",
            (|peer| peer.metrics.snapshots_sent.get()) as PeerMetricFn,
        ),
        ("send_failures", "counter", "To", "Snapshots that could not be sent.", |peer| {
            peer.metrics.snapshots_failed.get()
        }),
        ("send_inflights_total", "gauge", "To", "Snapshots being sent.", |peer| {
            peer.metrics.snapshots_sending.get()
        }),
        ("receive_success", "counter", "From", "Snapshots received.", |peer| {
            peer.metrics.snapshots_received.get()
        }),
        ("receive_failures", "counter", "From", "Snapshots that could not be received.", |peer| {
            peer.metrics.snapshots_receive_failed.get()
        }),
        ("receive_inflights_total", "gauge", "From", "Snapshots being received.", |peer| {
            peer.metrics.snapshots_receiving.get()
        }),
    ] {
        let name = format!("etcd_network_snapshot_{name}");
        page.family(&name, kind, help);
        for peer in peers {
            page.sample(&name, &[(label, &peer.id)], value(peer));
        }
    }
    for (name, label, sent) in [("send", "To", true), ("receive", "From", false)] {
        let name = format!("etcd_network_snapshot_{name}_total_duration_seconds");
        page.family(&name, "histogram", "Snapshot transfer duration.");
        for peer in peers {
            let meters = &peer.metrics;
            let took = if sent { &meters.snapshot_send } else { &meters.snapshot_receive };
            page.histogram_samples(&name, &[(label, &peer.id)], &took.histogram());
        }
    }
}
