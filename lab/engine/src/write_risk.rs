//! Estimates why a write may fail although its nodes are connected. The causes are packet loss, and
//! links, disks or clocks that are too slow or skewed for the timeouts.
//!
//! The limits are conservative: within them a write succeeds, and beyond them it may still succeed.
//! `web/src/strings/situation_tests.rs` compares them with real puts.

use crate::node::NORMAL_RATE;
use crate::protocol::{CLIENT, Lab, MILLISECOND, Network, NodeNumber, NodeView};

/// The terminal's default timeout for a put, in milliseconds. A node's own request timeout is at
/// least as long, measured on its own clock.
const COMMAND_TIMEOUT_MS: f64 = 5_000.0;

/// Why a write may fail. If several reasons apply, the first variant is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteRisk {
    /// A link drops messages at random. Raft retransmits its own messages, but a follower forwards
    /// a write only once, so any loss can make a write fail.
    PacketLoss,
    /// A link blocks calls or has a limited bandwidth.
    RestrictedLink,
    /// The heartbeat interval is too close to the election timeout.
    SlowHeartbeat,
    SlowLink,
    SlowDisk,
    ClockSkew,
    /// An earlier write is not committed, for example because its messages were delayed by a fault
    /// that has ended. Later writes wait for it.
    Backlog,
}

/// The settings of one direction of a link.
pub(crate) fn link_settings(lab: &Lab, from: NodeNumber, to: NodeNumber) -> Network {
    let direction = lab.links.iter().find(|direction| direction.from == from && direction.to == to);
    direction.and_then(|direction| direction.own).unwrap_or(lab.network)
}

/// Why a write that a client sends to `node`, and that both `node` and `leader` must store, may
/// fail. `node` may be the leader itself.
pub(crate) fn write_risk(lab: &Lab, leader: &NodeView, node: &NodeView) -> Option<WriteRisk> {
    let has_link = leader.id != node.id;
    let both = [(leader.id, node.id), (node.id, leader.id)];
    let directions = if has_link { &both[..] } else { &[] };
    let networks = || directions.iter().map(|(from, to)| link_settings(lab, *from, *to));
    if networks().any(|network| network.loss_ppm > 0) {
        return Some(WriteRisk::PacketLoss);
    }
    if directions.iter().any(|direction| lab.hindered.contains(direction)) {
        return Some(WriteRisk::RestrictedLink);
    }
    let millis = |micros: u32| f64::from(micros) / 1e3;
    let rate = |node: &NodeView| f64::from(node.clock_permille) / f64::from(NORMAL_RATE);
    let sync = |node: &NodeView| {
        // A sync that is already in progress keeps its original duration, even if the disk has
        // become faster since.
        let left = node.disk_busy_until.saturating_sub(lab.time) as f64 / MILLISECOND as f64;
        // A node measures its disk's latency on its own clock.
        left.max(millis(node.disk_latency_us) / rate(node))
    };
    let delays = networks().map(|network| millis(network.delay_us) + millis(network.jitter_us));
    let actual = Timing {
        client_ms: millis(link_settings(lab, CLIENT, node.id).delay_us),
        link_ms: delays.fold(0.0, f64::max),
        sync_ms: sync(leader).max(sync(node)),
        leader_rate: rate(leader),
        node_rate: rate(node),
    };
    let fits = |timing: &Timing| timing.meets_timeouts(lab, leader.voters.len() > 1, has_link);
    if fits(&actual) {
        let since = leader.uncommitted_since.filter(|_| leader.commit < leader.last_index);
        let waited = since.map_or(0, |since| lab.time.saturating_sub(since));
        return ((waited / MILLISECOND) as f64 > COMMAND_TIMEOUT_MS / 2.0)
            .then_some(WriteRisk::Backlog);
    }
    // Add the causes one at a time, to find the first that makes the write miss its timeouts.
    let true_clocks = Timing { leader_rate: 1.0, node_rate: 1.0, ..actual };
    let only_links = Timing { sync_ms: 0.0, ..true_clocks };
    let only_settings = Timing { client_ms: 0.0, link_ms: 0.0, ..only_links };
    let causes = [
        (only_settings, WriteRisk::SlowHeartbeat),
        (only_links, WriteRisk::SlowLink),
        (true_clocks, WriteRisk::SlowDisk),
    ];
    let cause = causes.into_iter().find(|(timing, _)| !fits(timing));
    Some(cause.map_or(WriteRisk::ClockSkew, |(_, trouble)| trouble))
}

/// The worst-case latencies of the steps of a write, and the rates of the clocks that measure the
/// timeouts.
#[derive(Clone, Copy)]
struct Timing {
    /// The one-way latency between the client and the node.
    client_ms: f64,
    /// The one-way latency between the node and the leader.
    link_ms: f64,
    sync_ms: f64,
    leader_rate: f64,
    node_rate: f64,
}

impl Timing {
    /// Whether the write completes in time, and the leader keeps its leadership
    /// (`core/src/raft/mod.rs`).
    fn meets_timeouts(&self, lab: &Lab, has_other_voters: bool, has_link: bool) -> bool {
        let (heartbeat_ms, election_ms) = (f64::from(lab.heartbeat_ms), f64::from(lab.election_ms));
        // The node forwards the write, receives the entry, acknowledges it, and learns of the
        // commit. The entry may queue behind an earlier one on the link and on both disks. After
        // the delay has grown, the leader retransmits entries for up to two round trips.
        let at_node = 10.0 * self.link_ms + 4.0 * self.sync_ms;
        // A leader with a slow clock waits longer before it retransmits.
        let completes = 2.0 * self.client_ms + at_node / self.leader_rate.min(1.0)
            < COMMAND_TIMEOUT_MS
            && at_node * self.leader_rate.max(self.node_rate) < COMMAND_TIMEOUT_MS;
        // An increase in the link delay postpones the next heartbeat by up to the full delay.
        let silence = heartbeat_ms / self.leader_rate + self.link_ms;
        let follows = !has_link || silence * self.node_rate < election_ms;
        let response_ms = 2.0 * (self.link_ms + self.sync_ms);
        let leads =
            !has_other_voters || response_ms * self.leader_rate + heartbeat_ms < 2.0 * election_ms;
        completes && follows && leads
    }
}
