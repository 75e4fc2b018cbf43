//! The virtual network: its links, and the packets in flight.

mod bandwidth;
mod links;

use std::collections::BTreeMap;

pub use self::links::Links;
use crate::describe::{Description, describe};
use crate::protocol::{Body, Flight, MessageKind, Nanos, Network, NodeNumber, PacketId};

/// The maximum number of open peer calls whose message kinds are tracked.
const TRACKED_CALLS_MAX: usize = 10_000;

/// A packet that is sent, or arrives, at the time `at`.
pub(crate) struct Envelope {
    pub(crate) at: Nanos,
    pub(crate) from: NodeNumber,
    pub(crate) to: NodeNumber,
    pub(crate) body: Body,
}

/// A packet in flight.
pub(crate) struct InFlightPacket {
    pub(crate) from: NodeNumber,
    pub(crate) to: NodeNumber,
    pub(crate) sent_at: Nanos,
    pub(crate) body: Body,
    pub(crate) kind: MessageKind,
    /// Whether random packet loss drops this packet.
    pub(crate) lost: bool,
    /// The receiver's incarnation when the packet was sent. A restarted receiver does not get the
    /// packet.
    pub(crate) incarnation: u32,
}

/// A packet with its ID and arrival time, ready for [`VirtualNetwork::enqueue`].
pub(crate) struct Departure {
    pub(crate) packet: InFlightPacket,
    /// The packet as the web UI shows it, without a label.
    pub(crate) flight: Flight,
}

/// Carries packets between nodes and clients.
pub struct VirtualNetwork {
    pub links: Links,
    /// The packets in flight, by arrival time and ID.
    in_flight: BTreeMap<(Nanos, PacketId), InFlightPacket>,
    /// The arrival time of each packet in flight.
    arrival_times: BTreeMap<PacketId, Nanos>,
    next_packet: PacketId,
    /// The message kind of each open call between members, by caller, receiver and call ID.
    peer_calls: BTreeMap<(NodeNumber, NodeNumber, u64), MessageKind>,
}

impl VirtualNetwork {
    pub(crate) fn new(seed: u64, settings: Network) -> VirtualNetwork {
        VirtualNetwork {
            links: Links::new(seed, settings),
            in_flight: BTreeMap::new(),
            arrival_times: BTreeMap::new(),
            next_packet: 1,
            peer_calls: BTreeMap::new(),
        }
    }

    /// Decides whether, when and how often a packet arrives at this incarnation of its receiver.
    pub(crate) fn transmit(
        &mut self,
        Envelope { at, from, to, body }: Envelope,
        incarnation: u32,
    ) -> impl Iterator<Item = Departure> + use<> {
        let delivery = self.links.transmit(at, (from, to), &body);
        let described = describe(&body, self.kind_of_call(from, to, &body));
        let kind = described.message.kind;
        self.track_call(from, to, &body, kind);
        let lost = delivery.lost || self.links.blocks(from, to, &body);
        let mut depart = |delay: Nanos, body, Description { message, raft }| {
            let (id, arrives, label) = (self.next_packet, at + delay, String::new());
            self.next_packet += 1;
            let flight = Flight { id, from, to, sent: at, arrives, message, raft, label, lost };
            let lost = delivery.lost;
            let packet = InFlightPacket { from, to, sent_at: at, body, kind, lost, incarnation };
            Departure { packet, flight }
        };
        let duplicate = delivery.duplicate.filter(|_| may_be_duplicated(&body));
        let duplicate = duplicate.map(|delay| depart(delay, body.clone(), described.clone()));
        duplicate.into_iter().chain([depart(delivery.delay, body, described)])
    }

    pub(crate) fn enqueue(&mut self, id: PacketId, arrives: Nanos, packet: InFlightPacket) {
        self.arrival_times.insert(id, arrives);
        self.in_flight.insert((arrives, id), packet);
    }

    pub(crate) fn next_arrival(&self) -> Option<Nanos> {
        self.in_flight.keys().next().map(|(at, _)| *at)
    }

    /// Removes and returns the packets that arrive up to `until`, by arrival time and ID.
    pub(crate) fn take_arrivals(
        &mut self,
        until: Nanos,
    ) -> BTreeMap<(Nanos, PacketId), InFlightPacket> {
        let later = self.in_flight.split_off(&(until.saturating_add(1), 0));
        let arrivals = std::mem::replace(&mut self.in_flight, later);
        for (_, id) in arrivals.keys() {
            self.arrival_times.remove(id);
        }
        arrivals
    }

    pub(crate) fn packet(&self, id: PacketId) -> Option<&InFlightPacket> {
        self.in_flight.get(&(*self.arrival_times.get(&id)?, id))
    }

    /// The packets in flight from `from` to `to` with their IDs, in order of arrival.
    pub(crate) fn packets_between(
        &self,
        from: NodeNumber,
        to: NodeNumber,
    ) -> impl Iterator<Item = (PacketId, &InFlightPacket)> {
        let packets = self.in_flight.iter().map(|((_, id), packet)| (*id, packet));
        packets.filter(move |(_, packet)| (packet.from, packet.to) == (from, to))
    }

    /// When `peer` finds the port closed, if `node` is killed at `now`. That takes one message to
    /// close the connection, which follows those in flight, and a round trip to try a new one.
    pub(crate) fn refusal_time(&self, node: NodeNumber, peer: NodeNumber, now: Nanos) -> Nanos {
        let delay = self.links.delay(node, peer);
        let arrivals = self.packets_between(node, peer).map(|(id, _)| self.arrival_times[&id]);
        arrivals.fold(now + delay, Nanos::max) + 2 * delay
    }

    pub(crate) fn remove(&mut self, id: PacketId) -> Option<InFlightPacket> {
        let arrives = self.arrival_times.remove(&id)?;
        self.in_flight.remove(&(arrives, id))
    }

    /// Delays a packet, if it is in flight. Returns its new arrival time.
    pub(crate) fn delay(&mut self, id: PacketId, by: Nanos) -> Option<Nanos> {
        let arrives = self.arrival_times.get(&id)? + by;
        let packet = self.remove(id)?;
        self.enqueue(id, arrives, packet);
        Some(arrives)
    }

    /// Returns the messages in flight, in order of arrival.
    pub(crate) fn messages_in_flight(&self) -> impl Iterator<Item = Flight> {
        self.in_flight.iter().map(|(&(arrives, id), packet)| {
            let Description { message, raft } = describe(&packet.body, Some(packet.kind));
            let (from, to, sent) = (packet.from, packet.to, packet.sent_at);
            let lost = packet.lost || self.links.is_cut(from, to);
            Flight { id, from, to, sent, arrives, message, raft, label: String::new(), lost }
        })
    }

    /// The kind of the request that `body` responds to.
    fn kind_of_call(&self, from: NodeNumber, to: NodeNumber, body: &Body) -> Option<MessageKind> {
        let Body::PeerAnswer { call, .. } = body else { return None };
        self.peer_calls.get(&(to, from, *call)).copied()
    }

    fn track_call(&mut self, from: NodeNumber, to: NodeNumber, body: &Body, kind: MessageKind) {
        match body {
            Body::PeerRequest { call, .. } => {
                self.peer_calls.insert((from, to, *call), kind);
                while self.peer_calls.len() > TRACKED_CALLS_MAX {
                    self.peer_calls.pop_first();
                }
            }
            Body::PeerAnswer { call, .. } => {
                self.peer_calls.remove(&(to, from, *call));
            }
            _ => {}
        }
    }
}

/// Whether the network may deliver a packet twice. This applies only to Raft's own messages. Other
/// calls use connections, which deliver each message once; a duplicated proposal would be executed
/// twice.
fn may_be_duplicated(body: &Body) -> bool {
    let kind = match body {
        Body::PeerRequest { .. } => describe(body, None).message.kind,
        _ => return false,
    };
    matches!(
        kind,
        MessageKind::Heartbeat | MessageKind::Append | MessageKind::Vote | MessageKind::PreVote
    )
}
