//! The parts of the cluster's picture. A step draws only those that its reader knows and needs.

use serde::{Deserialize, Serialize};

/// Nodes, links and their faults are always drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Symbol {
    /// The reader as a client, with the latest request and its answer.
    You,
    /// The shapes and names of leader, candidate and follower.
    Roles,
    /// The election timers.
    Timers,
    /// The messages of an election, and a candidate's count.
    Votes,
    Heartbeats,
    /// The term of each node, and a colour for each term.
    Terms,
    /// The entries of clients, and the messages that copy them.
    Logs,
    /// Whether an entry is committed.
    Commits,
    /// The index and term of each entry, and the entries that nodes write for themselves.
    Indexes,
    /// The revision of each node's store.
    Revisions,
    /// The names that messages have in the Raft paper, in place of plain words.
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

/// What a step is about. The picture emphasises it, and makes the rest paler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Focus {
    /// If it is empty, all nodes.
    pub nodes: Vec<u8>,
    pub part: Option<Part>,
}

/// A part of each node in a [`Focus`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    Timers,
    Terms,
    Logs,
}
