//! Collects the steps of clients' requests from events and packets.
//!
//! A node reports which of its events belong to a client's call. From such an event the conductor
//! knows the number of the command, from the leader's log the entry of the command, and by its
//! index and term the same entry on all nodes.

use std::collections::VecDeque;

use coracle_core::trace::{Event, Note};

use crate::looks::requests::{Passed, Request, Step};
use crate::protocol::{Body, ClientCall, MILLISECOND, Method, Nanos, NodeNumber};

/// How many requests are stored.
const REMEMBERED: usize = 100;

#[derive(Default)]
pub(super) struct Requests {
    all: VecDeque<Followed>,
    /// Changes that are on the way to a watching client: the call, the time of sending, and the
    /// revision.
    notices: VecDeque<(ClientCall, Nanos, i64)>,
}

struct Followed {
    call: u64,
    request: Request,
    /// The number of the request's command, or 0.
    command: u64,
    /// The index and term of the command's entry.
    entry: Option<(u64, u64)>,
    revision: Option<i64>,
}

impl Followed {
    fn step(&mut self, at: Nanos, node: NodeNumber, step: Passed) -> &mut Step {
        let at_ms = at as f64 / MILLISECOND as f64;
        // Events of different nodes do not arrive in the order of their times.
        let steps = &mut self.request.steps;
        let place = steps.partition_point(|step| step.at_ms <= at_ms);
        steps.insert(place, Step { at_ms, node, step, other: None, number: 0 });
        &mut steps[place]
    }

    fn has(&self, step: Passed, node: NodeNumber) -> bool {
        self.request.first(step, Some(node)).is_some()
    }

    /// Whether its entry has an index from `first` to `last`.
    fn is_in(&self, first: u64, last: u64) -> bool {
        self.entry.is_some_and(|(index, _)| (first..=last).contains(&index))
    }
}

impl Requests {
    /// Adds a request when a client sends it. Streams are not requests of their own.
    pub(super) fn sent(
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
        let request = Request {
            client,
            command,
            node,
            method: method.name().to_owned(),
            begun_ms: at as f64 / MILLISECOND as f64,
            ..Request::default()
        };
        let mut followed = Followed { call, request, command: 0, entry: None, revision: None };
        followed.step(at, client, Passed::Sent);
        if self.all.len() == REMEMBERED {
            self.all.pop_front();
        }
        self.all.push_back(followed);
    }

    fn of(&mut self, (client, call): ClientCall) -> Option<&mut Followed> {
        let is =
            |followed: &&mut Followed| (followed.request.client, followed.call) == (client, call);
        self.all.iter_mut().rev().find(is)
    }

    /// Adds the step of a packet between a client and a node, which was sent or has arrived.
    pub(super) fn passed(
        &mut self,
        at: Nanos,
        (client, node): (NodeNumber, NodeNumber),
        body: &Body,
        is_sent: bool,
    ) {
        let (call, step, place) = match (body, is_sent) {
            (Body::Rpc { call, .. } | Body::RpcBy { call, .. }, false) => {
                (*call, Passed::Arrived, node)
            }
            (Body::RpcReply { call, .. }, true) => (*call, Passed::Answered, node),
            (Body::RpcReply { call, .. }, false) => (*call, Passed::Received, client),
            (Body::RpcEnd { call, error: Some((_, error)) }, _) => {
                if let Some(followed) = self.of((client, *call)) {
                    followed.request.error = Some(error.clone());
                }
                let step = if is_sent { Passed::Answered } else { Passed::Received };
                (*call, step, if is_sent { node } else { client })
            }
            _ => return,
        };
        if let Some(followed) = self.of((client, call)) {
            followed.step(at, place, step);
        }
    }

    /// Adds a step to the request whose change has reached a watching client.
    pub(super) fn heard(&mut self, at: Nanos, caller: ClientCall, sent: Nanos) {
        let is = |notice: &(ClientCall, Nanos, i64)| (notice.0, notice.1) == (caller, sent);
        while let Some(place) = self.notices.iter().position(is) {
            let Some((_, _, revision)) = self.notices.remove(place) else { return };
            for followed in self.all.iter_mut().filter(|it| it.revision == Some(revision)) {
                followed.step(at, caller.0, Passed::Heard).number = revision;
            }
        }
    }

    /// Adds the step of an event of `node`. `caller` is the call to which the event belongs, and
    /// `number_of` returns the node of a member.
    pub(super) fn look(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        event: &Event,
        caller: Option<ClientCall>,
        number_of: impl Fn(u64) -> Option<NodeNumber>,
    ) {
        if let Some(caller) = caller {
            self.look_at_call(at, node, event, caller, &number_of);
        }
        for followed in &mut self.all {
            match event {
                Event::Note(Note::Entry { index, term, command, .. })
                    if *command != 0 && followed.command == *command =>
                {
                    followed.entry = Some((*index, *term));
                    followed.step(at, node, Passed::Appended).number = *index as i64;
                }
                Event::Note(Note::Logged { first, last, term })
                    if followed.is_in(*first, *last)
                        && followed.entry.is_some_and(|(_, of)| of == *term) =>
                {
                    let index = followed.entry.map_or(0, |(index, _)| index);
                    followed.step(at, node, Passed::Appended).number = index as i64;
                }
                Event::Note(Note::LogDurable { last })
                    if followed.is_in(0, *last)
                        && followed.has(Passed::Appended, node)
                        && !followed.has(Passed::Synced, node) =>
                {
                    followed.step(at, node, Passed::Synced);
                }
                Event::Note(Note::Acknowledged { member, upto }) if followed.is_in(0, *upto) => {
                    let other = number_of(*member);
                    let is_new = !followed
                        .request
                        .steps
                        .iter()
                        .any(|step| step.step == Passed::Acknowledged && step.other == other);
                    if is_new && followed.has(Passed::Appended, node) {
                        followed.step(at, node, Passed::Acknowledged).other = other;
                    }
                }
                Event::Committed { index }
                    if followed.is_in(0, *index)
                        && followed.has(Passed::Appended, node)
                        && !followed.has(Passed::Committed, node) =>
                {
                    followed.step(at, node, Passed::Committed);
                }
                Event::Truncated { after }
                    if followed.is_in(after + 1, u64::MAX)
                        && followed.has(Passed::Appended, node) =>
                {
                    followed.step(at, node, Passed::Dropped);
                }
                Event::Applied { index, term, revision, .. }
                    if followed.entry == Some((*index, *term)) =>
                {
                    followed.revision = Some(*revision);
                    followed.step(at, node, Passed::Applied).number = *revision;
                }
                _ => {}
            }
        }
    }

    fn look_at_call(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        event: &Event,
        caller: ClientCall,
        number_of: &impl Fn(u64) -> Option<NodeNumber>,
    ) {
        if let Event::WatchSent { revision, .. } = event {
            if self.notices.len() == REMEMBERED {
                self.notices.pop_front();
            }
            self.notices.push_back((caller, at, *revision));
            for followed in self.all.iter_mut().filter(|it| it.revision == Some(*revision)) {
                let step = followed.step(at, node, Passed::Notified);
                (step.other, step.number) = (Some(caller.0), *revision);
            }
        }
        let Some(followed) = self.of(caller) else { return };
        match event {
            Event::Note(Note::Proposed { command, leader }) => {
                followed.command = *command;
                let leader = number_of(*leader).filter(|leader| *leader != node);
                if leader.is_some() {
                    followed.step(at, node, Passed::Forwarded).other = leader;
                }
            }
            Event::Note(Note::Confirmed { index }) => {
                followed.step(at, node, Passed::Confirmed).number = *index as i64;
            }
            Event::Read { revision, .. } => {
                followed.step(at, node, Passed::Read).number = *revision;
            }
            _ => {}
        }
    }

    /// Returns the latest `limit` requests that `wanted` selects, the oldest first.
    pub(super) fn views(
        &self,
        wanted: impl Fn(&Request) -> bool,
        limit: usize,
        voters: &[NodeNumber],
    ) -> Vec<Request> {
        let picked = self.all.iter().rev().filter(|it| wanted(&it.request)).take(limit);
        let mut views: Vec<Request> = picked.map(|followed| followed.view(voters)).collect();
        views.reverse();
        views
    }
}

impl Followed {
    fn view(&self, voters: &[NodeNumber]) -> Request {
        let mut request = self.request.clone();
        let is_open = self.entry.is_some() && request.first(Passed::Committed, None).is_none();
        if is_open {
            // The leader needs no acknowledgement of its own.
            let leader = request.first(Passed::Appended, None).map(|step| step.node);
            let has_said = |node: &NodeNumber| {
                let mut steps = request.steps.iter();
                Some(*node) == leader
                    || steps.any(|it| it.step == Passed::Acknowledged && it.other == Some(*node))
            };
            request.missing = voters.iter().copied().filter(|node| !has_said(node)).collect();
        }
        request
    }
}
