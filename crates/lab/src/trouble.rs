//! What can make a write fail although its nodes reach each other: lost messages, and links, disks
//! or clocks that do not fit the timeouts.
//!
//! The limits are cautious: within them a write succeeds, and beyond them it may still succeed.
//! `web/src/words/situation_tests.rs` compares them with real puts.

use crate::node::TRUE_RATE;
use crate::protocol::{CLIENT, Lab, MILLISECOND, Network, NodeNumber, NodeView};

/// How long the terminal waits for a put by default, in milliseconds. A node waits at least as
/// long, on its own clock.
const COMMAND_MS: f64 = 5_000.0;

/// Why a write may fail. Of several reasons, the first one is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// A link loses messages by chance. Raft sends its own again, but a follower forwards a write
    /// only once, so any loss can make one fail.
    Loss,
    /// A link blocks calls or has a limited bandwidth.
    Hindered,
    /// The settings leave no time between a heartbeat and the election timeout.
    Heartbeat,
    SlowLink,
    SlowDisk,
    Clock,
    /// An earlier write is not committed, for example because its messages were delayed by a fault
    /// that has ended. Later writes wait for it.
    Backlog,
}

/// The settings of one direction of a link.
pub(crate) fn network(lab: &Lab, from: NodeNumber, to: NodeNumber) -> Network {
    let way = lab.links.iter().find(|way| way.from == from && way.to == to);
    way.and_then(|way| way.own).unwrap_or(lab.network)
}

/// What can make a write fail that a client sends to `node`, and that `node` and `leader` have to
/// store. Both may be the same node.
pub(crate) fn trouble(lab: &Lab, leader: &NodeView, node: &NodeView) -> Option<Trouble> {
    let has_link = leader.id != node.id;
    let both = [(leader.id, node.id), (node.id, leader.id)];
    let ways = if has_link { &both[..] } else { &[] };
    let networks = || ways.iter().map(|(from, to)| network(lab, *from, *to));
    if networks().any(|network| network.loss_ppm > 0) {
        return Some(Trouble::Loss);
    }
    if ways.iter().any(|way| lab.hindered.contains(way)) {
        return Some(Trouble::Hindered);
    }
    let millis = |micros: u32| f64::from(micros) / 1e3;
    let rate = |node: &NodeView| f64::from(node.clock_permille) / f64::from(TRUE_RATE);
    let sync = |node: &NodeView| {
        // A sync that began while the disk was slower keeps its duration.
        let left = node.disk_busy_until.saturating_sub(lab.time) as f64 / MILLISECOND as f64;
        // A node measures its disk's latency on its own clock.
        left.max(millis(node.disk_latency_us) / rate(node))
    };
    let delays = networks().map(|network| millis(network.delay_us) + millis(network.jitter_us));
    let actual = Timing {
        client_ms: millis(network(lab, CLIENT, node.id).delay_us),
        link_ms: delays.fold(0.0, f64::max),
        sync_ms: sync(leader).max(sync(node)),
        leader_rate: rate(leader),
        node_rate: rate(node),
    };
    let fits = |timing: &Timing| timing.fits(lab, leader.voters.len() > 1, has_link);
    if fits(&actual) {
        let since = leader.uncommitted_since.filter(|_| leader.commit < leader.last_index);
        let waited = since.map_or(0, |since| lab.time.saturating_sub(since));
        return ((waited / MILLISECOND) as f64 > COMMAND_MS / 2.0).then_some(Trouble::Backlog);
    }
    // Adds the causes one by one, to find the first with which the write does not fit.
    let true_clocks = Timing { leader_rate: 1.0, node_rate: 1.0, ..actual };
    let only_links = Timing { sync_ms: 0.0, ..true_clocks };
    let only_settings = Timing { client_ms: 0.0, link_ms: 0.0, ..only_links };
    let causes = [
        (only_settings, Trouble::Heartbeat),
        (only_links, Trouble::SlowLink),
        (true_clocks, Trouble::SlowDisk),
    ];
    let cause = causes.into_iter().find(|(timing, _)| !fits(timing));
    Some(cause.map_or(Trouble::Clock, |(_, trouble)| trouble))
}

/// The longest durations of the steps of a write, and the speeds of the clocks that limit them.
#[derive(Clone, Copy)]
struct Timing {
    /// A message between the client and the node.
    client_ms: f64,
    /// A message between the node and the leader.
    link_ms: f64,
    sync_ms: f64,
    leader_rate: f64,
    node_rate: f64,
}

impl Timing {
    /// Whether the write ends in time, and the leader remains (`core/src/raft/mod.rs`).
    fn fits(&self, lab: &Lab, has_rivals: bool, has_link: bool) -> bool {
        let (heartbeat_ms, election_ms) = (f64::from(lab.heartbeat_ms), f64::from(lab.election_ms));
        // The node forwards the write, receives the entry, confirms it, and learns of the commit.
        // The entry may have to wait for an earlier one on the link and on both disks. After the
        // delay has grown, the leader repeats entries for up to two round trips.
        let at_node = 10.0 * self.link_ms + 4.0 * self.sync_ms;
        // A leader with a slow clock waits longer before it repeats them.
        let ends = 2.0 * self.client_ms + at_node / self.leader_rate.min(1.0) < COMMAND_MS
            && at_node * self.leader_rate.max(self.node_rate) < COMMAND_MS;
        // A longer delay postpones the next heartbeat by up to its whole length.
        let silence = heartbeat_ms / self.leader_rate + self.link_ms;
        let follows = !has_link || silence * self.node_rate < election_ms;
        let answer = 2.0 * (self.link_ms + self.sync_ms);
        let leads = !has_rivals || answer * self.leader_rate + heartbeat_ms < 2.0 * election_ms;
        ends && follows && leads
    }
}
