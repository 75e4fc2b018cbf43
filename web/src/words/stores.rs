//! The texts of the panel that compares the keys.

use coracle_lab::looks::{Key, Lease, LookError};
use coracle_lab::protocol::NodeNumber;

use super::{bytes, node_first};
use crate::model::stores::Cell;

pub(crate) const TITLE: &str = "The keys of all nodes";
pub(crate) const ABOUT: &str = "Each node has a copy of all keys. A red value differs from the \
                                most recent copy. For details, hover over a value or select it \
                                with Tab and the arrow keys.";
pub(crate) const EMPTY: &str = "There are no keys here.";
pub(crate) const CUT: &str = "There are more keys than are shown here.";
pub(crate) const KEY: &str = "Key";
pub(crate) const REVISION: &str = "At revision";
pub(crate) const NEWEST: &str = "newest";
/// The content of a cell if the node does not have the key, and if it does not answer.
pub(crate) const NO_KEY: &str = "–";
pub(crate) const UNKNOWN: &str = "?";

pub(crate) fn node_column(number: NodeNumber) -> String {
    node_first(number)
}

pub(crate) fn key_name(key: &[u8]) -> String {
    shown(key)
}

pub(crate) fn value(key: &Key) -> String {
    shown(&key.value)
}

/// The version and the revisions of a key, in short form.
pub(crate) fn versions(key: &Key) -> String {
    format!("revision {}", key.mod_revision)
}

/// The text of a cell, shortened if necessary.
fn shown(text: &[u8]) -> String {
    super::cut(&String::from_utf8_lossy(text), 100)
}

/// Describes a key of a node.
pub(crate) fn about(at: NodeNumber, name: &[u8], cell: &Cell, lease: Option<&Lease>) -> String {
    let (name, who) = (bytes(name), node_first(at));
    match cell {
        Cell::Unknown => format!("{who} cannot be queried for {name} right now."),
        Cell::Key { key: None, differs: true } => {
            format!("{who} does not have {name}, unlike the node with the newest data.")
        }
        Cell::Key { key: None, .. } => {
            format!("{who} does not have {name}, and neither does the node with the newest data.")
        }
        Cell::Key { key: Some(key), differs } => {
            let changes = match key.version {
                1 => "has not changed since (version 1)".into(),
                version => {
                    format!("was last changed at revision {} (version {version})", key.mod_revision)
                }
            };
            let lease = match (key.lease, lease) {
                (0, _) => String::new(),
                (id, lease) => {
                    let left = lease.and_then(left).map_or(String::new(), |left| {
                        format!(", which expires in {left} unless a client renews it")
                    });
                    format!(" It is attached to lease {id:x}{left}.")
                }
            };
            let differs = match differs {
                true => " The node with the newest data has a different value.",
                false => "",
            };
            format!(
                "{who} has the value {} for {name}. The key was created at revision {} and \
                 {changes}.{lease}{differs}",
                bytes(&key.value),
                key.create_revision
            )
        }
    }
}

/// Why the keys of a node are not shown. `error` is the node's answer.
pub(crate) fn no_answer(at: NodeNumber, error: &str) -> String {
    let who = node_first(at);
    match LookError::from_wire(at, error) {
        Some(LookError::FutureRevision) => format!("{who} has not reached this revision yet."),
        Some(LookError::Compacted) => format!("{who} has compacted this revision."),
        Some(LookError::NotRunning) => {
            format!("{who} is not running, so it cannot be queried. Its data is still on disk.")
        }
        None => format!("{who} cannot be queried: {error}"),
    }
}

/// The remaining time of a lease, if its node knows it.
fn left(lease: &Lease) -> Option<String> {
    lease.left_ms.map(|left| format!("{:.0} s", (left / 1000.0).ceil()))
}
