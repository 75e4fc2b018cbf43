//! Optional elements of the cluster diagram, which each step enables as they are introduced.

use serde::{Deserialize, Serialize};

/// An optional element of the cluster picture. Nodes, links and their faults are always drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Symbol {
    /// The learner as a client, with the latest request and response.
    You,
    /// The shapes and names of leader, candidate and follower.
    Roles,
    /// The election timers.
    Timers,
    /// Election messages, and each candidate's vote count.
    Votes,
    Heartbeats,
    /// The term of each node, and a colour for each term.
    Terms,
    /// Log entries written by clients, and the messages that replicate them.
    Logs,
    /// Whether an entry is committed.
    Commits,
    /// The index and term of each entry, and the nodes' internal entries, such as no-op entries.
    Indexes,
    /// The revision of each node's store.
    Revisions,
    /// The Raft paper's message names, instead of plain-language labels.
    Names,
}

impl Symbol {
    pub const ALL: [Symbol; 11] = [
        Symbol::You,
        Symbol::Roles,
        Symbol::Timers,
        Symbol::Votes,
        Symbol::Heartbeats,
        Symbol::Terms,
        Symbol::Logs,
        Symbol::Commits,
        Symbol::Indexes,
        Symbol::Revisions,
        Symbol::Names,
    ];
}

/// The nodes, and the part of each node, that the cluster diagram highlights in a step. Everything
/// else is dimmed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Focus {
    /// The nodes to highlight. Empty means all nodes.
    pub nodes: Vec<u8>,
    pub part: Option<FocusPart>,
}

/// The part of each node that a [`Focus`] highlights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FocusPart {
    Timers,
    Terms,
    Logs,
}
