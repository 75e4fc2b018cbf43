//! The queries and conditions that wait for nodes, or for virtual time.
//!
//! If the simulation cannot answer a query, the host queries the node's process without stepping
//! it.

use std::collections::VecDeque;

use serde_json::Value;

use super::resolve::{QuerySource, resolve};
use super::saving::SaveAs;
use crate::cluster::Cluster;
use crate::experiment::Experiment;
use crate::protocol::queries::condition::matches_pattern;
use crate::protocol::queries::{Condition, Query, QueryResult};
use crate::protocol::{LabResponse, MILLISECOND, Nanos, NodeNumber};
use crate::replay::Comparison;
use crate::simulation::{Playback, Simulation};

/// A condition is checked after each node event, and at least at this interval of virtual time.
const CONDITION_POLL_INTERVAL: Nanos = 100 * MILLISECOND;

#[derive(Default)]
pub(super) struct PendingQueries {
    /// The queries sent to nodes that have not responded yet, each with the purpose of its result.
    in_flight: VecDeque<(NodeNumber, QueryPurpose)>,
    evaluation: Option<Evaluation>,
    stop_condition: Option<StopCondition>,
    /// The requests that wait for the hashes of all stores.
    hash_requests: Vec<u64>,
}

/// The end of a wait, on which the conductor must act.
pub(super) enum Answer {
    Response {
        id: u64,
        result: Result<LabResponse, String>,
    },
    /// The stop condition of the request `id` holds, so time must stop.
    ConditionMet {
        id: u64,
        started_at: Nanos,
    },
    /// The hash of the keys, unless no node can read them.
    Keys {
        hash: Option<[u8; 32]>,
        purpose: DigestPurpose,
    },
}

/// What needs the digest of the run's outcome, and so the hash of the keys.
pub(super) enum DigestPurpose {
    Save { id: u64, form: SaveAs, experiment: Box<Experiment> },
    Compare(Box<Comparison>),
}

enum QueryPurpose {
    /// The result is the response to the request with this ID.
    Respond(u64),
    /// The result is matched against this pattern.
    MatchPattern(Value),
    Digest(DigestPurpose),
}

/// A condition whose queries are at the nodes.
struct Evaluation {
    id: u64,
    outstanding_results: usize,
    /// Whether all results so far have matched.
    holds: bool,
}

/// A condition that stops time once it holds.
struct StopCondition {
    id: u64,
    condition: Condition,
    started_at: Nanos,
    limit_ms: f64,
    /// The next time at which the condition must be checked.
    next_check: Nanos,
}

impl PendingQueries {
    /// Starts the query of the request `id`. Returns its answer, unless a node must be queried.
    pub(super) fn query(
        &mut self,
        id: u64,
        query: Query,
        simulation: &mut Simulation,
        playback: Playback,
    ) -> Option<Answer> {
        let result = match resolve(&query, simulation, playback) {
            Ok(QuerySource::Conductor(result)) => Ok(LabResponse::QueryResult(Box::new(result))),
            Ok(QuerySource::Node(node)) => {
                self.query_node(node, query, QueryPurpose::Respond(id), &mut simulation.cluster);
                return None;
            }
            Err(message) => Err(message),
        };
        Some(Answer::Response { id, result })
    }

    /// Starts to read the hash of the keys. Returns the answer if no node can read them.
    pub(super) fn read_keys(
        &mut self,
        purpose: DigestPurpose,
        cluster: &mut Cluster,
    ) -> Option<Answer> {
        let node = cluster.nodes.most_up_to_date();
        if !cluster.nodes.has_process(node) {
            return Some(Answer::Keys { hash: None, purpose });
        }
        self.query_node(node, Query::KeysDigest, QueryPurpose::Digest(purpose), cluster);
        None
    }

    /// Evaluates a condition. Returns `None` if nodes must be queried first; the last result then
    /// completes the evaluation.
    pub(super) fn evaluate(
        &mut self,
        id: u64,
        condition: &Condition,
        simulation: &mut Simulation,
        playback: Playback,
    ) -> Option<bool> {
        let mut queried = Vec::new();
        for (query, pattern) in &condition.0 {
            match resolve(query, simulation, playback) {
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
        self.evaluation = Some(Evaluation { id, outstanding_results: queried.len(), holds: true });
        for (node, query, pattern) in queried {
            let purpose = QueryPurpose::MatchPattern(pattern.clone());
            self.query_node(node, query.clone(), purpose, &mut simulation.cluster);
        }
        None
    }

    fn query_node(
        &mut self,
        node: NodeNumber,
        query: Query,
        purpose: QueryPurpose,
        cluster: &mut Cluster,
    ) {
        self.in_flight.push_back((node, purpose));
        cluster.query(node, query);
    }

    /// Handles a node's result for a query.
    pub(super) fn on_result(
        &mut self,
        node: NodeNumber,
        result: Result<QueryResult, String>,
    ) -> Option<Answer> {
        let index = self.in_flight.iter().position(|(queried, _)| *queried == node)?;
        match self.in_flight.remove(index)?.1 {
            QueryPurpose::Respond(id) => {
                let result = result.map(|result| LabResponse::QueryResult(Box::new(result)));
                Some(Answer::Response { id, result })
            }
            QueryPurpose::MatchPattern(pattern) => {
                let is_match = result.is_ok_and(|it| matches_pattern(&pattern, &it.to_json()));
                self.on_pattern_checked(is_match)
            }
            QueryPurpose::Digest(purpose) => {
                let hash = match result {
                    Ok(QueryResult::KeysDigest(hash)) => Some(hash),
                    _ => None,
                };
                Some(Answer::Keys { hash, purpose })
            }
        }
    }

    fn on_pattern_checked(&mut self, is_match: bool) -> Option<Answer> {
        let evaluation = self.evaluation.as_mut()?;
        evaluation.holds &= is_match;
        evaluation.outstanding_results -= 1;
        let Evaluation { id, holds, .. } =
            self.evaluation.take_if(|it| it.outstanding_results == 0)?;
        if self.stop_condition.as_ref().is_none_or(|stop| stop.id != id) {
            return Some(Answer::Response { id, result: Ok(LabResponse::Holds(holds)) });
        }
        if holds { self.on_condition_met() } else { None }
    }

    /// Makes the request `id` wait for `condition`, from `now` for at most `limit_ms`.
    pub(super) fn set_stop_condition(
        &mut self,
        id: u64,
        condition: Condition,
        now: Nanos,
        limit_ms: f64,
    ) {
        self.stop_condition =
            Some(StopCondition { id, condition, started_at: now, limit_ms, next_check: 0 });
    }

    /// Gives up the stop condition. If there was one, returns the error for a timeout.
    pub(super) fn cancel_stop_condition(&mut self) -> Option<String> {
        let stop = self.stop_condition.take()?;
        Some(format!("the condition did not hold within {} ms", stop.limit_ms))
    }

    /// Schedules an immediate recheck of the stop condition, after a node event.
    pub(super) fn request_recheck(&mut self) {
        if let Some(stop) = &mut self.stop_condition {
            stop.next_check = 0;
        }
    }

    /// Checks the stop condition, if a check is due. `end` is its time limit. Returns the answer if
    /// it holds without a query at a node.
    pub(super) fn check_stop_condition(
        &mut self,
        end: Nanos,
        simulation: &mut Simulation,
        playback: Playback,
    ) -> Option<Answer> {
        let now = simulation.now();
        let stop = self.stop_condition.as_mut().filter(|stop| now >= stop.next_check)?;
        // Schedule the next check no later than the time limit, so that a final check happens
        // there.
        stop.next_check =
            if now < end { end.min(now + CONDITION_POLL_INTERVAL) } else { Nanos::MAX };
        let (id, condition) = (stop.id, stop.condition.clone());
        if self.evaluate(id, &condition, simulation, playback)? {
            self.on_condition_met()
        } else {
            None
        }
    }

    fn on_condition_met(&mut self) -> Option<Answer> {
        let StopCondition { id, started_at, .. } = self.stop_condition.take()?;
        Some(Answer::ConditionMet { id, started_at })
    }

    pub(super) fn await_hashes(&mut self, id: u64) {
        self.hash_requests.push(id);
    }

    pub(super) fn take_hash_requests(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.hash_requests)
    }
}
