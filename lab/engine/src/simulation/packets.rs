//! Passes packets between the network and the nodes and clients, and shows them to the observers.

use super::Simulation;
use super::deferred::DeferredEffect;
use crate::clients::CONNECTION_TIMEOUT;
use crate::describe::grants_vote;
use crate::network::{Departure, Envelope, InFlightPacket};
use crate::observer::ClientPacket;
use crate::pace::MessageTransit;
use crate::protocol::{
    Body, CLIENT, CONNECTION_REFUSED, Flight, Input, LossReason, MessageKind, Method, Nanos,
    NodeNumber, Record, TraceEventKind, is_client,
};

/// gRPC's status code `Unavailable`.
const UNAVAILABLE: u32 = 14;

/// What has become of the packets that arrive in a round.
#[derive(Default)]
pub(super) struct Arrivals {
    pub(super) records: Vec<Record>,
    /// The packets for clients, in time order.
    pub(super) for_clients: Vec<Envelope>,
    /// "Connection refused" errors from nodes that are down, which are still to be sent.
    pub(super) refusals: Vec<Envelope>,
    pub(super) has_delivered_packet: bool,
}

impl Simulation {
    /// Sends a packet: the network decides whether and when it arrives. With `transits`, the packet
    /// gets a label, and is added to the list if the user can follow it to its receiver.
    pub(super) fn send(
        &mut self,
        packet: Envelope,
        records: &mut Vec<Record>,
        mut transits: Option<&mut Vec<MessageTransit>>,
    ) {
        let Envelope { at, from, to, .. } = packet;
        let packet = Envelope { body: self.rules.apply(packet.body), ..packet };
        let incarnation = match self.cluster.nodes.get(to) {
            Some(node) => node.incarnation(),
            None => self.clients.incarnation(to).unwrap_or(0),
        };
        for Departure { packet, flight } in self.network.transmit(packet, incarnation) {
            let Flight { id, arrives, .. } = flight;
            let what = TraceEventKind::Sent { id, to, message: flight.message.clone() };
            records.push(Record { at, node: from, what });
            self.trace_packet(at, from, to, &packet.body, None);
            if let Some(transits) = &mut transits {
                transits.extend(self.transit(&flight, &packet.body));
            }
            self.observer.on_sent(flight, &packet.body, transits.is_some());
            self.network.enqueue(id, arrives, packet);
        }
    }

    /// Describes a packet for slow motion, unless it will be lost or is only a probe.
    fn transit(&self, flight: &Flight, body: &Body) -> Option<MessageTransit> {
        let Flight { from, to, sent, arrives, lost, .. } = *flight;
        let kind = flight.message.kind;
        let method = match body {
            Body::Rpc { method, .. } | Body::RpcBy { method, .. } if from == CLIENT => {
                Some(*method)
            }
            _ => None,
        };
        let is_reply = to == CLIENT && matches!(body, Body::RpcReply { .. });
        // A restarted leader probes its peers' logs with pre-votes, which are not an election.
        let requester = if matches!(body, Body::PeerAnswer { .. }) { to } else { from };
        let is_probe =
            kind == MessageKind::PreVote && self.cluster.nodes.leader() == Some(requester);
        let is_shown = !lost && !is_probe && self.incarnation(to).is_some();
        is_shown.then_some(MessageTransit { sent, arrives, kind, method, is_reply })
    }

    /// Delivers the packets that arrive up to `until`.
    pub(super) fn deliver(&mut self, until: Nanos) -> Arrivals {
        let mut arrivals = Arrivals::default();
        for ((at, id), packet) in self.network.take_arrivals(until) {
            let InFlightPacket { from, to, body, lost, incarnation, sent_at, .. } = packet;
            let mut record = |node, what| arrivals.records.push(Record { at, node, what });
            let loss = match () {
                () if lost => Some(LossReason::Chance),
                () if self.network.links.blocks(from, to, &body) => Some(LossReason::Cut),
                () if self.clients.simulated.is_broken(from, to, &body) => Some(LossReason::Cut),
                () if self.incarnation(to) != Some(incarnation) => Some(LossReason::Down),
                () => None,
            };
            if let Some(why) = loss {
                record(from, TraceEventKind::Lost { id, to, why });
                self.observer.on_lost(id, at);
                if why == LossReason::Cut
                    && let Some(call) = self.clients.simulated.break_call(from, to, &body)
                {
                    self.defer(at + CONNECTION_TIMEOUT, DeferredEffect::CallTimedOut(call));
                }
                if why == LossReason::Down
                    && let Some(body) = refusal(&body)
                {
                    arrivals.refusals.push(Envelope { at, from: to, to: from, body });
                }
                continue;
            }
            arrivals.has_delivered_packet = true;
            record(to, TraceEventKind::Delivered { id, from });
            self.trace_packet(at, from, to, &body, Some(sent_at));
            if is_client(to) {
                if let Some(violation) = self.cluster.checker.on_response(to, &body) {
                    record(from, TraceEventKind::Violation(violation));
                }
                arrivals.for_clients.push(Envelope { at, from, to, body });
                continue;
            }
            self.recording.issued_ids.on_delivered(at, to, incarnation, &body);
            if let Some(node) = self.cluster.nodes.get_mut(to) {
                if grants_vote(&body) {
                    node.record_vote_granted(from);
                }
                node.queue_input(at, Input::Packet { from, body });
            }
        }
        arrivals
    }

    /// The incarnation of the receiver's process, if it has one.
    fn incarnation(&self, to: NodeNumber) -> Option<u32> {
        match self.cluster.nodes.get(to) {
            Some(node) if to != CLIENT => node.has_process().then_some(node.incarnation()),
            _ => self.clients.incarnation(to),
        }
    }

    /// Records a packet as a step of its request. For an arriving packet, `sent` is the time it was
    /// sent. For a packet that is being sent, it is `None`.
    fn trace_packet(
        &mut self,
        at: Nanos,
        from: NodeNumber,
        to: NodeNumber,
        body: &Body,
        sent: Option<Nanos>,
    ) {
        let (client, node) = if is_client(from) { (from, to) } else { (to, from) };
        if !is_client(client) {
            return;
        }
        if client == CLIENT && (from == client) == sent.is_none() {
            self.clients.terminal.on_packet(at, node, body);
        }
        // A health check is not one of the user's requests.
        if let Body::Rpc { method: Method::Health, .. }
        | Body::RpcBy { method: Method::Health, .. } = body
        {
            return;
        }
        let mut command = None;
        if let (Body::Rpc { call, method, data } | Body::RpcBy { call, method, data, .. }, None) =
            (body, sent)
        {
            // The checker has already seen all responses that arrive in this round, even those
            // later than this request. Treating them as earlier is safe: a round is shorter than
            // the minimum message delay, so the nodes sent them before this request.
            self.cluster.checker.on_request((client, *call), *method, data);
            if client == CLIENT {
                command = self.clients.terminal.ui_id_of_call(*call);
            }
        }
        let packet = ClientPacket { at, client, node, is_from_client: from == client, sent, body };
        self.observer.on_client_packet(packet, command);
    }
}

/// The "connection refused" error for a client's packet to a node that is down.
fn refusal(body: &Body) -> Option<Body> {
    let (Body::Rpc { call, .. } | Body::RpcBy { call, .. } | Body::RpcRequest { call, .. }) = body
    else {
        return None;
    };
    Some(Body::RpcEnd { call: *call, error: Some((UNAVAILABLE, CONNECTION_REFUSED.to_owned())) })
}
