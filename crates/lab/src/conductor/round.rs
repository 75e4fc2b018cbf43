//! Rounds: determines the next period of time, the nodes that run in it, and the order of their
//! outputs.

use std::collections::BTreeMap;

use coracle_core::trace::Event;

use super::clients::{self, is_client};
use super::describe::{Description, describe, grants_vote};
use super::logs::is_line;
use super::nodes::NodeState;
use super::replay::Replay;
use super::slow_motion::Transit;
use super::{Conductor, Task};
use crate::client::{ClientProcess, Ended, Operation, REFUSED};
use crate::looks::activity::Origin;
use crate::protocol::{
    Action, Answer, Body, CLIENT, ClientCall, Condition, Flight, Input, Loss, MessageKind, Nanos,
    NodeNumber, PacketId, Record, Report, Speed, Step, StepInput, StepOutput, Stopped, What,
};

/// gRPC's status code `Unavailable`.
const UNAVAILABLE: u32 = 14;
/// The maximum number of messages in a frame; the latest ones are kept.
const FLIGHTS_PER_FRAME: usize = 300;
/// The maximum number of open calls whose kinds are stored.
const REMEMBERED_CALLS: usize = 10_000;

/// A packet that has not arrived.
pub(super) struct Parcel {
    pub(super) from: NodeNumber,
    pub(super) to: NodeNumber,
    pub(super) sent: Nanos,
    pub(super) body: Body,
    pub(super) kind: MessageKind,
    /// Whether the network loses it by chance.
    pub(super) lost: bool,
    /// The receiver's process when the packet was sent. The process that replaces it does not get
    /// the packet.
    incarnation: u32,
}

/// A consequence of a round. It takes effect after the duration of the fastest message, which is
/// after the end of the round. The time therefore does not depend on the length of the rounds.
pub(super) enum Later {
    /// The process with this incarnation has stopped by itself.
    Stopped {
        node: NodeNumber,
        incarnation: u32,
        reason: Stopped,
    },
    Operated(Operation, Result<(), String>),
    /// A call of a client has lost a packet, and both ends must close it.
    Silent(clients::Call),
}

/// A period of time in which nodes run.
pub(super) struct Round {
    from: Nanos,
    until: Nanos,
    waiting: usize,
    outputs: BTreeMap<NodeNumber, StepOutput>,
    died: Vec<(NodeNumber, String)>,
    records: Vec<Record>,
    /// Packets that clients sent, and refusals for nodes that do not run.
    packets: Vec<(Nanos, NodeNumber, NodeNumber, Body)>,
    ended: Vec<(Nanos, Ended)>,
    delivered: bool,
}

impl Round {
    /// Runs a client until the end of the round. `mail` is in the order of time.
    pub(super) fn run_client(
        &mut self,
        number: NodeNumber,
        client: &mut ClientProcess,
        now: Nanos,
        mail: Vec<(Nanos, NodeNumber, Body)>,
    ) {
        let mut mail = mail.into_iter().peekable();
        let mut at = now;
        loop {
            let next = [mail.peek().map(|(at, ..)| *at), client.next(at)];
            let Some(next) = next.into_iter().flatten().min().filter(|at| *at <= self.until) else {
                return;
            };
            at = at.max(next);
            self.ended.extend(client.run(at).into_iter().map(|end| (at, end)));
            while let Some((_, from, body)) = mail.next_if(|(time, ..)| *time <= at) {
                client.receive(from, body);
                self.ended.extend(client.run(at).into_iter().map(|end| (at, end)));
            }
            let packets = client.packets();
            self.packets.extend(packets.into_iter().map(|(to, body)| (at, number, to, body)));
        }
    }
}

impl Conductor {
    /// The next tasks for the host, which may run steps of different nodes in parallel. When it has
    /// reported all results, it must call this function again. An empty list means that it must
    /// wait for the next tick or request.
    pub fn next_tasks(&mut self) -> Vec<Task> {
        loop {
            if self.round.is_some() {
                return Vec::new();
            }
            if !self.tasks.is_empty() {
                return self.tasks.drain(..).collect();
            }
            // Events that are due now come before the visitor's next action, and the immediate
            // consequences of an action come before the next one.
            let quiet = self.due().is_none_or(|due| due > self.now);
            if quiet && self.judge_until() {
                continue;
            }
            if quiet && (self.carry_out_a_request() || self.replay_an_action()) {
                continue;
            }
            if self.carry_out_later() {
                continue;
            }
            let steps = match self.next_window() {
                Some(until) => self.begin_round(until),
                None if self.reach_limit() => continue,
                None => return Vec::new(),
            };
            if !steps.is_empty() {
                return steps;
            }
            self.finish_round();
        }
    }

    /// The time of the next event.
    fn due(&self) -> Option<Nanos> {
        let packet = self.parcels.keys().next().map(|(at, _)| *at);
        let nodes = self.nodes.values().filter_map(|node| node.due());
        let clients = self.client.next(self.now).into_iter().chain(self.clients.next(self.now));
        let others = packet.into_iter().chain(clients).chain(self.due_later());
        nodes.chain(others).min()
    }

    fn due_later(&self) -> Option<Nanos> {
        self.later.keys().next().map(|(at, _)| *at)
    }

    /// Carries out the next consequence of an earlier round, unless another event comes first.
    fn carry_out_later(&mut self) -> bool {
        let Some(at) = self.due_later().filter(|at| *at <= self.limit()) else { return false };
        if self.due().is_some_and(|due| due < at) {
            return false;
        }
        self.now = self.now.max(at);
        match self.later.pop_first() {
            Some((_, Later::Stopped { node, incarnation, reason })) => {
                let is_there =
                    |state: &NodeState| state.has_process() && state.incarnation == incarnation;
                if self.nodes.get(&node).is_some_and(is_there) {
                    self.node_stopped(node, reason);
                }
            }
            Some((_, Later::Operated(operation, result))) => self.operated(operation, result),
            Some((_, Later::Silent(call))) => self.give_up(call),
            None => {}
        }
        self.chart_moment(true);
        true
    }

    /// Schedules the consequence of an event at `at`.
    pub(super) fn follow_up(&mut self, at: Nanos, what: Later) {
        self.next_later += 1;
        self.later.insert((at + self.links.lookahead().max(1), self.next_later), what);
    }

    /// Whether all events up to `time` are handled, or all before an earlier limit.
    pub(super) fn has_reached(&self, time: Nanos) -> bool {
        let is_quiet = self.round.is_none() && self.due().is_none_or(|due| due > self.now);
        is_quiet && self.tasks.is_empty() && self.now >= time.min(self.limit())
    }

    pub(super) fn limit(&self) -> Nanos {
        let replay = self.replay.as_ref().map(Replay::limit);
        let paced = || self.pace.limit(self.now).min(self.standstill().unwrap_or(Nanos::MAX));
        replay.unwrap_or_else(paced)
    }

    /// The end of the next round, if an event is due before the limit.
    fn next_window(&self) -> Option<Nanos> {
        let limit = self.limit();
        let first = self.due().filter(|due| *due <= limit)?.max(self.now);
        if self.pace.step.is_some() {
            return Some(first);
        }
        let lookahead = self.links.lookahead();
        let end = first.saturating_add(lookahead.saturating_sub(1)).min(limit);
        let later = self.due_later().map_or(Nanos::MAX, |at| at.saturating_sub(1));
        Some(end.min(later).max(first))
    }

    /// Advances time to its limit, because no event is due before. Returns whether this has a
    /// consequence.
    fn reach_limit(&mut self) -> bool {
        let limit = self.limit();
        if limit != Nanos::MAX {
            self.now = self.now.max(limit);
        }
        if let Some(replay) = &self.replay {
            if replay.has_actions() {
                return self.now >= limit;
            }
            self.end_replay();
            return true;
        }
        if self.pace.run.is_some_and(|(_, end)| self.now < end) {
            return false;
        }
        if let Some(id) = self.pace.end_run(self.now) {
            let answer = match self.looks.until.take() {
                Some(until) => Err(until.missed()),
                None => Ok(Answer::Nothing),
            };
            self.answer(id, answer);
            return true;
        }
        // If there are no events at all, a step or a command would otherwise wait for ever.
        self.pace.step = None;
        false
    }

    fn begin_round(&mut self, until: Nanos) -> Vec<Task> {
        let mut round = Round {
            from: self.now,
            until,
            waiting: 0,
            outputs: BTreeMap::new(),
            died: Vec::new(),
            records: Vec::new(),
            packets: Vec::new(),
            ended: Vec::new(),
            delivered: false,
        };
        let mut mail = Vec::new();
        self.deliver(&mut round, &mut mail);
        self.run_clients(&mut round, mail);
        let (from, mut steps) = (self.now, Vec::new());
        for node in self.nodes.values_mut() {
            if node.due().is_some_and(|due| due <= until) {
                let mut inputs = node.take_inputs(until);
                inputs.sort_by_key(|(at, _)| *at);
                let input = StepInput { from, inputs, until };
                steps.push(Task::Step { node: node.number, input });
            }
        }
        round.waiting = steps.len();
        self.round = Some(round);
        steps
    }

    /// Delivers the packets that arrive in the round.
    fn deliver(
        &mut self,
        round: &mut Round,
        mail: &mut Vec<(Nanos, NodeNumber, NodeNumber, Body)>,
    ) {
        let later = self.parcels.split_off(&(round.until.saturating_add(1), 0));
        for ((at, id), parcel) in std::mem::replace(&mut self.parcels, later) {
            self.flights.remove(&id);
            let Parcel { from, to, body, lost, incarnation, sent, .. } = parcel;
            let loss = match () {
                () if lost => Some(Loss::Chance),
                () if self.links.stops(from, to, &body) => Some(Loss::Cut),
                () if self.clients.is_broken(from, to, &body) => Some(Loss::Cut),
                () if self.incarnation(to) != Some(incarnation) => Some(Loss::Down),
                () => None,
            };
            if let Some(why) = loss {
                round.records.push(Record { at, node: from, what: What::Lost { id, to, why } });
                self.note_lost(id, at);
                match why {
                    Loss::Cut => self.break_connection(at, from, to, &body),
                    _ => refuse(round, at, (from, to), &body, why),
                }
                continue;
            }
            round.delivered = true;
            round.records.push(Record { at, node: to, what: What::Delivered { id, from } });
            self.follow_packet(at, from, to, &body, Some(sent));
            if is_client(to) {
                if let Some(violation) = self.checker.answered(to, &body) {
                    round.records.push(Record { at, node: from, what: What::Violation(violation) });
                }
                mail.push((at, to, from, body));
                continue;
            }
            let granted = grants_vote(&body);
            if let Some(node) = self.nodes.get_mut(&to) {
                if granted {
                    node.note_vote_granted(from);
                }
                node.inputs.push((at, Input::Packet { from, body }));
            }
        }
    }

    /// The number of the receiver's process, if it has one.
    fn incarnation(&self, to: NodeNumber) -> Option<u32> {
        match self.nodes.get(&to) {
            _ if to == CLIENT => Some(0),
            Some(node) => Some(node.incarnation).filter(|_| node.has_process()),
            None => self.clients.incarnation(to),
        }
    }

    /// Stores the output of a node's step.
    pub fn stepped(&mut self, node: NodeNumber, output: StepOutput) {
        let Some(round) = &mut self.round else { return };
        round.outputs.insert(node, output);
        round.waiting -= 1;
        if round.waiting == 0 {
            self.finish_round();
        }
    }

    /// Stores that the node's process failed for a reason outside of the experiment.
    pub fn died(&mut self, node: NodeNumber, reason: String) {
        let Some(round) = &mut self.round else { return };
        round.died.push((node, reason));
        round.waiting -= 1;
        if round.waiting == 0 {
            self.finish_round();
        }
    }

    /// Sorts the outputs of the round, adds the records to the trace, and sends the packets.
    fn finish_round(&mut self) {
        let Some(round) = self.round.take() else { return };
        let Round {
            from, until, outputs, died, mut records, mut packets, ended, delivered, ..
        } = round;
        self.now = until;
        let mut stopped = Vec::new();
        for (node, output) in outputs {
            let StepOutput { packets: sent, events, callers, log, next, status } = output;
            self.journal.write(node, log);
            let mut callers = callers.into_iter().peekable();
            let is_end = |(_, event): &&(Nanos, Event)| matches!(event, Event::Stopped { .. });
            let end = events.iter().find(is_end).map_or(from, |(at, _)| *at);
            packets.extend(sent.into_iter().map(|p| (p.at, node, p.to, p.body)));
            for (place, (at, event)) in events.into_iter().enumerate() {
                let caller = callers.next_if(|(of, _)| *of as usize == place);
                self.follow_event(at, node, &event, caller.map(|(_, caller)| caller));
                self.look_at(node, at, &event, &mut records);
                if is_line(&event) {
                    records.push(Record { at, node, what: What::Node(event) });
                }
            }
            let Some(state) = self.nodes.get_mut(&node) else { continue };
            if !state.has_process() {
                continue;
            }
            state.next = next;
            self.highest_commit = self.highest_commit.max(status.commit);
            if status.store_hash.is_some() || state.condition == Condition::Starting {
                self.hashes.remove(&node);
            }
            if let Some(reason) = state.take_status(status) {
                self.hashes.remove(&node);
                let incarnation = state.incarnation;
                stopped.push((end, Later::Stopped { node, incarnation, reason }));
            }
        }
        packets.sort_by_key(|(at, from, ..)| (*at, *from));
        for (at, from, to, body) in packets {
            self.send(at, from, to, body, &mut records);
        }
        records.sort_by_key(|record| (record.at, record.node));
        records.into_iter().for_each(|record| self.tell(record));
        for (at, what) in stopped {
            self.follow_up(at, what);
        }
        for (node, reason) in died {
            self.hashes.remove(&node);
            // The node exists, because it has just run.
            let _ = self.act(Action::Failed { node, reason });
        }
        self.client_ended(ended);
        self.chart_moment(false);
        self.answer_hashes();
        match self.pace.step {
            Some(Step::Event) => self.pace.step = None,
            Some(Step::Message) if delivered => self.pace.step = None,
            _ => {}
        }
    }

    fn look_at(&mut self, node: NodeNumber, at: Nanos, event: &Event, records: &mut Vec<Record>) {
        if let (Event::Voted { term, candidate, .. }, Some(state)) =
            (event, self.nodes.get_mut(&node))
        {
            state.note_voted(*term, *candidate);
        }
        self.logs.look(node, event);
        // This event occurs at every heartbeat, and conditions cannot depend on it.
        if !matches!(event, Event::ElectionTimeout { .. }) {
            self.looks.stir();
        }
        if let Some(violation) = self.checker.look(node, event) {
            records.push(Record { at, node, what: What::Violation(violation) });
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
        let fate = self.links.transmit(at, (from, to), &body);
        let asked = self.kind_of_call(from, to, &body);
        let described = describe(&body, asked);
        self.remember_call(from, to, &body, described.message.kind);
        let arrives = at + fate.delay;
        if let (Some(second), true) = (fate.duplicate, may_be_duplicated(&body)) {
            let id = self.launch(at, at + second, from, to, body.clone(), fate.lost, &described);
            let what = What::Sent { id, to, message: described.message.clone() };
            records.push(Record { at, node: from, what });
        }
        let id = self.launch(at, arrives, from, to, body, fate.lost, &described);
        let message = described.message;
        records.push(Record { at, node: from, what: What::Sent { id, to, message } });
    }

    #[allow(clippy::too_many_arguments)] // A packet is what it is.
    fn launch(
        &mut self,
        sent: Nanos,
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
        self.follow_packet(sent, from, to, &body, None);
        let is_stopped = self.links.stops(from, to, &body);
        let parcel = Parcel { from, to, sent, body, kind: message.kind, lost, incarnation };
        let label = self.present(&parcel, arrives, lost || is_stopped);
        self.flights.insert(id, arrives);
        if self.sent.len() == FLIGHTS_PER_FRAME {
            self.sent.pop_front();
        }
        let lost = lost || is_stopped;
        let flight = Flight { id, from, to, sent, arrives, message, raft, label, lost };
        if let Some(recorder) = &mut self.recorder {
            recorder.chart.sent(&flight, &parcel.body);
        }
        self.parcels.insert((arrives, id), parcel);
        self.sent.push_back(flight);
        id
    }

    /// Slows time down for a packet that the visitor should follow. Returns its label.
    fn present(&mut self, parcel: &Parcel, arrives: Nanos, is_lost: bool) -> String {
        if self.recorder.is_none() || self.pace.is_racing() {
            return String::new();
        }
        let Parcel { from, to, sent, kind, ref body, .. } = *parcel;
        let method = match body {
            Body::Rpc { method, .. } | Body::RpcBy { method, .. } if from == CLIENT => {
                Some(*method)
            }
            _ => None,
        };
        let is_reply = to == CLIENT && matches!(body, Body::RpcReply { .. });
        // A restarted leader compares logs with pre-votes, which are no election.
        let asker = if matches!(body, Body::PeerAnswer { .. }) { to } else { from };
        let is_probe = kind == MessageKind::PreVote && self.leader() == Some(asker);
        if !is_lost && !is_probe && self.incarnation(to).is_some() {
            self.pace.follow(&Transit { sent, arrives, kind, method, is_reply }, self.now);
        }
        self.recorder.as_mut().map(|it| it.label((from, to), kind, body)).unwrap_or_default()
    }

    /// Records a packet as a step of its request. `sent` is the time of sending for a packet that
    /// arrives, and `None` for one that is sent now.
    fn follow_packet(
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
        match (&mut self.recorder, sent) {
            (Some(recorder), None) if from == client => recorder.sent(at, client, body),
            (Some(recorder), Some(_)) if to == client => recorder.received(at, client, body),
            _ => {}
        }
        match (body, sent) {
            (Body::Rpc { call, method, data } | Body::RpcBy { call, method, data, .. }, None) => {
                // The checker has already received all answers that arrive in this round. That is
                // correct, because the nodes sent them before this request: a round is shorter than
                // the fastest packet.
                self.checker.asked((client, *call), *method, data);
                let own = if client == CLIENT { self.client.command_of(*call) } else { None };
                let command = own.and_then(|own| self.commands.get(&own).copied());
                self.followed.sent(at, (client, *call), node, *method, command);
                if let Some(recorder) = &mut self.recorder {
                    recorder.asked(*call, Origin { client, command, node, at }, *method, data);
                }
            }
            (Body::RpcReply { call, .. }, Some(sent)) => {
                self.followed.heard(at, (client, *call), sent);
                self.followed.passed(at, (client, node), body, false);
            }
            _ => self.followed.passed(at, (client, node), body, sent.is_none()),
        }
    }

    fn follow_event(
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
        self.followed.look(at, node, event, caller, number_of);
        if let Some(recorder) = &mut self.recorder {
            recorder.chart.look(at, node, event);
            recorder.entries.look(node, event, caller);
        }
    }

    /// Reports a lost message to the page, unless the frame contains too many.
    fn note_lost(&mut self, id: PacketId, at: Nanos) {
        if self.lost.len() < FLIGHTS_PER_FRAME {
            self.lost.push((id, at));
        }
    }

    pub(super) fn drop_message(&mut self, id: PacketId) {
        let Some(arrives) = self.flights.remove(&id) else { return };
        if let Some(parcel) = self.parcels.remove(&(arrives, id)) {
            self.note_lost(id, self.now);
            let what = What::Lost { id, to: parcel.to, why: Loss::Visitor };
            self.record(parcel.from, what);
        }
    }

    pub(super) fn delay_message(&mut self, id: PacketId, by: Nanos) {
        let Some(arrives) = self.flights.get_mut(&id) else { return };
        if let Some(parcel) = self.parcels.remove(&(*arrives, id)) {
            *arrives += by;
            self.delayed.push((id, *arrives));
            self.parcels.insert((*arrives, id), parcel);
        }
    }

    /// Handles the end of a process that has stopped by itself.
    fn node_stopped(&mut self, node: NodeNumber, reason: Stopped) {
        match reason {
            Stopped::Removed => {
                self.crash(node, Condition::Removed);
                self.forget(node);
            }
            Stopped::Damaged => {
                self.crash(node, Condition::Down);
                self.spawn(node, None);
            }
            Stopped::Failed(reason) => self.crash(node, Condition::Stopped(reason)),
        }
    }

    fn client_ended(&mut self, ended: Vec<(Nanos, Ended)>) {
        for report in self.client.reports() {
            let page = |id: &u64| self.commands.get(id).copied();
            let translated = match report {
                Report::Output { id, stream, data } => {
                    page(&id).map(|id| Report::Output { id, stream, data })
                }
                Report::File { id, name, data } => {
                    page(&id).map(|id| Report::File { id, name, data })
                }
                Report::Exit { id, code } => page(&id).map(|id| Report::Exit { id, code }),
                other => Some(other),
            };
            self.reports.extend(translated);
        }
        for (at, end) in ended {
            match end {
                Ended::Command { id } => {
                    self.commands.remove(&id);
                    self.pace.advancing.remove(&id);
                    if self.pace.advancing.is_empty() && self.pace.paused() {
                        self.pace.set_speed(Speed::Paused, self.now);
                    }
                }
                Ended::Operation(operation, result) => {
                    self.follow_up(at, Later::Operated(operation, result));
                }
            }
        }
    }

    /// The kind of the request that `body` answers.
    fn kind_of_call(&self, from: NodeNumber, to: NodeNumber, body: &Body) -> Option<MessageKind> {
        let Body::PeerAnswer { call, .. } = body else { return None };
        self.calls.get(&(to, from, *call)).copied()
    }

    fn remember_call(&mut self, from: NodeNumber, to: NodeNumber, body: &Body, kind: MessageKind) {
        match body {
            Body::PeerRequest { call, .. } => {
                self.calls.insert((from, to, *call), kind);
                while self.calls.len() > REMEMBERED_CALLS {
                    self.calls.pop_first();
                }
            }
            Body::PeerAnswer { call, .. } => {
                self.calls.remove(&(to, from, *call));
            }
            _ => {}
        }
    }
}

/// Tells a client that no process listens at the node.
fn refuse(
    round: &mut Round,
    at: Nanos,
    (client, node): (NodeNumber, NodeNumber),
    body: &Body,
    why: Loss,
) {
    let (Body::Rpc { call, .. } | Body::RpcBy { call, .. } | Body::RpcRequest { call, .. }) = body
    else {
        return;
    };
    if why == Loss::Down {
        let error = Some((UNAVAILABLE, REFUSED.to_owned()));
        let body = Body::RpcEnd { call: *call, error };
        round.packets.push((at, node, client, body));
    }
}

/// Whether the network may deliver a packet twice. This applies only to Raft's own messages. Other
/// calls use connections, which deliver each message once; a duplicated proposal would be carried
/// out twice.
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
