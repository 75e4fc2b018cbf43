//! Console messages that list and undo past changes of keys. Times are in Unix seconds.

use serde::{Deserialize, Serialize};

use super::Data;

/// Lists the revisions around a point in time that changed keys with `prefix`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetPastChanges {
    pub prefix: Data,
    /// The point in time, as a revision or a timestamp. If neither is set, it is now.
    pub revision: Option<i64>,
    pub time: Option<i64>,
    /// How many revisions to return up to the point in time, and after it; at most 100 each.
    pub earlier: usize,
    pub later: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastChanges {
    /// The revision that was current at the requested point in time, and when it was committed.
    pub revision: i64,
    pub time: Option<i64>,
    pub compact_revision: i64,
    /// The changes, newest first.
    pub changes: Vec<PastChange>,
}

/// Finds keys with `prefix` that were deleted together and do not exist now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetDeletions {
    pub prefix: Data,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletions {
    /// The largest and the latest deletions, newest first.
    pub changes: Vec<PastChange>,
    /// Minimum delay before the console refreshes automatically, to limit the cost.
    pub refresh_after_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastChange {
    pub revision: i64,
    /// The last revision of the change. Equal to `revision`, unless all keys under a prefix were
    /// deleted over several revisions.
    pub last_revision: i64,
    pub time: Option<i64>,
    pub puts: u64,
    pub deletions: u64,
    /// A common prefix of all changed keys.
    pub prefix: Data,
    /// The first few changed keys.
    pub keys: Vec<Data>,
}

/// Previews an undo, by the rules of [`crate::undo`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlanUndo {
    pub prefix: Data,
    /// Whether `prefix` names a single key rather than a prefix.
    pub is_key: bool,
    pub revision: i64,
    /// [`UndoPlan::next`] of the previous page.
    pub from: Option<Data>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoPlan {
    pub steps: Vec<UndoStep>,
    /// The start key of the next page. A page can be empty and still have a next page.
    pub next: Option<Data>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoStep {
    pub key: Data,
    pub action: UndoAction,
    /// Why the key is skipped.
    pub reason: Option<String>,
    /// The key's `mod_revision` now; 0 if it does not exist.
    pub seen: i64,
    /// The revision of the key's latest put or deletion.
    pub changed_at: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoAction {
    Create,
    Change,
    Delete,
    Skip,
}

/// Reverts keys to `revision`. The response lists the keys that have changed since the preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    pub revision: i64,
    /// The keys to revert, each with its [`UndoStep::seen`] revision.
    pub keys: Vec<(Data, i64)>,
}
