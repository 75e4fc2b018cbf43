//! Serves the web UI's queries, and advances time until a condition holds.
//!
//! The conductor serves a query from its own state where it can. Otherwise the host queries the
//! node's process ([`Task::Query`]) without stepping it.

use std::collections::VecDeque;

use coracle_core::trace::Role;
use serde_json::Value;

use super::activity::ActivityRecorder;
use super::describe::{Description, describe};
use super::diagram::millis;
use super::outcome::DigestRequest;
use super::{Conductor, Task};
use crate::protocol::{Flight, LabResponse, MILLISECOND, Nanos, NodeNumber, Speed};
use crate::queries::condition::matches_pattern;
use crate::queries::requests::RequestTrace;
use crate::queries::{ClusterState, Condition, Query, QueryError, QueryResult};

/// A condition is checked after each node event, and at least at this interval of virtual time.
const CONDITION_POLL_INTERVAL: Nanos = 100 * MILLISECOND;
const EVICTED_ERROR: &str = "This part of the run is no longer stored.";

#[derive(Default)]
pub(super) struct PendingQueries {
    /// The queries sent to nodes that have not responded yet, each with the purpose of its result.
    in_flight: VecDeque<(NodeNumber, QueryPurpose)>,
    /// The condition being evaluated: its request ID, the number of outstanding query results, and
    /// whether all results so far have matched.
    evaluation: Option<(u64, usize, bool)>,
    pub(super) stop_condition: Option<StopCondition>,
}

pub(super) enum QueryPurpose {
    /// The result is the response to the request with this ID.
    Respond(u64),
    /// The result is matched against this pattern.
    MatchPattern(Value),
    /// The result completes the outcome digest for the request `id`.
    OutcomeDigest { id: u64, pending: DigestRequest },
}

/// A condition that stops time once it holds.
pub(super) struct StopCondition {
    id: u64,
    condition: Condition,
    started_at: Nanos,
    limit_ms: f64,
    /// The next time at which the condition must be checked.
    next_check: Nanos,
}

impl StopCondition {
    /// The error message for when the condition does not hold within the time limit.
    pub(super) fn timeout_message(&self) -> String {
        format!("the condition did not hold within {} ms", self.limit_ms)
    }
}

/// Where the result of a query comes from.
enum QuerySource {
    Conductor(QueryResult),
    Node(NodeNumber),
}

impl PendingQueries {
    /// Schedules an immediate recheck of the stop condition, after a node event.
    pub(super) fn request_recheck(&mut self) {
        if let Some(until) = &mut self.stop_condition {
            until.next_check = 0;
        }
    }
}

impl Conductor {
    pub(super) fn handle_query(&mut self, id: u64, query: Query) {
        match self.resolve_query(&query) {
            Ok(QuerySource::Conductor(result)) => {
                self.respond(id, Ok(LabResponse::QueryResult(Box::new(result))))
            }
            Ok(QuerySource::Node(node)) => self.query_node(node, query, QueryPurpose::Respond(id)),
            Err(message) => self.respond(id, Err(message)),
        }
    }

    pub(super) fn handle_condition_query(&mut self, id: u64, condition: &str) {
        match Condition::parse(condition) {
            Ok(condition) => {
                if let Some(holds) = self.evaluate(id, &condition) {
                    self.respond(id, Ok(LabResponse::Holds(holds)));
                }
            }
            Err(message) => self.respond(id, Err(message)),
        }
    }

    pub(super) fn run_until(&mut self, id: u64, condition: &str, limit_ms: f64) {
        let condition = match Condition::parse(condition) {
            Ok(condition) => condition,
            Err(message) => return self.respond(id, Err(message)),
        };
        self.run_for(id, limit_ms);
        // If the limit was invalid, `run_for` has already responded with an error.
        if self.pacer.run.is_some_and(|(run, _)| run == id) {
            self.queries.stop_condition = Some(StopCondition {
                id,
                condition,
                started_at: self.now,
                limit_ms,
                next_check: 0,
            });
        }
    }

    /// Runs at this speed for `millis` virtual milliseconds.
    pub(super) fn run_paced(&mut self, id: u64, millis: f64, speed: Speed) {
        self.run_for(id, millis);
        if self.pacer.run.is_some_and(|(run, _)| run == id) {
            self.pacer.pace_run(speed, self.now);
        }
    }

    /// Checks the stop condition, if a check is due. Returns whether there are new tasks or
    /// responses.
    pub(super) fn check_stop_condition(&mut self) -> bool {
        let Some(until) = &mut self.queries.stop_condition else { return false };
        if self.now < until.next_check {
            return false;
        }
        // Schedule the next check no later than the time limit, so that a final check happens
        // there.
        let end = self.pacer.run.map_or(Nanos::MAX, |(_, end)| end);
        until.next_check =
            if self.now < end { end.min(self.now + CONDITION_POLL_INTERVAL) } else { Nanos::MAX };
        let (id, condition) = (until.id, until.condition.clone());
        match self.evaluate(id, &condition) {
            Some(true) => self.on_condition_met(),
            Some(false) => return false,
            None => {}
        }
        true
    }

    /// Stops time and responds to the request, because its condition holds.
    fn on_condition_met(&mut self) {
        if let Some(until) = self.queries.stop_condition.take() {
            self.pacer.end_run(self.now);
            let took = (self.now - until.started_at) as f64 / MILLISECOND as f64;
            self.respond(until.id, Ok(LabResponse::Took(took)));
        }
    }

    /// Evaluates a condition. Returns `None` if nodes must be queried first; the last result then
    /// completes the evaluation.
    fn evaluate(&mut self, id: u64, condition: &Condition) -> Option<bool> {
        let mut queried = Vec::new();
        for (query, pattern) in &condition.0 {
            match self.resolve_query(query) {
                Ok(QuerySource::Conductor(result))
                    if matches_pattern(pattern, &result.to_json()) => {}
                Ok(QuerySource::Node(node)) => queried.push((node, query, pattern)),
                // A query that fails, for example at a stopped node, does not match.
                Ok(QuerySource::Conductor(_)) | Err(_) => return Some(false),
            }
        }
        if queried.is_empty() {
            return Some(true);
        }
        self.queries.evaluation = Some((id, queried.len(), true));
        for (node, query, pattern) in queried {
            self.query_node(node, query.clone(), QueryPurpose::MatchPattern(pattern.clone()));
        }
        None
    }

    pub(super) fn query_node(&mut self, node: NodeNumber, query: Query, purpose: QueryPurpose) {
        self.queries.in_flight.push_back((node, purpose));
        self.tasks.push_back(Task::Query { node, query });
    }

    /// Handles a node's result for a query.
    pub fn on_query_result(&mut self, node: NodeNumber, result: Result<QueryResult, String>) {
        let open = &mut self.queries.in_flight;
        let index = open.iter().position(|(queried, _)| *queried == node);
        let Some((_, purpose)) = index.and_then(|index| open.remove(index)) else { return };
        match purpose {
            QueryPurpose::Respond(id) => {
                self.respond(id, result.map(|result| LabResponse::QueryResult(Box::new(result))))
            }
            QueryPurpose::MatchPattern(pattern) => {
                let is_match =
                    result.is_ok_and(|result| matches_pattern(&pattern, &result.to_json()));
                self.on_pattern_checked(is_match);
            }
            QueryPurpose::OutcomeDigest { id, pending } => {
                self.finish_outcome_digest(id, pending, result.ok())
            }
        }
    }

    fn on_pattern_checked(&mut self, is_match: bool) {
        let Some((id, missing, others)) = self.queries.evaluation.take() else { return };
        let holds = others && is_match;
        if missing > 1 {
            self.queries.evaluation = Some((id, missing - 1, holds));
        } else if self.queries.stop_condition.as_ref().is_none_or(|until| until.id != id) {
            self.respond(id, Ok(LabResponse::Holds(holds)));
        } else if holds {
            self.on_condition_met();
        }
    }

    /// Returns the result of a query, or the node that must be queried for it.
    fn resolve_query(&self, query: &Query) -> Result<QuerySource, String> {
        if let Some(node) = query.node().filter(|node| !self.nodes.contains_key(node)) {
            return Err(format!("there is no node {node}"));
        }
        let chart = self.recorder.as_ref().map(|recorder| &recorder.diagram);
        let result = match query {
            Query::State => QueryResult::State(ClusterState::from_lab(&self.lab())),
            Query::Messages => {
                QueryResult::Messages(self.messages_in_flight().map(Into::into).collect())
            }
            Query::Events(options) => {
                let members = self.nodes.values().map(|node| (node.status.member, node.number));
                QueryResult::Events(self.history.events(options, members.collect()))
            }
            Query::Clients => {
                QueryResult::Clients(self.clients.views().into_iter().map(Into::into).collect())
            }
            Query::Requests(options) => {
                let until_ms = options.until.map_or(f64::INFINITY, millis);
                let is_selected = |request: &RequestTrace| {
                    request.begun_ms <= until_ms
                        && options.client.is_none_or(|client| client == request.client)
                        && (options.command.is_none() || options.command == request.command)
                };
                let voters = self.voters();
                QueryResult::Requests(self.request_tracer.views(
                    is_selected,
                    options.limit as usize,
                    &voters,
                    until_ms,
                ))
            }
            Query::Log(options) => {
                let node = options.node.unwrap_or_else(|| self.most_up_to_date_node());
                let mut log = self.logs.entries(node, options);
                if let Some(state) = self.nodes.get(&node) {
                    (log.committed, log.applied) = (state.status.commit, state.status.applied);
                }
                QueryResult::Log(log)
            }
            Query::Diagram(range) => QueryResult::Diagram(self.diagram(*range)),
            Query::Exchange(id) => QueryResult::Exchange(
                chart.and_then(|it| it.exchange(*id)).ok_or(EVICTED_ERROR)?.into(),
            ),
            Query::Moment(time) => QueryResult::Moment(
                chart.and_then(|it| it.snapshot_at(*time)).ok_or(EVICTED_ERROR)?.into(),
            ),
            Query::Activity => QueryResult::Activity(
                self.recorder.as_ref().map(ActivityRecorder::activity).unwrap_or_default(),
            ),
            Query::Keys(_)
            | Query::Leases(_)
            | Query::Watches(_)
            | Query::History(_)
            | Query::KeysDigest => {
                let node = query.node().unwrap_or_else(|| self.most_up_to_date_node());
                let state = self.nodes.get(&node).filter(|state| state.has_process());
                state.ok_or_else(|| QueryError::NotRunning.to_wire(node))?;
                return Ok(QuerySource::Node(node));
            }
        };
        Ok(QuerySource::Conductor(result))
    }

    /// The nodes that are voters.
    fn voters(&self) -> Vec<NodeNumber> {
        let voters = self.nodes.values().filter(|node| node.status.role != Role::Learner);
        voters.map(|node| node.number).collect()
    }

    /// Returns the leader, or without a leader the node with the highest applied index.
    pub(super) fn most_up_to_date_node(&self) -> NodeNumber {
        let applied = |node: &NodeNumber| {
            let state = self.nodes.get(node);
            state.map_or((false, 0), |state| (state.has_process(), state.status.applied))
        };
        let leader = self.leader();
        leader.or_else(|| self.nodes.keys().copied().max_by_key(applied)).unwrap_or(1)
    }

    /// Returns the messages in flight, in order of arrival.
    fn messages_in_flight(&self) -> impl Iterator<Item = Flight> {
        self.packets_in_flight.iter().map(|(&(arrives, id), packet)| {
            let Description { message, raft } = describe(&packet.body, Some(packet.kind));
            let (from, to, sent) = (packet.from, packet.to, packet.sent_at);
            let lost = packet.lost || self.links.is_cut(from, to);
            Flight { id, from, to, sent, arrives, message, raft, label: String::new(), lost }
        })
    }
}
