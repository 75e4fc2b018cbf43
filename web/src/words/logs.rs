//! The texts of the table of logs.

use coracle_lab::protocol::NodeNumber;

use super::{node, node_first};
use crate::model::logs::{Entry, Fate};

pub(crate) const TITLE: &str = "The logs";
pub(crate) const INDEX: &str = "Index";
pub(crate) const COMMITTED: &str = "committed";
pub(crate) const NOT_COMMITTED: &str = "pending";
pub(crate) const SNAPSHOT: &str = "snapshot";
pub(crate) const EMPTY_ENTRY: &str = "no-op";
pub(crate) const ABOUT_EMPTY_ENTRY: &str =
    "A new leader first appends a no-op entry. It changes no keys.";
pub(crate) const EMPTY_LOG: &str = "empty log";
pub(crate) const LOST: &str = "can no longer be committed";
/// The log of a real member that does not respond.
pub(crate) const NO_REPORT: &str = "no report";

pub(crate) const ABOUT_SET_UP: &str =
    "These entries bootstrapped the cluster: they list its members and change no keys.";

/// The indexes of the set-up, which ends before `end`.
pub(crate) fn range(end: u64) -> String {
    format!("0–{}", end - 1)
}

/// Stands in a row whose last entry is before the first column.
pub(crate) fn ends(last: Option<u64>) -> String {
    match last {
        Some(index) => format!("ends at index {index}"),
        None => "ends before these entries".to_owned(),
    }
}

/// The state of an entry for screen readers. It follows the entry's label.
pub(crate) fn spoken(fate: Fate) -> &'static str {
    match fate {
        Fate::Applied | Fate::Committed => ", committed",
        Fate::Waiting => ", not known to be committed",
        Fate::Overwritten => ", will be overwritten",
    }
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
            "It was never committed, and the cluster has committed another entry instead. The \
             leader will overwrite it once it can reach {}.",
            node(at)
        ),
    };
    format!("Entry {index}, from term {term}: {command}. {fate}")
}

/// Describes the snapshot that replaces the entries before `first`.
pub(crate) fn about_snapshot(at: NodeNumber, first: u64) -> String {
    format!(
        "{} no longer has the entries before {first}. It keeps a snapshot of the resulting state \
         instead.",
        node_first(at)
    )
}

pub(crate) const GRID: &str = "The logs: a row for each node, and a column for each index";
