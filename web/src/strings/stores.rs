//! The strings for the panel that compares the key-value stores of all nodes.

use coracle_lab::protocol::NodeNumber;
use coracle_lab::protocol::queries::{Key, Lease, QueryError};

use super::{node_capitalized, quoted_bytes};
use crate::model::stores::KeyCell;

pub(crate) const TITLE: &str = "The keys of all nodes";
pub(crate) const ABOUT: &str = "Each node has a copy of all keys. A red value differs from the \
                                most recent copy. For details, hover over a value or select it \
                                with Tab and the arrow keys.";
pub(crate) const EMPTY: &str = "There are no keys here.";
pub(crate) const TRUNCATED: &str = "There are more keys than are shown here.";
pub(crate) const KEY: &str = "Key";
pub(crate) const REVISION: &str = "At revision";
pub(crate) const NEWEST: &str = "newest";
/// The placeholders for a cell whose node does not have the key, and for one whose node does not
/// respond.
pub(crate) const NO_KEY: &str = "–";
pub(crate) const UNKNOWN: &str = "?";

pub(crate) fn node_column(number: NodeNumber) -> String {
    node_capitalized(number)
}

pub(crate) fn key_name(key: &[u8]) -> String {
    cell_text(key)
}

pub(crate) fn value(key: &Key) -> String {
    cell_text(&key.value)
}

/// A key's modification revision, for its cell.
pub(crate) fn mod_revision(key: &Key) -> String {
    format!("revision {}", key.mod_revision)
}

/// The text of a cell, shortened if necessary.
fn cell_text(text: &[u8]) -> String {
    super::truncate(&String::from_utf8_lossy(text), 100)
}

/// Describes the state of one key on one node.
pub(crate) fn describe(
    at: NodeNumber,
    name: &[u8],
    cell: &KeyCell,
    lease: Option<&Lease>,
) -> String {
    let (name, who) = (quoted_bytes(name), node_capitalized(at));
    match cell {
        KeyCell::Unknown => format!("{who} cannot be queried for {name} right now."),
        KeyCell::Key { key: None, diverges: true } => {
            format!("{who} does not have {name}, unlike the node with the newest data.")
        }
        KeyCell::Key { key: None, .. } => {
            format!("{who} does not have {name}, and neither does the node with the newest data.")
        }
        KeyCell::Key { key: Some(key), diverges } => {
            let changes = match key.version {
                1 => "has not changed since (version 1)".into(),
                version => {
                    format!("was last changed at revision {} (version {version})", key.mod_revision)
                }
            };
            let lease = match (key.lease, lease) {
                (0, _) => String::new(),
                (id, lease) => {
                    let left = lease.and_then(time_left).map_or(String::new(), |left| {
                        format!(", which expires in {left} unless a client renews it")
                    });
                    format!(" It is attached to lease {id:x}{left}.")
                }
            };
            let diverges = match diverges {
                true => " The node with the newest data has a different value.",
                false => "",
            };
            format!(
                "{who} has the value {} for {name}. The key was created at revision {} and \
                 {changes}.{lease}{diverges}",
                quoted_bytes(&key.value),
                key.create_revision
            )
        }
    }
}

/// Why a node's keys are not shown. `error` is the error that the node returned.
pub(crate) fn query_error(at: NodeNumber, error: &str) -> String {
    let who = node_capitalized(at);
    match QueryError::from_wire(at, error) {
        Some(QueryError::FutureRevision) => format!("{who} has not reached this revision yet."),
        Some(QueryError::Compacted) => format!("{who} has compacted this revision."),
        Some(QueryError::NotRunning) => {
            format!("{who} is not running, so it cannot be queried. Its data is still on disk.")
        }
        None => format!("{who} cannot be queried: {error}"),
    }
}

/// The remaining time of a lease, if its node knows it.
fn time_left(lease: &Lease) -> Option<String> {
    lease.left_ms.map(|time_left| format!("{:.0} s", (time_left / 1000.0).ceil()))
}
