//! Checks Raft's guarantees on the nodes' events, and etcd's on the answers to clients
//! (`answers.rs`). A violation is a bug of Coracle, unless a lesson has disabled a rule.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Role};

use super::answers::Answers;
use crate::protocol::{Body, ClientCall, Method, NodeNumber};

/// The number of applied entries that are stored to compare nodes.
const REMEMBERED: usize = 20_000;
/// The maximum number of reported violations.
const VIOLATIONS_MAX: usize = 20;

/// The events and answers until now.
#[derive(Default)]
pub(super) struct Checker {
    leaders: BTreeMap<u64, NodeNumber>,
    applied: BTreeMap<u64, (u64, i64)>,
    answers: Answers,
    /// Whether two clusters with different histories may run, which the checks cannot tell apart.
    has_given_up: bool,
    pub(super) violations: Vec<String>,
}

impl Checker {
    /// Checks an event of `node`. Returns a sentence if it violates a guarantee.
    pub(super) fn look(&mut self, node: NodeNumber, event: &Event) -> Option<String> {
        let broken = match event {
            _ if self.has_given_up => None,
            Event::Role { role: Role::Leader, term, .. } => self.look_at_leader(node, *term),
            Event::Applied { index, term, revision, .. } => {
                self.look_at_applied(node, *index, (*term, *revision))
            }
            _ => None,
        }?;
        Some(self.note(broken))
    }

    /// A client sends a request.
    pub(super) fn asked(&mut self, caller: ClientCall, method: Method, request: &[u8]) {
        self.answers.asked(caller, method, request);
    }

    /// A client receives a packet. Returns a sentence if it violates a guarantee.
    pub(super) fn answered(&mut self, client: NodeNumber, body: &Body) -> Option<String> {
        let Body::RpcReply { call, data } = body else { return None };
        let broken = self.answers.answered((client, *call), data).filter(|_| !self.has_given_up)?;
        Some(self.note(broken))
    }

    /// The visitor damages a disk.
    pub(super) fn expect_losses(&mut self) {
        self.answers.expect_losses();
    }

    /// A restored or forced cluster begins, whose history may differ from the earlier one.
    pub(super) fn begin_again(&mut self) {
        *self = Checker { violations: std::mem::take(&mut self.violations), ..Checker::default() };
    }

    /// A node of the earlier cluster runs beside it.
    pub(super) fn give_up(&mut self) {
        self.has_given_up = true;
    }

    fn note(&mut self, broken: String) -> String {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(broken.clone());
        }
        broken
    }

    /// Election safety (Raft paper, figure 3): a term has at most one leader.
    fn look_at_leader(&mut self, node: NodeNumber, term: u64) -> Option<String> {
        let first = *self.leaders.entry(term).or_insert(node);
        (first != node).then(|| format!("nodes {first} and {node} both led in term {term}"))
    }

    /// State machine safety (Raft paper, figure 3): all nodes apply the same entry at an index.
    /// Since applying is deterministic, they also have the same revision afterwards.
    fn look_at_applied(
        &mut self,
        node: NodeNumber,
        index: u64,
        entry: (u64, i64),
    ) -> Option<String> {
        let first = *self.applied.entry(index).or_insert(entry);
        while self.applied.len() > REMEMBERED {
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
