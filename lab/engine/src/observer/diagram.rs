//! Records the recent part of the run for the space-time diagram, without affecting the run. It
//! keeps messages and their responses, the states of nodes and clients, faults, and a snapshot of
//! the cluster after each change.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_core::trace::{Event, Note, Role};
use serde_json::{Value, json};

use crate::protocol::queries::diagram::{Diagram, Exchange, TimeRange};
use crate::protocol::{
    Action, AppendResult, Body, Condition, Flight, FollowerView, Lab, MILLISECOND, MessageKind,
    Nanos, NodeNumber, NodeView, PacketId, RaftMessage, Record, TraceEventKind,
};

/// The maximum number of entries in each of the recorder's queues.
const HISTORY_MAX: usize = 4_000;
/// How many routine exchanges (heartbeats and probes) are kept, and how many exchanges are searched
/// to match a response to its request.
const RECENT_EXCHANGES_MAX: usize = 300;
/// The maximum number of exchanges in a diagram.
const SHOWN_EXCHANGES_MAX: usize = 600;

/// The link directions that are cut from `time_ms` on, as pairs of sender and receiver.
#[derive(serde::Serialize)]
struct CutLinks {
    time_ms: f64,
    links: Vec<[NodeNumber; 2]>,
}

#[derive(Default)]
pub(super) struct DiagramRecorder {
    exchanges: VecDeque<Exchange>,
    routine_exchanges: VecDeque<Exchange>,
    /// The times at which a node has sent heartbeats.
    heartbeats: VecDeque<(Nanos, NodeNumber)>,
    /// The state changes of nodes and clients: the time, the node or client, its new state, and its
    /// term.
    states: VecDeque<(Nanos, NodeNumber, String, u64)>,
    latest_states: BTreeMap<NodeNumber, (String, u64)>,
    faults: VecDeque<Record>,
    cut_link_history: VecDeque<CutLinks>,
    /// The vote rejections of this round whose responses have not been sent yet.
    vote_rejections: Vec<Record>,
    /// Replication progress, by leader and follower, with the leader's term.
    progress: BTreeMap<(NodeNumber, NodeNumber), (u64, FollowerView)>,
    /// The time of each change, and a snapshot of the cluster at the end of that round.
    snapshots: VecDeque<(Nanos, Lab)>,
    /// The time of the first change that no snapshot includes yet.
    first_change_at: Option<Nanos>,
}

pub(crate) fn millis(time: Nanos) -> f64 {
    time as f64 / MILLISECOND as f64
}

/// Whether the message is a heartbeat or a probe, for which the diagram draws no arrow.
fn is_routine(flight: &Flight) -> bool {
    flight.message.kind == MessageKind::Heartbeat || flight.message.is_probe()
}

fn is_success(flight: &Flight) -> bool {
    flight.raft == Some(RaftMessage::AppendResponse(AppendResult::Success))
}

/// Removes retries from a diagram with too many exchanges, so that the retries during a long
/// partition do not displace the preceding election. Drops the oldest pre-votes, lost requests and
/// failed campaigns, except for the first and the last of each series. `has_won` returns whether a
/// node was the leader in a term.
fn drop_retries(exchanges: &mut Vec<&Exchange>, has_won: impl Fn(NodeNumber, u64) -> bool) {
    let excess = exchanges.len().saturating_sub(SHOWN_EXCHANGES_MAX);
    if excess == 0 {
        return;
    }
    let mut series: BTreeMap<String, Vec<&Flight>> = BTreeMap::new();
    for Exchange { request, .. } in exchanges.iter() {
        let Flight { from, to, lost, message, .. } = request;
        let content = match request.raft {
            // Each campaign has a different term, so ignore the term when grouping failed
            // campaigns.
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
    // The requests of one broadcast have the same send time, so this cutoff drops them together.
    let until = repeats.get(excess - 1).map_or(Nanos::MAX, |it| it.sent);
    let dropped: BTreeSet<PacketId> =
        repeats.iter().filter(|it| it.sent <= until).map(|it| it.id).collect();
    exchanges.retain(|it| !dropped.contains(&it.request.id));
}

fn push_bounded<T>(list: &mut VecDeque<T>, limit: usize, element: T) {
    if list.len() == limit {
        list.pop_front();
    }
    list.push_back(element);
}

impl DiagramRecorder {
    fn mark_changed(&mut self, at: Nanos) {
        self.first_change_at = Some(self.first_change_at.map_or(at, |first| first.min(at)));
    }

    fn set_state(&mut self, at: Nanos, node: NodeNumber, state: &str, term: u64) {
        let new = (state.to_owned(), term);
        if self.latest_states.insert(node, new.clone()).as_ref() != Some(&new) {
            push_bounded(&mut self.states, HISTORY_MAX, (at, node, new.0, term));
        }
    }

    pub(super) fn on_event(&mut self, at: Nanos, node: NodeNumber, event: &Event) {
        match event {
            Event::Role { role, term, .. } => self.set_state(at, node, role.name(), *term),
            Event::Note(Note::VoteRefused { .. }) => self.vote_rejections.push(Record {
                at,
                node,
                what: TraceEventKind::Node(event.clone()),
            }),
            Event::Committed { .. } => {}
            _ => return,
        }
        self.mark_changed(at);
    }

    pub(super) fn on_sent(&mut self, flight: &Flight, body: &Body) {
        let call = match body {
            Body::PeerAnswer { call, .. } => return self.on_response(flight, *call),
            Body::PeerRequest { call, .. } => *call,
            Body::Rpc { .. }
            | Body::RpcBy { .. }
            | Body::RpcRequest { .. }
            | Body::RpcReply { .. }
            | Body::RpcEnd { error: Some(_), .. } => 0,
            _ => return,
        };
        self.track_replication(flight, false);
        let exchange = Exchange { call, request: flight.clone(), answer: None, refusal: None };
        if !is_routine(flight) {
            self.mark_changed(flight.sent);
            return push_bounded(&mut self.exchanges, HISTORY_MAX, exchange);
        }
        push_bounded(&mut self.routine_exchanges, RECENT_EXCHANGES_MAX, exchange);
        if flight.message.kind == MessageKind::Heartbeat
            && self.heartbeats.back() != Some(&(flight.sent, flight.from))
        {
            push_bounded(&mut self.heartbeats, HISTORY_MAX, (flight.sent, flight.from));
        }
    }

    fn on_response(&mut self, response: &Flight, call: u64) {
        let is_heartbeat = response.message.kind == MessageKind::Heartbeat;
        let list =
            if is_routine(response) { &mut self.routine_exchanges } else { &mut self.exchanges };
        let is_it = |it: &Exchange| {
            (it.call, it.request.from) == (call, response.to) && it.answer.is_none()
        };
        let Some(back) = list.iter().rev().take(RECENT_EXCHANGES_MAX).position(is_it) else {
            return;
        };
        let index = list.len() - 1 - back;
        list[index].answer = Some(response.clone());
        if response.raft == Some(RaftMessage::VoteResponse { is_granted: false }) {
            let found = self
                .vote_rejections
                .iter()
                .position(|it| (it.at, it.node) == (response.sent, response.from));
            list[index].refusal = found.map(|found| self.vote_rejections.remove(found));
        }
        // A rejected heartbeat gets its own arrow, unlike routine heartbeats.
        if is_heartbeat
            && !is_success(response)
            && let Some(rejected) = self.routine_exchanges.remove(index)
        {
            push_bounded(&mut self.exchanges, HISTORY_MAX, rejected);
        }
    }

    /// Updates a follower's progress from an AppendEntries that the leader sends or, with
    /// `is_acked`, that the follower has acknowledged.
    fn track_replication(&mut self, request: &Flight, is_acked: bool) {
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
        if is_acked && known.0 == term {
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
            TraceEventKind::Delivered { id, .. } => {
                self.on_delivered_or_lost(*id, record.at, false)
            }
            TraceEventKind::Lost { id, .. } => self.on_delivered_or_lost(*id, record.at, true),
            TraceEventKind::Acted(
                Action::Exec { .. }
                | Action::Burst(_)
                | Action::Input { .. }
                | Action::Interrupt { .. }
                | Action::AddClient(_),
            ) => {}
            TraceEventKind::Acted(_) => push_bounded(&mut self.faults, HISTORY_MAX, record.clone()),
            _ => {}
        }
    }

    /// Records the actual time at which a message arrived or was lost. A fault injected after the
    /// send may have changed the predicted outcome.
    fn on_delivered_or_lost(&mut self, id: PacketId, at: Nanos, is_lost: bool) {
        let mut recent =
            self.routine_exchanges.iter_mut().rev().chain(self.exchanges.iter_mut().rev());
        let Some(Exchange { request, answer: response, .. }) = recent.find(|it| it.contains(id))
        else {
            return;
        };
        let flight = response.as_mut().filter(|it| it.id == id).unwrap_or(&mut *request);
        (flight.arrives, flight.lost) = (at, is_lost);
        let is_shown = !is_routine(flight);
        if !is_lost && is_success(flight) {
            let request = request.clone();
            self.track_replication(&request, true);
        }
        if is_shown {
            self.mark_changed(at);
        }
    }

    pub(super) fn exchange(&self, id: PacketId) -> Option<Exchange> {
        self.routine_exchanges.iter().chain(&self.exchanges).find(|it| it.contains(id)).cloned()
    }

    /// The cluster at an earlier time, and the messages that were in flight then.
    pub(super) fn snapshot_at(&self, time: Nanos) -> Option<(Lab, Vec<Flight>)> {
        let (_, lab) = self.snapshots.iter().rfind(|(at, _)| *at <= time)?;
        let mut lab = Lab { time, repeated_until: None, ..lab.clone() };
        // Hide the election timers, because heartbeats reset them without a new snapshot.
        lab.nodes.iter_mut().for_each(|node| node.election = None);
        let flights = self.exchanges.iter().flat_map(Exchange::flights);
        Some((lab, flights.filter(|it| (it.sent..it.arrives).contains(&time)).cloned().collect()))
    }

    /// The earliest time from which the recording is complete. Older data may have been evicted.
    fn retained_from(&self) -> Nanos {
        let exchange = self.exchanges.front().filter(|_| self.exchanges.len() == HISTORY_MAX);
        let moment = self.snapshots.front().filter(|_| self.snapshots.len() == HISTORY_MAX);
        exchange.map(|it| it.request.sent).max(moment.map(|it| it.0)).unwrap_or(0)
    }

    /// Returns the time of the first change that no snapshot includes yet, and forgets it.
    pub(super) fn take_first_change(&mut self) -> Option<Nanos> {
        self.first_change_at.take()
    }

    /// Stores `lab` as the result of the changes since `at`.
    pub(super) fn add_snapshot(&mut self, at: Nanos, mut lab: Lab) {
        let now = lab.time;
        self.vote_rejections.clear();
        let links: Vec<_> =
            lab.links.iter().filter(|it| it.cut).map(|it| [it.from, it.to]).collect();
        if self.cut_link_history.back().is_none_or(|latest| latest.links != links) {
            push_bounded(
                &mut self.cut_link_history,
                HISTORY_MAX,
                CutLinks { time_ms: millis(now), links },
            );
        }
        for node in &lab.nodes {
            let is_up = node.condition == Condition::Up;
            let state = if is_up { node.role.name() } else { node.condition.name() };
            self.set_state(now, node.id, state, node.term);
        }
        for client in &mut lab.clients {
            client.lines.drain(..client.lines.len().saturating_sub(1));
            let status = json!(client.status).as_str().unwrap_or_default().to_owned();
            let state = match &client.condition {
                Condition::Up => status,
                Condition::Paused => status + " (paused)",
                other => other.name().to_owned(),
            };
            self.set_state(now, client.id, &state, 0);
        }
        for number in self.latest_states.keys().copied().collect::<Vec<_>>() {
            let exists = lab.nodes.iter().any(|it| it.id == number)
                || lab.clients.iter().any(|it| it.id == number);
            if !exists {
                self.set_state(now, number, Condition::Removed.name(), 0);
            }
        }
        push_bounded(&mut self.snapshots, HISTORY_MAX, (at, lab));
    }

    /// Builds the diagram at `now`. It adds its properties to `json`, which has the operations.
    pub(super) fn diagram(
        &self,
        range: TimeRange,
        now: Nanos,
        mut json: Value,
        members: Vec<(u64, NodeNumber)>,
    ) -> Diagram {
        let [from, to] = [range.from_ms, range.to_ms].map(|it| it.saturating_mul(MILLISECOND));
        let is_inside = |it: &&Exchange| it.flights().any(|it| it.arrives >= from && it.sent <= to);
        let mut inside: Vec<_> = self.exchanges.iter().filter(is_inside).collect();
        let leaders = self.states.iter().filter(|(_, _, state, _)| state == Role::Leader.name());
        let won: BTreeSet<_> = leaders.map(|(_, node, _, term)| (*node, *term)).collect();
        drop_retries(&mut inside, |node, term| won.contains(&(node, term)));
        let omitted = inside.len().saturating_sub(SHOWN_EXCHANGES_MAX);
        let heartbeats = self.heartbeats.iter().filter(|(at, _)| (from..=to).contains(at));
        let state = |(at, id, state, term): &(Nanos, NodeNumber, String, u64)| {
            let term = term.to_string();
            json!({ "time_ms": millis(*at), "id": id, "state": state, "term": term })
        };
        let begin = inside.get(omitted).filter(|_| omitted > 0).map_or(0, |it| it.request.sent);
        json["time_ms"] = millis(now).into();
        json["kept_from_ms"] = millis(self.retained_from()).into();
        json["messages_from_ms"] = millis(begin).into();
        json["states"] = self.states.iter().map(state).collect();
        json["cuts"] = json!(self.cut_link_history);
        json["heartbeats"] =
            heartbeats.map(|(at, node)| json!([millis(*at), node])).collect::<Value>();
        let exchanges = inside[omitted..].iter().copied().cloned().collect();
        Diagram {
            json: json.to_string(),
            members,
            exchanges,
            faults: self.faults.iter().cloned().collect(),
        }
    }
}
