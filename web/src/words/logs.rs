//! The texts of the panel that compares the logs.

use coracle_lab::protocol::NodeNumber;

use super::{node, node_first};
use crate::state::logs::{Entry, Fate};

pub(crate) const TITLE: &str = "The logs of all nodes";
pub(crate) const ABOUT: &str = "Each node writes all changes into its log, in the same order. \
     Point at an entry, or go to it with Tab and the arrow keys.";
pub(crate) const EMPTY: &str = "No node has written anything yet.";
pub(crate) const NODE: &str = "Node";
/// All marks with their meanings.
pub(crate) const MARKS: [(Fate, &str); 4] = [
    (Fate::Applied, "applied"),
    (Fate::Committed, "committed"),
    (Fate::Waiting, "not known to be committed"),
    (Fate::Overwritten, "will be overwritten"),
];
pub(crate) const SNAPSHOT: &str = "snapshot";

/// The character of a mark, which is readable without its colour.
pub(crate) fn sign(fate: Fate) -> &'static str {
    match fate {
        Fate::Applied => "✓",
        Fate::Committed => "●",
        Fate::Waiting => "…",
        Fate::Overwritten => "✗",
    }
}

/// The description of an entry for screen readers. It follows the entry's command.
pub(crate) fn spoken(at: NodeNumber, entry: &Entry) -> String {
    let fate = match entry.fate {
        Fate::Applied => "applied",
        Fate::Committed => "committed",
        Fate::Waiting => "not known to be committed",
        Fate::Overwritten => "will be overwritten",
    };
    format!(", entry {} of {}, {fate}", entry.index, node(at))
}

/// Describes an entry and its state.
pub(crate) fn about_entry(at: NodeNumber, entry: &Entry, command: &str) -> String {
    let Entry { index, term, fate } = *entry;
    let who = node_first(at);
    let command = if command.is_empty() { "a change" } else { command };
    let fate = match fate {
        Fate::Applied => {
            format!("{who} has applied it: the node's data contains this change.")
        }
        Fate::Committed => format!(
            "It is committed, so it cannot be lost. {who} has not yet applied it to its data."
        ),
        Fate::Waiting => format!(
            "{who} does not know whether it is committed. Until a leader commits it, it can be \
             lost."
        ),
        Fate::Overwritten => format!(
            "It was never committed, and the cluster has committed another entry instead. \
             The leader overwrites it when it reaches {}.",
            node(at)
        ),
    };
    format!("Entry {index}, from term {term}: {command}. {fate}")
}

/// Describes the snapshot that replaces the entries before `first`.
pub(crate) fn about_snapshot(at: NodeNumber, first: u64) -> String {
    format!(
        "{} no longer has the entries before {first}. It keeps a snapshot instead: the data that \
         they resulted in.",
        node_first(at)
    )
}

pub(crate) const GRID: &str = "The logs by index, with the term of each entry";
