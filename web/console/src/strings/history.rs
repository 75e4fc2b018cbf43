//! The strings of the "History" view.

use coracle_api::console::{PastChange, PastChanges, PlanUndo};
use yew::{Html, html};

use super::keys::key_count;
use crate::browser::format_local_time;
use crate::key_label;
use crate::location::UndoScope;

pub(crate) const HISTORY: &str = "History";
pub(crate) const PREFIX: &str = "Prefix";
pub(crate) const ALL_KEYS: &str = "all keys";
pub(crate) const OR_REVISION: &str = "or revision";
pub(crate) const SHOW: &str = "Show";
pub(crate) const COMPACTED: &str = "That point in time has been compacted. If the cluster has a \
                                    backup, run: coracle ctl undo --prefix PREFIX --time=TIME \
                                    --from-backup=DIRECTORY";
pub(crate) const CHANGES: &str = "Changes";
pub(crate) const KEYS_AT_REVISION: &str = "Keys as they were";
pub(crate) const UNDO: &str = "Bring back…";
pub(crate) const OLDEST_CHANGES: &str = "These are the oldest changes that the cluster keeps.";
pub(crate) const SELECT_TIME_HINT: &str = "Choose the time or the revision to go back to.";
pub(crate) const EXPORT: &str = "Export";
pub(crate) const UNDO_VALUE: &str = "Bring back this value…";
pub(crate) const LATER: &str = "Later changes";
pub(crate) const NO_CHANGES: &str =
    "The history has no changes to matching keys that you can read.";
pub(crate) const EARLIER: &str = "Earlier changes";
pub(crate) const WITH_PREFIX: &str = " with the prefix ";
pub(crate) const OPEN_KEY: &str = "Open the key";
pub(crate) const UNDO_KEY: &str = "Bring back its previous state…";
pub(crate) const KEYS_BEFORE: &str = "Show the previous keys";
pub(crate) const UNDO_KEYS: &str = "Bring back the previous state…";
pub(crate) const DELETED_KEYS: &str = "Deleted keys";
pub(crate) const RESTORED: &str = "All were written again.";
pub(crate) const SHOW_DELETED: &str = "Show them";

pub(crate) fn time_label(zone: &str) -> String {
    format!("Time ({zone})")
}

pub(crate) fn future_revision(asked: i64, newest: i64) -> String {
    format!("This member has not reached revision {asked} yet. Its latest is {newest}.")
}

pub(crate) fn point_in_time(PastChanges { revision, time, .. }: &PastChanges) -> String {
    match time {
        Some(time) => format!("revision {revision} ({})", format_local_time(*time)),
        None => format!("revision {revision}"),
    }
}

pub(crate) fn selected_label(point_in_time: &str) -> String {
    format!("Selected: {point_in_time}")
}

pub(crate) fn keys_at_title(point_in_time: &str) -> String {
    format!("The keys at {point_in_time}.")
}

pub(crate) fn compacted_up_to(revision: i64) -> String {
    format!("Changes up to revision {revision} are compacted.")
}

pub(crate) fn undo_heading(target: &PlanUndo, scope: UndoScope, point_in_time: &str) -> Html {
    let (subject, joint) = match scope {
        UndoScope::Everything if target.is_key => ("", "the key "),
        UndoScope::Everything if target.prefix.is_empty() => (ALL_KEYS, ""),
        UndoScope::Everything => ("", "the prefix "),
        UndoScope::NextChange => ("the changed keys", WITH_PREFIX),
        UndoScope::Deletion { .. } => ("the deleted keys", WITH_PREFIX),
    };
    let what = [subject, if target.prefix.is_empty() { "" } else { joint }].concat();
    html! {
        <>
            { "Bring " }{ what }{ key_label::markup(&target.prefix) }
            { format!(" back to {point_in_time}.") }
        </>
    }
}

pub(crate) fn time_and_revision(change: &PastChange) -> String {
    let time = change.time.map_or_else(|| "time unknown".into(), format_local_time);
    format!("{time} · revision {} ", change.revision)
}

/// Summarizes a revision's changes. Omits the count for a single key, whose name the caller
/// appends.
pub(crate) fn change_summary(change: &PastChange, is_single: bool) -> String {
    match (change.puts, change.deletions) {
        (_, 0) if is_single => "put".into(),
        (0, _) if is_single => "deleted".into(),
        (puts, 0) => format!("put {}", key_count(puts)),
        (0, deletions) => format!("deleted {}", key_count(deletions)),
        (puts, deletions) => {
            format!("put {} and deleted {}", key_count(puts), key_count(deletions))
        }
    }
}

pub(crate) fn deletion_summary(change: &PastChange) -> Html {
    html! {
        <>
            { key_count(change.deletions) }
            if !change.prefix.is_empty() { { WITH_PREFIX }{ key_label::markup(&change.prefix) } }
            { " were deleted" }
        </>
    }
}

pub(crate) fn revision_range(
    PastChange { revision, last_revision, time, .. }: &PastChange,
) -> String {
    let time = time.map(|time| format_local_time(time) + ", ").unwrap_or_default();
    match revision == last_revision {
        true => format!("{time}revision {revision}"),
        false => format!("{time}revisions {revision}–{last_revision}"),
    }
}
