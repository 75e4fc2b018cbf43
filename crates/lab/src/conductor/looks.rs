//! Answers looks, and runs until a condition holds.
//!
//! The conductor answers from its own state where it can. For the others the host asks the node's
//! process ([`Task::Look`]), which is not stepped for that.

use std::collections::VecDeque;

use coracle_core::trace::Role;
use serde_json::Value;

use super::activity::Recorder;
use super::describe::{Description, describe};
use super::outcome::Awaiting;
use super::{Conductor, Task};
use crate::looks::condition::fits;
use crate::looks::requests::Request;
use crate::looks::{Condition, Look, LookError, Seen, State};
use crate::protocol::{Answer, Flight, MILLISECOND, Nanos, NodeNumber, Speed};

/// A condition is checked after each event of a node, and at least once per this virtual time.
const GLANCE: Nanos = 100 * MILLISECOND;
const FORGOTTEN: &str = "This part of the run is no longer stored.";

#[derive(Default)]
pub(super) struct Looks {
    /// Looks that nodes have not answered yet, and the use of each answer.
    open: VecDeque<(NodeNumber, Purpose)>,
    /// The condition that is being checked: its request, the number of missing answers, and whether
    /// all others matched.
    judged: Option<(u64, usize, bool)>,
    pub(super) until: Option<Until>,
}

pub(super) enum Purpose {
    /// Answers this request.
    Answer(u64),
    /// Is compared with this pattern.
    Compare(Value),
    /// Completes the digest of the outcome, for the request `id`.
    Outcome { id: u64, awaiting: Awaiting },
}

/// The condition until which time runs.
pub(super) struct Until {
    id: u64,
    condition: Condition,
    begun: Nanos,
    limit_ms: f64,
    /// The next time at which it must be checked.
    next: Nanos,
}

impl Until {
    /// The error after the time limit.
    pub(super) fn missed(&self) -> String {
        format!("the condition did not hold within {} ms", self.limit_ms)
    }
}

/// The source of an answer.
enum Source {
    Here(Seen),
    Node(NodeNumber),
}

impl Looks {
    /// Makes the condition be checked again after an event of a node.
    pub(super) fn stir(&mut self) {
        if let Some(until) = &mut self.until {
            until.next = 0;
        }
    }
}

impl Conductor {
    pub(super) fn look_for_page(&mut self, id: u64, look: Look) {
        match self.source(&look) {
            Ok(Source::Here(seen)) => self.answer(id, Ok(Answer::Seen(Box::new(seen)))),
            Ok(Source::Node(node)) => self.ask_node(node, look, Purpose::Answer(id)),
            Err(sentence) => self.answer(id, Err(sentence)),
        }
    }

    pub(super) fn holds(&mut self, id: u64, condition: &str) {
        match Condition::parse(condition) {
            Ok(condition) => {
                if let Some(holds) = self.judge(id, &condition) {
                    self.answer(id, Ok(Answer::Holds(holds)));
                }
            }
            Err(sentence) => self.answer(id, Err(sentence)),
        }
    }

    pub(super) fn until(&mut self, id: u64, condition: &str, limit_ms: f64) {
        let condition = match Condition::parse(condition) {
            Ok(condition) => condition,
            Err(sentence) => return self.answer(id, Err(sentence)),
        };
        self.run(id, limit_ms);
        // An invalid limit has been answered with an error.
        if self.pace.run.is_some_and(|(run, _)| run == id) {
            self.looks.until = Some(Until { id, condition, begun: self.now, limit_ms, next: 0 });
        }
    }

    /// Runs at this speed for `millis` virtual milliseconds.
    pub(super) fn run_shown(&mut self, id: u64, millis: f64, speed: Speed) {
        self.run(id, millis);
        if self.pace.run.is_some_and(|(run, _)| run == id) {
            self.pace.show(speed, self.now);
        }
    }

    /// Checks the condition until which time runs, if it is due. Returns whether there are new
    /// tasks or answers.
    pub(super) fn judge_until(&mut self) -> bool {
        let Some(until) = &mut self.looks.until else { return false };
        if self.now < until.next {
            return false;
        }
        // The last check is at the time limit.
        let end = self.pace.run.map_or(Nanos::MAX, |(_, end)| end);
        until.next = if self.now < end { end.min(self.now + GLANCE) } else { Nanos::MAX };
        let (id, condition) = (until.id, until.condition.clone());
        match self.judge(id, &condition) {
            Some(true) => self.reached(),
            Some(false) => return false,
            None => {}
        }
        true
    }

    /// Stops time and answers the request, because the condition holds.
    fn reached(&mut self) {
        if let Some(until) = self.looks.until.take() {
            self.pace.end_run(self.now);
            let took = (self.now - until.begun) as f64 / MILLISECOND as f64;
            self.answer(until.id, Ok(Answer::Took(took)));
        }
    }

    /// Checks a condition. Returns nothing if nodes must be asked first; the last answer then
    /// completes the check.
    fn judge(&mut self, id: u64, condition: &Condition) -> Option<bool> {
        let mut asked = Vec::new();
        for (look, pattern) in &condition.0 {
            match self.source(look) {
                Ok(Source::Here(seen)) if fits(pattern, &seen.to_json()) => {}
                Ok(Source::Node(node)) => asked.push((node, look, pattern)),
                // A look that fails, such as at a stopped node, does not match.
                Ok(Source::Here(_)) | Err(_) => return Some(false),
            }
        }
        if asked.is_empty() {
            return Some(true);
        }
        self.looks.judged = Some((id, asked.len(), true));
        for (node, look, pattern) in asked {
            self.ask_node(node, look.clone(), Purpose::Compare(pattern.clone()));
        }
        None
    }

    pub(super) fn ask_node(&mut self, node: NodeNumber, look: Look, purpose: Purpose) {
        self.looks.open.push_back((node, purpose));
        self.tasks.push_back(Task::Look { node, look });
    }

    /// Receives the answer of a node to a look, or an error.
    pub fn saw(&mut self, node: NodeNumber, seen: Result<Seen, String>) {
        let open = &mut self.looks.open;
        let place = open.iter().position(|(asked, _)| *asked == node);
        let Some((_, purpose)) = place.and_then(|place| open.remove(place)) else { return };
        match purpose {
            Purpose::Answer(id) => self.answer(id, seen.map(|seen| Answer::Seen(Box::new(seen)))),
            Purpose::Compare(pattern) => {
                let is_so = seen.is_ok_and(|seen| fits(&pattern, &seen.to_json()));
                self.compared(is_so);
            }
            Purpose::Outcome { id, awaiting } => self.saw_outcome(id, awaiting, seen.ok()),
        }
    }

    fn compared(&mut self, is_so: bool) {
        let Some((id, missing, others)) = self.looks.judged.take() else { return };
        let holds = others && is_so;
        if missing > 1 {
            self.looks.judged = Some((id, missing - 1, holds));
        } else if self.looks.until.as_ref().is_none_or(|until| until.id != id) {
            self.answer(id, Ok(Answer::Holds(holds)));
        } else if holds {
            self.reached();
        }
    }

    /// Answers a look, or returns the node that must be asked.
    fn source(&self, look: &Look) -> Result<Source, String> {
        if let Some(node) = look.node().filter(|node| !self.nodes.contains_key(node)) {
            return Err(format!("there is no node {node}"));
        }
        let chart = self.recorder.as_ref().map(|recorder| &recorder.chart);
        let seen = match look {
            Look::State => Seen::State(State::of(&self.lab())),
            Look::Messages => Seen::Messages(self.under_way().map(Into::into).collect()),
            Look::Events(of) => {
                let members = self.nodes.values().map(|node| (node.status.member, node.number));
                Seen::Events(self.history.events(of, members.collect()))
            }
            Look::Clients => {
                Seen::Clients(self.clients.views().into_iter().map(Into::into).collect())
            }
            Look::Requests(of) => {
                let wanted = |request: &Request| {
                    of.client.is_none_or(|client| client == request.client)
                        && (of.command.is_none() || of.command == request.command)
                };
                let voters = self.voters();
                Seen::Requests(self.followed.views(wanted, of.limit as usize, &voters))
            }
            Look::Log(of) => {
                let node = of.node.unwrap_or_else(|| self.best_informed());
                let mut log = self.logs.entries(node, of);
                if let Some(state) = self.nodes.get(&node) {
                    (log.committed, log.applied) = (state.status.commit, state.status.applied);
                }
                Seen::Log(log)
            }
            Look::Diagram(stretch) => Seen::Diagram(self.diagram(*stretch)),
            Look::Exchange(id) => {
                Seen::Exchange(chart.and_then(|it| it.exchange(*id)).ok_or(FORGOTTEN)?.into())
            }
            Look::Moment(time) => {
                Seen::Moment(chart.and_then(|it| it.moment(*time)).ok_or(FORGOTTEN)?.into())
            }
            Look::Activity => {
                Seen::Activity(self.recorder.as_ref().map(Recorder::activity).unwrap_or_default())
            }
            Look::Keys(_)
            | Look::Leases(_)
            | Look::Watches(_)
            | Look::History(_)
            | Look::KeysDigest => {
                let node = look.node().unwrap_or_else(|| self.best_informed());
                let state = self.nodes.get(&node).filter(|state| state.has_process());
                state.ok_or_else(|| LookError::NotRunning.to_wire(node))?;
                return Ok(Source::Node(node));
            }
        };
        Ok(Source::Here(seen))
    }

    /// The nodes that are voters.
    fn voters(&self) -> Vec<NodeNumber> {
        let voters = self.nodes.values().filter(|node| node.status.role != Role::Learner);
        voters.map(|node| node.number).collect()
    }

    /// Returns the leader, or without a leader the node with the highest applied index.
    pub(super) fn best_informed(&self) -> NodeNumber {
        let applied = |node: &NodeNumber| {
            let state = self.nodes.get(node);
            state.map_or((false, 0), |state| (state.has_process(), state.status.applied))
        };
        let leader = self.leader();
        leader.or_else(|| self.nodes.keys().copied().max_by_key(applied)).unwrap_or(1)
    }

    /// Returns the messages that have not arrived yet, in the order of their arrival.
    fn under_way(&self) -> impl Iterator<Item = Flight> {
        self.parcels.iter().map(|(&(arrives, id), parcel)| {
            let Description { message, raft } = describe(&parcel.body, Some(parcel.kind));
            let (from, to, sent) = (parcel.from, parcel.to, parcel.sent);
            let lost = parcel.lost || self.links.is_cut(from, to);
            Flight { id, from, to, sent, arrives, message, raft, label: String::new(), lost }
        })
    }
}
