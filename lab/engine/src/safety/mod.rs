//! Checks Raft's safety properties and etcd's guarantees while a laboratory run is in progress. The
//! former are checked against the nodes' events, and the latter against the responses to clients
//! (`responses.rs`). A violation is a bug in Coracle, unless a lesson has disabled a Raft
//! rule.

mod responses;

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Role};

use self::responses::ResponseChecker;
use crate::protocol::{Body, ClientCall, Method, NodeNumber};

/// How many applied entries are retained for comparison between nodes.
const APPLIED_ENTRIES_MAX: usize = 20_000;
/// The maximum number of reported violations.
const VIOLATIONS_MAX: usize = 20;

/// Checks safety properties against all events and responses so far.
#[derive(Default)]
pub(crate) struct SafetyChecker {
    leaders: BTreeMap<u64, NodeNumber>,
    applied: BTreeMap<u64, (u64, i64)>,
    responses: ResponseChecker,
    /// Whether the checks are disabled, because two clusters with different histories may be
    /// running and cannot be told apart.
    is_disabled: bool,
    violations: Vec<String>,
}

impl SafetyChecker {
    /// Checks an event of `node`. Returns a description if it violates a guarantee.
    pub(crate) fn on_event(&mut self, node: NodeNumber, event: &Event) -> Option<String> {
        let violation = match event {
            _ if self.is_disabled => None,
            Event::Role { role: Role::Leader, term, .. } => self.check_election_safety(node, *term),
            Event::Applied { index, term, revision, .. } => {
                self.check_state_machine_safety(node, *index, (*term, *revision))
            }
            _ => None,
        }?;
        Some(self.record_violation(violation))
    }

    /// Records a request that a client sends.
    pub(crate) fn on_request(&mut self, caller: ClientCall, method: Method, request: &[u8]) {
        self.responses.on_request(caller, method, request);
    }

    /// Checks a packet that a client receives. Returns a description if it violates a guarantee.
    pub(crate) fn on_response(&mut self, client: NodeNumber, body: &Body) -> Option<String> {
        let Body::RpcReply { call, data } = body else { return None };
        let violation =
            self.responses.on_response((client, *call), data).filter(|_| !self.is_disabled)?;
        Some(self.record_violation(violation))
    }

    /// Tolerates the loss of acknowledged writes after the user has corrupted or wiped a disk.
    pub(crate) fn tolerate_lost_writes(&mut self) {
        self.responses.tolerate_lost_writes();
    }

    /// Resets the checks after a restore or `--force-new-cluster`, since the new history may
    /// diverge from the old one.
    pub(crate) fn reset(&mut self) {
        *self = SafetyChecker {
            violations: std::mem::take(&mut self.violations),
            ..SafetyChecker::default()
        };
    }

    /// Disables the checks, because a node of the old cluster is running alongside the new one.
    pub(crate) fn disable(&mut self) {
        self.is_disabled = true;
    }

    pub(crate) fn violations(&self) -> &[String] {
        &self.violations
    }

    fn record_violation(&mut self, violation: String) -> String {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(violation.clone());
        }
        violation
    }

    /// Election safety (Raft paper, figure 3): a term has at most one leader.
    fn check_election_safety(&mut self, node: NodeNumber, term: u64) -> Option<String> {
        let first = *self.leaders.entry(term).or_insert(node);
        (first != node).then(|| format!("nodes {first} and {node} both led in term {term}"))
    }

    /// State machine safety (Raft paper, figure 3): all nodes apply the same entry at an index.
    /// Since applying is deterministic, they also have the same revision afterwards.
    fn check_state_machine_safety(
        &mut self,
        node: NodeNumber,
        index: u64,
        entry: (u64, i64),
    ) -> Option<String> {
        let first = *self.applied.entry(index).or_insert(entry);
        while self.applied.len() > APPLIED_ENTRIES_MAX {
            self.applied.pop_first();
        }
        (first != entry).then(|| {
            format!(
                "node {node} applied entry {index} of term {} to revision {}, another node of \
                 term {} to revision {}",
                entry.0, entry.1, first.0, first.1
            )
        })
    }
}
