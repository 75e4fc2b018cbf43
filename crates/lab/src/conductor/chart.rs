//! Records the recent run for the space-time diagram: messages with their answers, the states of
//! nodes and clients, faults, and the cluster at each of these moments. It does not change the run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_core::trace::{Event, Note, Role};
use serde_json::{Value, json};

use super::{Conductor, is_client};
use crate::looks::diagram::{Diagram, Exchange, Stretch};
use crate::protocol::{
    Action, AppendResult, Body, Condition, Flight, FollowerView, Lab, MILLISECOND, MessageKind,
    Nanos, NodeNumber, NodeView, PacketId, RaftMessage, Record, What,
};

/// The length of each list.
const KEPT: usize = 4_000;
/// The number of routine exchanges that are kept, and of the exchanges among which an answer finds
/// its request.
const RECENT: usize = 300;
/// The maximum number of exchanges in a diagram.
const SHOWN: usize = 600;

/// The directions of links that are cut from a time on, each as its sender and its receiver.
#[derive(serde::Serialize)]
struct Cuts {
    time_ms: f64,
    links: Vec<[NodeNumber; 2]>,
}

#[derive(Default)]
pub(super) struct Chart {
    exchanges: VecDeque<Exchange>,
    routine: VecDeque<Exchange>,
    /// The times at which a node has sent heartbeats.
    beats: VecDeque<(Nanos, NodeNumber)>,
    /// From when on a node or a client is in a state, and its term.
    states: VecDeque<(Nanos, NodeNumber, String, u64)>,
    latest_states: BTreeMap<NodeNumber, (String, u64)>,
    faults: VecDeque<Record>,
    cuts: VecDeque<Cuts>,
    /// The refused votes of this round, until their answers are sent.
    refusals: Vec<Record>,
    /// By leader and follower, with the leader's term.
    progress: BTreeMap<(NodeNumber, NodeNumber), (u64, FollowerView)>,
    /// The time of a change, and the cluster at the end of its round.
    moments: VecDeque<(Nanos, Lab)>,
    /// The time of the first change that no moment shows yet.
    changed: Option<Nanos>,
}

pub(super) fn millis(time: Nanos) -> f64 {
    time as f64 / MILLISECOND as f64
}

/// Whether the diagram has no arrow for this message.
fn is_routine(flight: &Flight) -> bool {
    flight.message.kind == MessageKind::Heartbeat || flight.message.is_probe()
}

fn is_success(flight: &Flight) -> bool {
    flight.raft == Some(RaftMessage::AppendResponse(AppendResult::Success))
}

/// Makes room in a full diagram, so that the retries during a long partition do not displace the
/// election before them. Drops the oldest pre-votes, lost requests and failed campaigns, except for
/// the first and the last of each series. `has_won` tells whether a node has led a term.
fn drop_repeats(exchanges: &mut Vec<&Exchange>, has_won: impl Fn(NodeNumber, u64) -> bool) {
    let excess = exchanges.len().saturating_sub(SHOWN);
    if excess == 0 {
        return;
    }
    let mut series: BTreeMap<String, Vec<&Flight>> = BTreeMap::new();
    for Exchange { request, .. } in exchanges.iter() {
        let Flight { from, to, lost, message, .. } = request;
        let content = match request.raft {
            // Each campaign has another term.
            Some(RaftMessage::RequestVote { term, .. })
                if message.kind == MessageKind::Vote && !has_won(*from, term) =>
            {
                "campaign".to_owned()
            }
            _ if *lost || message.kind == MessageKind::PreVote => format!("{message:?}"),
            _ => continue,
        };
        series.entry(format!("{from} {to} {lost} {content}")).or_default().push(request);
    }
    let inner = series.values().filter_map(|all| all.get(1..all.len() - 1));
    let mut repeats: Vec<&Flight> = inner.flatten().copied().collect();
    repeats.sort_by_key(|it| it.sent);
    // The requests of a round are sent at the same time, and are dropped together.
    let until = repeats.get(excess - 1).map_or(Nanos::MAX, |it| it.sent);
    let dropped: BTreeSet<PacketId> =
        repeats.iter().filter(|it| it.sent <= until).map(|it| it.id).collect();
    exchanges.retain(|it| !dropped.contains(&it.request.id));
}

fn push<T>(list: &mut VecDeque<T>, limit: usize, element: T) {
    if list.len() == limit {
        list.pop_front();
    }
    list.push_back(element);
}

impl Chart {
    fn change(&mut self, at: Nanos) {
        self.changed = Some(self.changed.map_or(at, |first| first.min(at)));
    }

    fn set_state(&mut self, at: Nanos, node: NodeNumber, state: &str, term: u64) {
        let new = (state.to_owned(), term);
        if self.latest_states.insert(node, new.clone()).as_ref() != Some(&new) {
            push(&mut self.states, KEPT, (at, node, new.0, term));
        }
    }

    pub(super) fn look(&mut self, at: Nanos, node: NodeNumber, event: &Event) {
        match event {
            Event::Role { role, term, .. } => self.set_state(at, node, role.name(), *term),
            Event::Note(Note::VoteRefused { .. }) => {
                self.refusals.push(Record { at, node, what: What::Node(event.clone()) })
            }
            Event::Committed { .. } => {}
            _ => return,
        }
        self.change(at);
    }

    pub(super) fn sent(&mut self, flight: &Flight, body: &Body) {
        let call = match body {
            Body::PeerAnswer { call, .. } => return self.answered(flight, *call),
            Body::PeerRequest { call, .. } => *call,
            Body::Rpc { .. }
            | Body::RpcBy { .. }
            | Body::RpcRequest { .. }
            | Body::RpcReply { .. }
            | Body::RpcEnd { error: Some(_), .. } => 0,
            _ => return,
        };
        self.replicate(flight, false);
        let exchange = Exchange { call, request: flight.clone(), answer: None, refusal: None };
        if !is_routine(flight) {
            self.change(flight.sent);
            return push(&mut self.exchanges, KEPT, exchange);
        }
        push(&mut self.routine, RECENT, exchange);
        if flight.message.kind == MessageKind::Heartbeat
            && self.beats.back() != Some(&(flight.sent, flight.from))
        {
            push(&mut self.beats, KEPT, (flight.sent, flight.from));
        }
    }

    fn answered(&mut self, answer: &Flight, call: u64) {
        let is_heartbeat = answer.message.kind == MessageKind::Heartbeat;
        let list = if is_routine(answer) { &mut self.routine } else { &mut self.exchanges };
        let is_it =
            |it: &Exchange| (it.call, it.request.from) == (call, answer.to) && it.answer.is_none();
        let Some(back) = list.iter().rev().take(RECENT).position(is_it) else { return };
        let place = list.len() - 1 - back;
        list[place].answer = Some(answer.clone());
        if answer.raft == Some(RaftMessage::VoteResponse { is_granted: false }) {
            let found =
                self.refusals.iter().position(|it| (it.at, it.node) == (answer.sent, answer.from));
            list[place].refusal = found.map(|found| self.refusals.remove(found));
        }
        // A refused heartbeat is not folded.
        if is_heartbeat
            && !is_success(answer)
            && let Some(refused) = self.routine.remove(place)
        {
            push(&mut self.exchanges, KEPT, refused);
        }
    }

    /// Follows a leader's progress from an AppendEntries that it sends, or knows to be stored.
    fn replicate(&mut self, request: &Flight, is_stored: bool) {
        let Some(RaftMessage::AppendEntries { term, previous, entries, .. }) = request.raft else {
            return;
        };
        let first = previous.map_or(0, |id| id.index + 1);
        let unknown = (term, FollowerView { node: request.to, next: first, matched: 0 });
        if first + entries == 0 {
            return;
        }
        let known = self.progress.entry((request.from, request.to)).or_insert(unknown);
        if known.0 < term || known.0 == term && known.1.matched == 0 {
            *known = unknown;
        }
        if is_stored && known.0 == term {
            known.1.matched = known.1.matched.max(first + entries - 1);
            known.1.next = known.1.matched + 1;
        }
    }

    pub(super) fn followers(&self, leader: &NodeView) -> Vec<FollowerView> {
        let all = self.progress.range((leader.id, 0)..(leader.id + 1, 0)).map(|(_, it)| it);
        all.filter(|it| leader.role == Role::Leader && it.0 == leader.term).map(|it| it.1).collect()
    }

    pub(super) fn record(&mut self, record: &Record) {
        match &record.what {
            What::Delivered { id, .. } => self.ended(*id, record.at, false),
            What::Lost { id, .. } => self.ended(*id, record.at, true),
            What::Acted(
                Action::Exec { .. }
                | Action::Burst(_)
                | Action::Input { .. }
                | Action::Interrupt { .. }
                | Action::AddClient(_),
            ) => {}
            What::Acted(_) => push(&mut self.faults, KEPT, record.clone()),
            _ => {}
        }
    }

    /// Corrects the end of a message, because faults may have come after its sending.
    fn ended(&mut self, id: PacketId, at: Nanos, is_lost: bool) {
        let mut recent = self.routine.iter_mut().rev().chain(self.exchanges.iter_mut().rev());
        let Some(Exchange { request, answer, .. }) = recent.find(|it| it.has(id)) else { return };
        let flight = answer.as_mut().filter(|it| it.id == id).unwrap_or(&mut *request);
        (flight.arrives, flight.lost) = (at, is_lost);
        let is_shown = !is_routine(flight);
        if !is_lost && is_success(flight) {
            let request = request.clone();
            self.replicate(&request, true);
        }
        if is_shown {
            self.change(at);
        }
    }

    pub(super) fn exchange(&self, id: PacketId) -> Option<Exchange> {
        self.routine.iter().chain(&self.exchanges).find(|it| it.has(id)).cloned()
    }

    /// The cluster at an earlier time, and the messages that were on their way then.
    pub(super) fn moment(&self, time: Nanos) -> Option<(Lab, Vec<Flight>)> {
        let (_, lab) = self.moments.iter().rfind(|(at, _)| *at <= time)?;
        let mut lab = Lab { time, repeated_until: None, ..lab.clone() };
        // Heartbeats restart these timers without a new moment.
        lab.nodes.iter_mut().for_each(|node| node.election = None);
        let flights = self.exchanges.iter().flat_map(Exchange::flights);
        Some((lab, flights.filter(|it| (it.sent..it.arrives).contains(&time)).cloned().collect()))
    }

    /// The time from which on nothing is forgotten.
    fn begin(&self) -> Nanos {
        let exchange = self.exchanges.front().filter(|_| self.exchanges.len() == KEPT);
        let moment = self.moments.front().filter(|_| self.moments.len() == KEPT);
        exchange.map(|it| it.request.sent).max(moment.map(|it| it.0)).unwrap_or(0)
    }
}

impl Conductor {
    /// Stores the present moment if the diagram shows a change since the last one.
    pub(super) fn chart_moment(&mut self, has_changed: bool) {
        let Some(recorder) = &mut self.recorder else { return };
        let Some(at) = recorder.chart.changed.take().or(has_changed.then_some(self.now)) else {
            return;
        };
        let mut lab = self.labelled_lab();
        let Some(chart) = self.recorder.as_mut().map(|it| &mut it.chart) else { return };
        chart.refusals.clear();
        let links: Vec<_> =
            lab.links.iter().filter(|it| it.cut).map(|it| [it.from, it.to]).collect();
        if chart.cuts.back().is_none_or(|latest| latest.links != links) {
            push(&mut chart.cuts, KEPT, Cuts { time_ms: millis(self.now), links });
        }
        for node in &lab.nodes {
            let is_up = node.condition == Condition::Up;
            let state = if is_up { node.role.name() } else { node.condition.name() };
            chart.set_state(self.now, node.id, state, node.term);
        }
        for client in &mut lab.clients {
            client.lines.drain(..client.lines.len().saturating_sub(1));
            let status = json!(client.status).as_str().unwrap_or_default().to_owned();
            let state = match &client.condition {
                Condition::Up => status,
                Condition::Paused => status + " (paused)",
                other => other.name().to_owned(),
            };
            chart.set_state(self.now, client.id, &state, 0);
        }
        for number in chart.latest_states.keys().copied().collect::<Vec<_>>() {
            let exists = if is_client(number) {
                self.clients.contains(number)
            } else {
                self.nodes.contains_key(&number)
            };
            if !exists {
                chart.set_state(self.now, number, Condition::Removed.name(), 0);
            }
        }
        push(&mut chart.moments, KEPT, (at, lab));
    }

    pub(super) fn diagram(&self, stretch: Stretch) -> Diagram {
        let Some(recorder) = &self.recorder else { return Diagram::default() };
        let chart = &recorder.chart;
        let [from, to] = [stretch.from_ms, stretch.to_ms].map(|it| it.saturating_mul(MILLISECOND));
        let is_inside = |it: &&Exchange| it.flights().any(|it| it.arrives >= from && it.sent <= to);
        let mut inside: Vec<_> = chart.exchanges.iter().filter(is_inside).collect();
        let leaders = chart.states.iter().filter(|(_, _, state, _)| state == Role::Leader.name());
        let won: BTreeSet<_> = leaders.map(|(_, node, _, term)| (*node, *term)).collect();
        drop_repeats(&mut inside, |node, term| won.contains(&(node, term)));
        let omitted = inside.len().saturating_sub(SHOWN);
        let beats = chart.beats.iter().filter(|(at, _)| (from..=to).contains(at));
        let state = |(at, id, state, term): &(Nanos, NodeNumber, String, u64)| {
            let term = term.to_string();
            json!({ "time_ms": millis(*at), "id": id, "state": state, "term": term })
        };
        let begin = inside.get(omitted).filter(|_| omitted > 0).map_or(0, |it| it.request.sent);
        let mut json = recorder.operations.to_json();
        json["time_ms"] = millis(self.now).into();
        json["kept_from_ms"] = millis(chart.begin()).into();
        json["messages_from_ms"] = millis(begin).into();
        json["states"] = chart.states.iter().map(state).collect();
        json["cuts"] = json!(chart.cuts);
        json["heartbeats"] = beats.map(|(at, node)| json!([millis(*at), node])).collect::<Value>();
        let exchanges = inside[omitted..].iter().copied().cloned().collect();
        Diagram {
            json: json.to_string(),
            members: self.nodes.values().map(|it| (it.status.member, it.number)).collect(),
            exchanges,
            faults: chart.faults.iter().cloned().collect(),
        }
    }
}
