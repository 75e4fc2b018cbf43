//! The strings of the log table.

use coracle_lab::protocol::NodeNumber;

use super::{node, node_capitalized};
use crate::model::logs::{EntryState, LogEntry};

pub(crate) const TITLE: &str = "The logs";
pub(crate) const INDEX: &str = "Index";
pub(crate) const COMMITTED: &str = "committed";
pub(crate) const NOT_COMMITTED: &str = "pending";
pub(crate) const SNAPSHOT: &str = "snapshot";
pub(crate) const NO_OP: &str = "no-op";
pub(crate) const NO_OP_DESCRIPTION: &str =
    "A new leader first appends a no-op entry. It changes no keys.";
pub(crate) const EMPTY_LOG: &str = "empty log";
pub(crate) const LOST: &str = "can no longer be committed";
/// Shown instead of the log of a real member that does not respond.
pub(crate) const NO_REPORT: &str = "no report";

/// The note shown in a node's row if its log ends before the table's first visible column.
pub(crate) fn log_end_note(last: Option<u64>) -> String {
    match last {
        Some(index) => format!("ends at index {index}"),
        None => "ends before these entries".to_owned(),
    }
}

/// The state of an entry for screen readers. It follows the entry's label.
pub(crate) fn aria_suffix(state: EntryState) -> &'static str {
    match state {
        EntryState::Applied | EntryState::Committed => ", committed",
        EntryState::Uncommitted => ", not known to be committed",
        EntryState::Overwritten => ", will be overwritten",
    }
}

/// Describes an entry and its state.
pub(crate) fn describe_entry(at: NodeNumber, entry: &LogEntry, command: &str) -> String {
    let LogEntry { index, term, state } = *entry;
    let who = node_capitalized(at);
    let command = if command.is_empty() { "a change" } else { command };
    let state = match state {
        EntryState::Applied => {
            format!("{who} has applied it: the node's data contains this change.")
        }
        EntryState::Committed => format!(
            "It is committed, so it cannot be lost. {who} has not yet applied it to its data."
        ),
        EntryState::Uncommitted => format!(
            "{who} does not know whether it is committed. Until a leader commits it, it can be \
             lost."
        ),
        EntryState::Overwritten => format!(
            "It was never committed, and the cluster has committed another entry instead. The \
             leader will overwrite it once it can reach {}.",
            node(at)
        ),
    };
    format!("Entry {index}, from term {term}: {command}. {state}")
}

/// Describes the snapshot that replaces the entries before `first`.
pub(crate) fn describe_snapshot(at: NodeNumber, first: u64) -> String {
    format!(
        "{} no longer has the entries before {first}. It keeps a snapshot of the resulting state \
         instead.",
        node_capitalized(at)
    )
}

pub(crate) const TABLE_LABEL: &str = "The logs: a row for each node, and a column for each index";
