//! Traces the steps of clients' requests through the cluster, from events and packets.
//!
//! A node reports which of its events belong to a client's call. Those events carry the command ID,
//! the leader's log maps that ID to an entry, and the entry's index and term identify the request
//! on all nodes.

use std::collections::VecDeque;

use coracle_core::trace::{Event, Note};

use crate::protocol::queries::requests::{RequestStep, RequestStepKind, RequestTrace};
use crate::protocol::{Body, ClientCall, MILLISECOND, Method, Nanos, NodeNumber};

/// How many requests are stored.
const REQUESTS_MAX: usize = 100;

#[derive(Default)]
pub(super) struct RequestTracer {
    requests: VecDeque<TracedRequest>,
    /// Watch notifications in flight to a client: the call, the time sent, and the revision.
    notifications: VecDeque<(ClientCall, Nanos, i64)>,
}

struct TracedRequest {
    call: u64,
    request: RequestTrace,
    /// The ID of the request's Raft command, or 0.
    command: u64,
    /// The index and term of the command's entry.
    entry: Option<(u64, u64)>,
    revision: Option<i64>,
}

impl TracedRequest {
    fn add_step(&mut self, at: Nanos, node: NodeNumber, step: RequestStepKind) -> &mut RequestStep {
        let at_ms = at as f64 / MILLISECOND as f64;
        // Events from different nodes can arrive out of timestamp order.
        let steps = &mut self.request.steps;
        let position = steps.partition_point(|step| step.at_ms <= at_ms);
        steps.insert(position, RequestStep { at_ms, node, step, other: None, number: 0 });
        &mut steps[position]
    }

    fn has_step(&self, step: RequestStepKind, node: NodeNumber) -> bool {
        self.request.first_step(step, Some(node)).is_some()
    }

    /// Whether the request's log entry has an index from `first` to `last`.
    fn has_entry_in(&self, first: u64, last: u64) -> bool {
        self.entry.is_some_and(|(index, _)| (first..=last).contains(&index))
    }
}

impl RequestTracer {
    /// Starts tracing a request when a client sends it. Streams are not traced.
    pub(super) fn on_request(
        &mut self,
        at: Nanos,
        (client, call): ClientCall,
        node: NodeNumber,
        method: Method,
        command: Option<u64>,
    ) {
        if matches!(method, Method::Watch | Method::LeaseKeepAlive | Method::Snapshot) {
            return;
        }
        let request = RequestTrace {
            client,
            command,
            node,
            method: method.name().to_owned(),
            begun_ms: at as f64 / MILLISECOND as f64,
            ..RequestTrace::default()
        };
        let mut traced = TracedRequest { call, request, command: 0, entry: None, revision: None };
        traced.add_step(at, client, RequestStepKind::Sent);
        if self.requests.len() == REQUESTS_MAX {
            self.requests.pop_front();
        }
        self.requests.push_back(traced);
    }

    fn find(&mut self, (client, call): ClientCall) -> Option<&mut TracedRequest> {
        let is =
            |traced: &&mut TracedRequest| (traced.request.client, traced.call) == (client, call);
        self.requests.iter_mut().rev().find(is)
    }

    /// Adds a step when a packet between a client and a node is sent or arrives.
    pub(super) fn on_packet(
        &mut self,
        at: Nanos,
        (client, node): (NodeNumber, NodeNumber),
        body: &Body,
        is_sent: bool,
    ) {
        let (call, step, position) = match (body, is_sent) {
            (Body::Rpc { call, .. } | Body::RpcBy { call, .. }, false) => {
                (*call, RequestStepKind::Arrived, node)
            }
            (Body::RpcReply { call, .. }, true) => (*call, RequestStepKind::Answered, node),
            (Body::RpcReply { call, .. }, false) => (*call, RequestStepKind::Received, client),
            (Body::RpcEnd { call, error: Some((_, error)) }, _) => {
                if let Some(traced) = self.find((client, *call)) {
                    traced.request.error = Some(error.clone());
                }
                let step =
                    if is_sent { RequestStepKind::Answered } else { RequestStepKind::Received };
                (*call, step, if is_sent { node } else { client })
            }
            _ => return,
        };
        if let Some(traced) = self.find((client, call)) {
            traced.add_step(at, position, step);
        }
    }

    /// Adds a step to the request whose change has reached a watching client.
    pub(super) fn on_watch_delivery(&mut self, at: Nanos, caller: ClientCall, sent: Nanos) {
        let is = |notice: &(ClientCall, Nanos, i64)| (notice.0, notice.1) == (caller, sent);
        while let Some(position) = self.notifications.iter().position(is) {
            let Some((_, _, revision)) = self.notifications.remove(position) else { return };
            for traced in self.requests.iter_mut().filter(|it| it.revision == Some(revision)) {
                traced.add_step(at, caller.0, RequestStepKind::Heard).number = revision;
            }
        }
    }

    /// Adds the steps for an event of `node`. `caller` is the call to which the event belongs, and
    /// `number_of` maps a member ID to its node.
    pub(super) fn on_event(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        event: &Event,
        caller: Option<ClientCall>,
        number_of: impl Fn(u64) -> Option<NodeNumber>,
    ) {
        if let Some(caller) = caller {
            self.on_call_event(at, node, event, caller, &number_of);
        }
        for traced in &mut self.requests {
            match event {
                Event::Note(Note::Entry { index, term, command, .. })
                    if *command != 0 && traced.command == *command =>
                {
                    traced.entry = Some((*index, *term));
                    traced.add_step(at, node, RequestStepKind::Appended).number = *index as i64;
                }
                Event::Note(Note::Logged { first, last, term })
                    if traced.has_entry_in(*first, *last)
                        && traced.entry.is_some_and(|(_, of)| of == *term) =>
                {
                    let index = traced.entry.map_or(0, |(index, _)| index);
                    traced.add_step(at, node, RequestStepKind::Appended).number = index as i64;
                }
                Event::Note(Note::LogDurable { last })
                    if traced.has_entry_in(0, *last)
                        && traced.has_step(RequestStepKind::Appended, node)
                        && !traced.has_step(RequestStepKind::Synced, node) =>
                {
                    traced.add_step(at, node, RequestStepKind::Synced);
                }
                Event::Note(Note::Acknowledged { member, upto })
                    if traced.has_entry_in(0, *upto) =>
                {
                    let other = number_of(*member);
                    let is_new = !traced.request.steps.iter().any(|step| {
                        step.step == RequestStepKind::Acknowledged && step.other == other
                    });
                    if is_new && traced.has_step(RequestStepKind::Appended, node) {
                        traced.add_step(at, node, RequestStepKind::Acknowledged).other = other;
                    }
                }
                Event::Committed { index }
                    if traced.has_entry_in(0, *index)
                        && traced.has_step(RequestStepKind::Appended, node)
                        && !traced.has_step(RequestStepKind::Committed, node) =>
                {
                    traced.add_step(at, node, RequestStepKind::Committed);
                }
                Event::Truncated { after }
                    if traced.has_entry_in(after + 1, u64::MAX)
                        && traced.has_step(RequestStepKind::Appended, node) =>
                {
                    traced.add_step(at, node, RequestStepKind::Dropped);
                }
                Event::Applied { index, term, revision, .. }
                    if traced.entry == Some((*index, *term)) =>
                {
                    traced.revision = Some(*revision);
                    traced.add_step(at, node, RequestStepKind::Applied).number = *revision;
                }
                _ => {}
            }
        }
    }

    fn on_call_event(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        event: &Event,
        caller: ClientCall,
        number_of: &impl Fn(u64) -> Option<NodeNumber>,
    ) {
        if let Event::WatchSent { revision, .. } = event {
            if self.notifications.len() == REQUESTS_MAX {
                self.notifications.pop_front();
            }
            self.notifications.push_back((caller, at, *revision));
            for traced in self.requests.iter_mut().filter(|it| it.revision == Some(*revision)) {
                let step = traced.add_step(at, node, RequestStepKind::Notified);
                (step.other, step.number) = (Some(caller.0), *revision);
            }
        }
        let Some(traced) = self.find(caller) else { return };
        match event {
            Event::Note(Note::Proposed { command, leader }) => {
                traced.command = *command;
                let leader = number_of(*leader).filter(|leader| *leader != node);
                if leader.is_some() {
                    traced.add_step(at, node, RequestStepKind::Forwarded).other = leader;
                }
            }
            Event::Note(Note::Confirmed { index }) => {
                traced.add_step(at, node, RequestStepKind::Confirmed).number = *index as i64;
            }
            Event::Read { revision, .. } => {
                traced.add_step(at, node, RequestStepKind::Read).number = *revision;
            }
            _ => {}
        }
    }

    /// Returns the latest `limit` requests that match `filter`, oldest first.
    pub(super) fn views(
        &self,
        filter: impl Fn(&RequestTrace) -> bool,
        limit: usize,
        voters: &[NodeNumber],
        until_ms: f64,
    ) -> Vec<RequestTrace> {
        let picked = self.requests.iter().rev().filter(|it| filter(&it.request)).take(limit);
        let mut views: Vec<RequestTrace> =
            picked.map(|traced| traced.view(voters, until_ms)).collect();
        views.reverse();
        views
    }
}

impl TracedRequest {
    fn view(&self, voters: &[NodeNumber], until_ms: f64) -> RequestTrace {
        let mut request = self.request.clone();
        request.steps.retain(|step| step.at_ms <= until_ms);
        let has = |steps: &[RequestStep], kind| steps.iter().any(|step| step.step == kind);
        let has_ended = |steps: &[RequestStep]| {
            has(steps, RequestStepKind::Answered) || has(steps, RequestStepKind::Received)
        };
        request.error.take_if(|_| has_ended(&self.request.steps) && !has_ended(&request.steps));
        let is_open = self.entry.is_some()
            && has(&request.steps, RequestStepKind::Appended)
            && !has(&request.steps, RequestStepKind::Committed);
        if is_open {
            // The leader does not acknowledge its own entry.
            let leader = request.first_step(RequestStepKind::Appended, None).map(|step| step.node);
            let has_acked = |node: &NodeNumber| {
                let mut steps = request.steps.iter();
                Some(*node) == leader
                    || steps.any(|it| {
                        it.step == RequestStepKind::Acknowledged && it.other == Some(*node)
                    })
            };
            request.missing = voters.iter().copied().filter(|node| !has_acked(node)).collect();
        }
        request
    }
}
