//! Past changes of keys, with their times in seconds since 1970.

use serde::{Deserialize, Serialize};

use super::Data;

/// Lists the revisions around a moment that have changed keys with `prefix`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetPast {
    pub prefix: Data,
    /// The moment. Without either field, it is the present.
    pub revision: Option<i64>,
    pub time: Option<i64>,
    /// How many revisions up to the moment and after it are wanted; at most 100 each.
    pub earlier: usize,
    pub later: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// The revision that was current at the moment, and when it was committed.
    pub revision: i64,
    pub time: Option<i64>,
    pub compact_revision: i64,
    /// The newest first.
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
    /// The largest and the latest ones, the newest first.
    pub changes: Vec<PastChange>,
    /// The page must wait this long before it asks again by itself, to limit the cost.
    pub refresh_after_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastChange {
    pub revision: i64,
    /// It differs only for a folder that several revisions have emptied.
    pub last_revision: i64,
    pub time: Option<i64>,
    pub puts: u64,
    pub deletions: u64,
    /// A beginning that all changed keys share.
    pub prefix: Data,
    /// The first few of them.
    pub keys: Vec<Data>,
}

/// Previews an undo, by the rules of [`crate::undo`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlanUndo {
    pub prefix: Data,
    /// Whether `prefix` is one key.
    pub is_key: bool,
    pub revision: i64,
    /// [`UndoPlan::next`] of the previous page.
    pub from: Option<Data>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoPlan {
    pub steps: Vec<UndoStep>,
    /// The beginning of the next page. An empty page can have one.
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoAction {
    Create,
    Change,
    Delete,
    Skip,
}

/// Brings keys back to `revision`. The response has those that have changed since their preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    pub revision: i64,
    /// Each with [`UndoStep::seen`].
    pub keys: Vec<(Data, i64)>,
}
