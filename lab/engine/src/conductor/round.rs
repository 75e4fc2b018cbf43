//! Runs rounds: picks each span of virtual time and its nodes, and orders their outputs.

use std::collections::BTreeMap;

use coracle_core::trace::{Change, Event, Note, Role};

use super::clients::{self, is_client};
use super::describe::{Description, describe, grants_vote};
use super::logs::is_traced;
use super::nodes::NodeState;
use super::script::{Milestone, Step};
use super::slow_motion::MessageTransit;
use super::{Conductor, Task};
use crate::client::{CONNECTION_REFUSED, ClientProcess, FinishedTask, MembershipChange};
use crate::protocol::{
    Action, Body, CLIENT, ClientCall, Condition, ExitReason, Flight, Input, LabResponse,
    LossReason, MessageKind, Method, Nanos, NodeNumber, PacketId, Record, Report, Speed, StepInput,
    StepOutput, StepUnit, TraceEventKind,
};
use crate::queries::activity::RequestOrigin;

/// gRPC's status code `Unavailable`.
const UNAVAILABLE: u32 = 14;
/// The maximum number of messages reported in one UI frame; the latest ones are kept.
const FRAME_MESSAGES_MAX: usize = 300;
/// The maximum number of open peer calls whose message kinds are tracked.
const TRACKED_CALLS_MAX: usize = 10_000;

/// A packet in flight.
pub(super) struct InFlightPacket {
    pub(super) from: NodeNumber,
    pub(super) to: NodeNumber,
    pub(super) sent_at: Nanos,
    pub(super) body: Body,
    pub(super) kind: MessageKind,
    /// Whether random packet loss drops this packet.
    pub(super) lost: bool,
    /// The receiver's incarnation when the packet was sent. A restarted receiver does not get the
    /// packet.
    incarnation: u32,
}

/// An effect of a round that is deferred by the minimum message delay, and so takes place after the
/// round has ended. Its virtual time therefore does not depend on the length of the rounds.
pub(super) enum DeferredEffect {
    /// The process with this incarnation has exited on its own.
    NodeExited {
        node: NodeNumber,
        incarnation: u32,
        reason: ExitReason,
    },
    MembershipChanged(MembershipChange, Result<(), String>),
    /// The node has started with `--force-new-cluster`.
    ClusterForced(NodeNumber),
    /// A call of a client has lost a packet, and both ends must close it.
    CallTimedOut(clients::CallKey),
    /// `peer` finds that the killed `node` refuses connections.
    PortClosed {
        node: NodeNumber,
        peer: NodeNumber,
    },
}

/// A span of virtual time, shorter than the minimum message delay, in which nodes run in parallel.
#[derive(Default)]
pub(super) struct Round {
    from: Nanos,
    until: Nanos,
    pending_steps: usize,
    outputs: BTreeMap<NodeNumber, StepOutput>,
    failed_nodes: Vec<(NodeNumber, String)>,
    records: Vec<Record>,
    /// The packets that clients sent, and "connection refused" errors from nodes that are down.
    packets: Vec<(Nanos, NodeNumber, NodeNumber, Body)>,
    finished_tasks: Vec<(Nanos, FinishedTask)>,
    has_delivered_packet: bool,
}

impl Round {
    /// Runs a client until the end of the round. `inbox` is sorted by arrival time.
    pub(super) fn run_client(
        &mut self,
        number: NodeNumber,
        client: &mut ClientProcess,
        now: Nanos,
        inbox: Vec<(Nanos, NodeNumber, Body)>,
    ) {
        let mut inbox = inbox.into_iter().peekable();
        let mut at = now;
        loop {
            let next = [inbox.peek().map(|(at, ..)| *at), client.next_deadline(at)];
            let Some(next) = next.into_iter().flatten().min().filter(|at| *at <= self.until) else {
                return;
            };
            at = at.max(next);
            self.finished_tasks.extend(client.run(at).into_iter().map(|end| (at, end)));
            while let Some((_, from, body)) = inbox.next_if(|(time, ..)| *time <= at) {
                client.receive(from, body);
                self.finished_tasks.extend(client.run(at).into_iter().map(|end| (at, end)));
            }
            let packets = client.take_packets();
            self.packets.extend(packets.into_iter().map(|(to, body)| (at, number, to, body)));
        }
    }
}

impl Conductor {
    /// Returns the next tasks for the host, which may run steps of different nodes in parallel.
    /// After reporting all results, the host must call this function again. If the list is empty,
    /// the host must wait for the next tick or request.
    pub fn next_tasks(&mut self) -> Vec<Task> {
        loop {
            if self.round.is_some() {
                return Vec::new();
            }
            if !self.tasks.is_empty() {
                return self.tasks.drain(..).collect();
            }
            // Handle all events at the current time before the user's next action. These include
            // the immediate effects of the previous action.
            let is_idle = self.next_deadline().is_none_or(|due| due > self.now);
            if is_idle && self.check_stop_condition() {
                continue;
            }
            if is_idle && (self.handle_next_request() || self.replay_next_step()) {
                continue;
            }
            if self.apply_next_deferred() {
                continue;
            }
            let steps = match self.next_round_end() {
                Some(until) => self.begin_round(until),
                None if self.advance_to_limit() => continue,
                None => return Vec::new(),
            };
            if !steps.is_empty() {
                return steps;
            }
            self.finish_round();
        }
    }

    /// The time of the next event.
    fn next_deadline(&self) -> Option<Nanos> {
        let packet = self.packets_in_flight.keys().next().map(|(at, _)| *at);
        let nodes = self.nodes.values().filter_map(|node| node.next_deadline());
        let clients = self
            .client
            .next_deadline(self.now)
            .into_iter()
            .chain(self.clients.next_deadline(self.now));
        let others = packet.into_iter().chain(clients).chain(self.next_deferred_time());
        nodes.chain(others).min()
    }

    fn next_deferred_time(&self) -> Option<Nanos> {
        self.deferred.keys().next().map(|(at, _)| *at)
    }

    /// Applies the next deferred effect of an earlier round, unless another event comes first.
    fn apply_next_deferred(&mut self) -> bool {
        let Some(at) = self.next_deferred_time().filter(|at| *at <= self.time_limit()) else {
            return false;
        };
        if self.next_deadline().is_some_and(|due| due < at) {
            return false;
        }
        self.now = self.now.max(at);
        match self.deferred.pop_first() {
            Some((_, DeferredEffect::NodeExited { node, incarnation, reason })) => {
                let is_current =
                    |state: &NodeState| state.has_process() && state.incarnation == incarnation;
                if self.nodes.get(&node).is_some_and(is_current) {
                    self.on_node_exit(node, reason);
                }
            }
            Some((_, DeferredEffect::MembershipChanged(operation, result))) => {
                self.finish_membership_change(operation, result);
                if self.membership_changes.is_empty() {
                    self.script.push(self.now, Step::Reached(Milestone::MembersSettled));
                }
            }
            Some((_, DeferredEffect::ClusterForced(node))) => self.on_cluster_forced(node),
            Some((_, DeferredEffect::PortClosed { node, peer })) => self.on_port_closed(node, peer),
            Some((_, DeferredEffect::CallTimedOut(call))) => self.time_out_call(call),
            None => {}
        }
        self.snapshot_for_diagram(true);
        true
    }

    /// Schedules the deferred effect of an event that happened at `at`.
    pub(super) fn defer(&mut self, at: Nanos, kind: DeferredEffect) {
        self.defer_until(at + self.links.lookahead().max(1), kind);
    }

    pub(super) fn defer_until(&mut self, time: Nanos, kind: DeferredEffect) {
        self.next_deferred_id += 1;
        self.deferred.insert((time, self.next_deferred_id), kind);
    }

    /// Whether all events up to `time`, or up to the time limit if that is earlier, have been
    /// handled.
    pub(super) fn has_reached(&self, time: Nanos) -> bool {
        let is_quiet =
            self.round.is_none() && self.next_deadline().is_none_or(|due| due > self.now);
        is_quiet && self.tasks.is_empty() && self.now >= time.min(self.time_limit())
    }

    pub(super) fn time_limit(&self) -> Nanos {
        let replay = self.replay.as_ref().map(|replay| replay.player.due().max(self.now));
        let paced =
            || self.pacer.limit(self.now).min(self.lesson_pause_time().unwrap_or(Nanos::MAX));
        replay.unwrap_or_else(paced)
    }

    /// The end of the next round, if an event is due before the limit.
    fn next_round_end(&self) -> Option<Nanos> {
        let limit = self.time_limit();
        let first = self.next_deadline().filter(|due| *due <= limit)?.max(self.now);
        if self.pacer.step.is_some() {
            return Some(first);
        }
        let lookahead = self.links.lookahead();
        let end = first.saturating_add(lookahead.saturating_sub(1)).min(limit);
        let later = self.next_deferred_time().map_or(Nanos::MAX, |at| at.saturating_sub(1));
        Some(end.min(later).max(first))
    }

    /// Advances virtual time to the limit, for use when no event is scheduled before it. Returns
    /// whether there is more work to do.
    fn advance_to_limit(&mut self) -> bool {
        let limit = self.time_limit();
        if limit != Nanos::MAX {
            self.now = self.now.max(limit);
        }
        if self.replay.is_some() {
            return true;
        }
        if self.pacer.run.is_some_and(|(_, end)| self.now < end) {
            return false;
        }
        if let Some(id) = self.pacer.end_run(self.now) {
            let response = match self.queries.stop_condition.take() {
                Some(until) => Err(until.timeout_message()),
                None => Ok(LabResponse::Nothing),
            };
            self.respond(id, response);
            return true;
        }
        // No event is scheduled, so cancel the single step. Otherwise the step request or a command
        // would wait forever.
        self.pacer.step = None;
        false
    }

    fn begin_round(&mut self, until: Nanos) -> Vec<Task> {
        let mut round = Round { from: self.now, until, ..Round::default() };
        let mut inbox = Vec::new();
        self.deliver(&mut round, &mut inbox);
        self.run_clients(&mut round, inbox);
        let (from, mut steps) = (self.now, Vec::new());
        for node in self.nodes.values_mut() {
            if node.next_deadline().is_some_and(|due| due <= until) {
                let mut inputs = node.take_inputs(until);
                inputs.sort_by_key(|(at, _)| *at);
                let input = StepInput { from, inputs, until };
                steps.push(Task::Step { node: node.number, input });
            }
        }
        round.pending_steps = steps.len();
        self.round = Some(round);
        steps
    }

    /// Delivers the packets that arrive in the round.
    fn deliver(
        &mut self,
        round: &mut Round,
        inbox: &mut Vec<(Nanos, NodeNumber, NodeNumber, Body)>,
    ) {
        let later = self.packets_in_flight.split_off(&(round.until.saturating_add(1), 0));
        for ((at, id), packet) in std::mem::replace(&mut self.packets_in_flight, later) {
            self.arrival_times.remove(&id);
            let InFlightPacket { from, to, body, lost, incarnation, sent_at, .. } = packet;
            let loss = match () {
                () if lost => Some(LossReason::Chance),
                () if self.links.blocks(from, to, &body) => Some(LossReason::Cut),
                () if self.clients.is_broken(from, to, &body) => Some(LossReason::Cut),
                () if self.incarnation(to) != Some(incarnation) => Some(LossReason::Down),
                () => None,
            };
            if let Some(why) = loss {
                round.records.push(Record {
                    at,
                    node: from,
                    what: TraceEventKind::Lost { id, to, why },
                });
                self.report_lost(id, at);
                match why {
                    LossReason::Cut => self.break_connection(at, from, to, &body),
                    _ => refuse_connection(round, at, (from, to), &body, why),
                }
                continue;
            }
            round.has_delivered_packet = true;
            round.records.push(Record {
                at,
                node: to,
                what: TraceEventKind::Delivered { id, from },
            });
            self.trace_packet(at, from, to, &body, Some(sent_at));
            if is_client(to) {
                if let Some(violation) = self.checker.on_response(to, &body) {
                    round.records.push(Record {
                        at,
                        node: from,
                        what: TraceEventKind::Violation(violation),
                    });
                }
                inbox.push((at, to, from, body));
                continue;
            }
            let granted = grants_vote(&body);
            self.issued_ids.on_delivered(at, to, incarnation, &body);
            if let Some(node) = self.nodes.get_mut(&to) {
                if granted {
                    node.record_vote_granted(from);
                }
                node.inputs.push((at, Input::Packet { from, body }));
            }
        }
    }

    /// The incarnation of the receiver's process, if it has one.
    fn incarnation(&self, to: NodeNumber) -> Option<u32> {
        match self.nodes.get(&to) {
            _ if to == CLIENT => Some(0),
            Some(node) => node.has_process().then_some(node.incarnation),
            None => self.clients.incarnation(to),
        }
    }

    /// Stores the output of a node's step.
    pub fn on_step_output(&mut self, node: NodeNumber, output: StepOutput) {
        let Some(round) = &mut self.round else { return };
        round.outputs.insert(node, output);
        round.pending_steps -= 1;
        if round.pending_steps == 0 {
            self.finish_round();
        }
    }

    /// Records that the node's process failed for a reason outside the experiment.
    pub fn on_process_failure(&mut self, node: NodeNumber, reason: String) {
        let Some(round) = &mut self.round else { return };
        round.failed_nodes.push((node, reason));
        round.pending_steps -= 1;
        if round.pending_steps == 0 {
            self.finish_round();
        }
    }

    /// Sorts the outputs of the round, adds the records to the trace, and sends the packets.
    fn finish_round(&mut self) {
        let Some(round) = self.round.take() else { return };
        let Round {
            from,
            until,
            outputs,
            failed_nodes,
            mut records,
            mut packets,
            finished_tasks,
            has_delivered_packet,
            ..
        } = round;
        self.now = until;
        let mut stopped = Vec::new();
        for (node, output) in outputs {
            let StepOutput { packets: sent, events, callers, log, next, status } = output;
            self.process_logs.write(node, log);
            let mut callers = callers.into_iter().peekable();
            let is_end = |(_, event): &&(Nanos, Event)| matches!(event, Event::Stopped { .. });
            let end = events.iter().find(is_end).map_or(from, |(at, _)| *at);
            packets.extend(sent.into_iter().map(|p| (p.at, node, p.to, p.body)));
            for (index, (at, event)) in events.into_iter().enumerate() {
                let caller = callers.next_if(|(of, _)| *of as usize == index);
                self.trace_event(at, node, &event, caller.map(|(_, caller)| caller));
                self.observe_event(node, at, &event, &mut records);
                if is_traced(&event) {
                    records.push(Record { at, node, what: TraceEventKind::Node(event) });
                }
            }
            let Some(state) = self.nodes.get_mut(&node) else { continue };
            if !state.has_process() {
                continue;
            }
            state.next_timer = next;
            self.highest_commit = self.highest_commit.max(status.commit);
            self.highest_revision = self.highest_revision.max(status.revision);
            if status.store_hash.is_some() || state.condition == Condition::Starting {
                self.pending_hashes.remove(&node);
            }
            if let Some(reason) = state.update_status(status) {
                self.pending_hashes.remove(&node);
                let incarnation = state.incarnation;
                stopped.push((end, DeferredEffect::NodeExited { node, incarnation, reason }));
            }
        }
        packets.sort_by_key(|(at, from, ..)| (*at, *from));
        for (at, from, to, body) in packets {
            self.send(at, from, to, body, &mut records);
        }
        records.sort_by_key(|record| (record.at, record.node));
        records.into_iter().for_each(|record| self.push_record(record));
        for (at, kind) in stopped {
            self.defer(at, kind);
        }
        for (node, reason) in failed_nodes {
            self.pending_hashes.remove(&node);
            // This cannot fail: the node exists, because it has just run.
            let _ = self.act(Action::Failed { node, reason });
        }
        self.on_client_tasks_finished(finished_tasks);
        self.snapshot_for_diagram(false);
        self.respond_to_hash_requests();
        match self.pacer.step {
            Some(StepUnit::Event) => self.pacer.step = None,
            Some(StepUnit::Message) if has_delivered_packet => self.pacer.step = None,
            _ => {}
        }
    }

    fn observe_event(
        &mut self,
        node: NodeNumber,
        at: Nanos,
        event: &Event,
        records: &mut Vec<Record>,
    ) {
        if let (Event::Voted { term, candidate, .. }, Some(state)) =
            (event, self.nodes.get_mut(&node))
        {
            state.record_vote_cast(*term, *candidate);
        }
        match event {
            Event::Role { role: Role::Leader, .. } => {
                self.script.push(at, Step::Reached(Milestone::Elected(node)));
            }
            Event::Note(Note::Entry { change: Change::MemberAdd { id, .. }, .. }) => {
                self.issued_ids.on_member_added(*id, at);
            }
            _ => {}
        }
        self.logs.on_event(node, event);
        // Skip `ElectionTimeout`: it occurs at every heartbeat, and conditions cannot depend on it.
        if !matches!(event, Event::ElectionTimeout { .. }) {
            self.queries.request_recheck();
        }
        // A forced node leaves the history that the checker knows.
        if self.nodes.get(&node).is_some_and(|state| state.force_new_cluster) {
            if matches!(event, Event::Started { .. }) {
                self.defer(at, DeferredEffect::ClusterForced(node));
            }
        } else if let Some(violation) = self.checker.on_event(node, event) {
            records.push(Record { at, node, what: TraceEventKind::Violation(violation) });
        }
    }

    /// Sends a packet: the network decides whether and when it arrives.
    pub(super) fn send(
        &mut self,
        at: Nanos,
        from: NodeNumber,
        to: NodeNumber,
        body: Body,
        records: &mut Vec<Record>,
    ) {
        let body = self.rules.apply(body);
        let delivery = self.links.transmit(at, (from, to), &body);
        let request_kind = self.kind_of_call(from, to, &body);
        let described = describe(&body, request_kind);
        self.track_call(from, to, &body, described.message.kind);
        let arrives = at + delivery.delay;
        if let (Some(second), true) = (delivery.duplicate, may_be_duplicated(&body)) {
            let id = self.enqueue_packet(
                at,
                at + second,
                from,
                to,
                body.clone(),
                delivery.lost,
                &described,
            );
            let kind = TraceEventKind::Sent { id, to, message: described.message.clone() };
            records.push(Record { at, node: from, what: kind });
        }
        let id = self.enqueue_packet(at, arrives, from, to, body, delivery.lost, &described);
        let message = described.message;
        records.push(Record { at, node: from, what: TraceEventKind::Sent { id, to, message } });
    }

    #[allow(clippy::too_many_arguments)] // The arguments are the fields of a packet.
    fn enqueue_packet(
        &mut self,
        sent_at: Nanos,
        arrives: Nanos,
        from: NodeNumber,
        to: NodeNumber,
        body: Body,
        lost: bool,
        described: &Description,
    ) -> PacketId {
        let Description { message, raft } = described.clone();
        let id = self.next_packet;
        self.next_packet += 1;
        let incarnation = match self.nodes.get(&to) {
            Some(node) => node.incarnation,
            None => self.clients.incarnation(to).unwrap_or(0),
        };
        self.trace_packet(sent_at, from, to, &body, None);
        let is_stopped = self.links.blocks(from, to, &body);
        let packet =
            InFlightPacket { from, to, sent_at, body, kind: message.kind, lost, incarnation };
        let label = self.label_and_pace(&packet, arrives, lost || is_stopped);
        self.arrival_times.insert(id, arrives);
        if self.sent_messages.len() == FRAME_MESSAGES_MAX {
            self.sent_messages.pop_front();
        }
        let lost = lost || is_stopped;
        let flight = Flight { id, from, to, sent: sent_at, arrives, message, raft, label, lost };
        if let Some(recorder) = &mut self.recorder {
            recorder.diagram.on_sent(&flight, &packet.body);
        }
        self.packets_in_flight.insert((arrives, id), packet);
        self.sent_messages.push_back(flight);
        id
    }

    /// Slows time down for a packet that the user should be able to follow. Returns its label.
    fn label_and_pace(&mut self, packet: &InFlightPacket, arrives: Nanos, is_lost: bool) -> String {
        if self.recorder.is_none() || self.pacer.is_free_running() {
            return String::new();
        }
        let InFlightPacket { from, to, sent_at, kind, ref body, .. } = *packet;
        let method = match body {
            Body::Rpc { method, .. } | Body::RpcBy { method, .. } if from == CLIENT => {
                Some(*method)
            }
            _ => None,
        };
        let is_reply = to == CLIENT && matches!(body, Body::RpcReply { .. });
        // A restarted leader probes its peers' logs with pre-votes, which are not an election.
        let requester = if matches!(body, Body::PeerAnswer { .. }) { to } else { from };
        let is_probe = kind == MessageKind::PreVote && self.leader() == Some(requester);
        if !is_lost && !is_probe && self.incarnation(to).is_some() {
            self.pacer.slow_down_for(
                &MessageTransit { sent: sent_at, arrives, kind, method, is_reply },
                self.now,
            );
        }
        self.recorder.as_mut().map(|it| it.label((from, to), kind, body)).unwrap_or_default()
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
            self.report_packet(at, node, body);
        }
        // A health check is not one of the user's requests.
        if let Body::Rpc { method: Method::Health, .. }
        | Body::RpcBy { method: Method::Health, .. } = body
        {
            return;
        }
        match (&mut self.recorder, sent) {
            (Some(recorder), None) if from == client => recorder.on_packet_sent(at, client, body),
            (Some(recorder), Some(_)) if to == client => {
                recorder.on_packet_received(at, client, body)
            }
            _ => {}
        }
        match (body, sent) {
            (Body::Rpc { call, method, data } | Body::RpcBy { call, method, data, .. }, None) => {
                // The checker has already seen all responses that arrive in this round, even those
                // later than this request. Treating them as earlier is safe: a round is shorter
                // than the minimum message delay, so the nodes sent them before this request.
                self.checker.on_request((client, *call), *method, data);
                let own = if client == CLIENT { self.client.command_of(*call) } else { None };
                let command = own.and_then(|own| self.command_ids.get(&own).copied());
                self.request_tracer.on_request(at, (client, *call), node, *method, command);
                if let Some(recorder) = &mut self.recorder {
                    recorder.on_request(
                        *call,
                        RequestOrigin { client, command, node, at },
                        *method,
                        data,
                    );
                }
            }
            (Body::RpcReply { call, .. }, Some(sent)) => {
                self.request_tracer.on_watch_delivery(at, (client, *call), sent);
                self.request_tracer.on_packet(at, (client, node), body, false);
            }
            _ => self.request_tracer.on_packet(at, (client, node), body, sent.is_none()),
        }
    }

    fn trace_event(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        event: &Event,
        caller: Option<ClientCall>,
    ) {
        let nodes = &self.nodes;
        let number_of = |member: u64| {
            nodes.values().find(|node| node.status.member == member).map(|node| node.number)
        };
        self.request_tracer.on_event(at, node, event, caller, number_of);
        if let Some(recorder) = &mut self.recorder {
            recorder.diagram.on_event(at, node, event);
            recorder.entry_labels.on_event(node, event, caller);
        }
    }

    /// Reports a lost message to the web UI, unless the frame already has too many.
    fn report_lost(&mut self, id: PacketId, at: Nanos) {
        if self.lost_messages.len() < FRAME_MESSAGES_MAX {
            self.lost_messages.push((id, at));
        }
    }

    pub(super) fn drop_message(&mut self, id: PacketId) {
        let Some(arrives) = self.arrival_times.remove(&id) else { return };
        if let Some(packet) = self.packets_in_flight.remove(&(arrives, id)) {
            self.report_lost(id, self.now);
            let kind = TraceEventKind::Lost { id, to: packet.to, why: LossReason::Visitor };
            self.record(packet.from, kind);
        }
    }

    pub(super) fn delay_message(&mut self, id: PacketId, by: Nanos) {
        let Some(arrives) = self.arrival_times.get_mut(&id) else { return };
        if let Some(packet) = self.packets_in_flight.remove(&(*arrives, id)) {
            *arrives += by;
            self.delayed_messages.push((id, *arrives));
            self.packets_in_flight.insert((*arrives, id), packet);
        }
    }

    /// Handles a node process that has exited on its own.
    fn on_node_exit(&mut self, node: NodeNumber, reason: ExitReason) {
        match reason {
            ExitReason::Removed => {
                self.crash(node, Condition::Removed);
                self.remove_node(node);
            }
            ExitReason::Damaged => {
                self.crash(node, Condition::Down);
                self.spawn(node, None);
            }
            ExitReason::Failed(reason) => self.crash(node, Condition::Stopped(reason)),
        }
    }

    fn on_client_tasks_finished(&mut self, ended: Vec<(Nanos, FinishedTask)>) {
        let reported = self.reports.len();
        for report in self.client.take_reports() {
            let ui_id = |id: &u64| self.command_ids.get(id).copied();
            let translated = match report {
                Report::Output { id, stream, data } => {
                    ui_id(&id).map(|id| Report::Output { id, stream, data })
                }
                Report::File { id, name, data } => {
                    ui_id(&id).map(|id| Report::File { id, name, data })
                }
                Report::Exit { id, code } => ui_id(&id).map(|id| Report::Exit { id, code }),
                other => Some(other),
            };
            self.reports.extend(translated);
        }
        if self.reports.len() > reported {
            self.reports.push(Report::CommandsAt(self.now));
        }
        for (at, end) in ended {
            match end {
                FinishedTask::Command { id } => {
                    self.script.push(at, Step::Reached(Milestone::Exited(id)));
                    self.exited_command_ids.extend(self.command_ids.remove_entry(&id));
                    self.pacer.advancing_commands.remove(&id);
                    if self.pacer.advancing_commands.is_empty() && self.pacer.is_paused() {
                        self.pacer.set_speed(Speed::Paused, self.now);
                    }
                }
                FinishedTask::Operation(operation, result) => {
                    self.defer(at, DeferredEffect::MembershipChanged(operation, result));
                }
            }
        }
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

/// Sends a client "connection refused" if its packet was lost because the node is down.
fn refuse_connection(
    round: &mut Round,
    at: Nanos,
    (client, node): (NodeNumber, NodeNumber),
    body: &Body,
    why: LossReason,
) {
    let (Body::Rpc { call, .. } | Body::RpcBy { call, .. } | Body::RpcRequest { call, .. }) = body
    else {
        return;
    };
    if why == LossReason::Down {
        let error = Some((UNAVAILABLE, CONNECTION_REFUSED.to_owned()));
        let body = Body::RpcEnd { call: *call, error };
        round.packets.push((at, node, client, body));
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
