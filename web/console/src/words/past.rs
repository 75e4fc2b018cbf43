//! The texts of the view "History".

use coracle_api::console::{PastChange, PastChanges, PlanUndo};
use yew::{Html, html};

use super::keys::keys;
use crate::browser::local_time;
use crate::parts::key;

pub(crate) const HISTORY: &str = "History";
pub(crate) const PREFIX: &str = "Prefix";
pub(crate) const ALL_KEYS: &str = "all keys";
pub(crate) const OR_REVISION: &str = "or revision";
pub(crate) const SHOW: &str = "Show";
pub(crate) const COMPACTED: &str = "That point in time has been compacted. If the cluster has a \
                                    backup, run: coracle ctl undo --prefix PREFIX --time=TIME \
                                    --from-backup=DIRECTORY";
pub(crate) const CHANGES: &str = "Changes";
pub(crate) const EARLIER_KEYS: &str = "Keys as they were";
pub(crate) const BRING_BACK: &str = "Bring back…";
pub(crate) const OLDEST: &str = "These are the oldest changes that the cluster keeps.";
pub(crate) const CHOOSE: &str = "Choose the time or the revision to go back to.";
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
pub(crate) const SHOW_THEM: &str = "Show them";

pub(crate) fn time_in(zone: &str) -> String {
    format!("Time ({zone})")
}

pub(crate) fn not_yet(asked: i64, newest: i64) -> String {
    format!("This member has not reached revision {asked} yet. Its latest is {newest}.")
}

pub(crate) fn moment(PastChanges { revision, time, .. }: &PastChanges) -> String {
    match time {
        Some(time) => format!("revision {revision} ({})", local_time(*time)),
        None => format!("revision {revision}"),
    }
}

pub(crate) fn chosen(moment: &str) -> String {
    format!("Selected: {moment}")
}

pub(crate) fn keys_at(moment: &str) -> String {
    format!("The keys at {moment}.")
}

pub(crate) fn compacted_up_to(revision: i64) -> String {
    format!("Changes up to revision {revision} are compacted.")
}

pub(crate) fn undo(target: &PlanUndo, moment: &str) -> Html {
    let what = match target.is_key {
        true => "the key ",
        false if target.prefix.is_empty() => ALL_KEYS,
        false => "the prefix ",
    };
    html! { <>{ "Bring " }{ what }{ key(&target.prefix) }{ format!(" back to {moment}.") }</> }
}

pub(crate) fn when(change: &PastChange) -> String {
    let time = change.time.map_or_else(|| "time unknown".into(), local_time);
    format!("{time} · revision {} ", change.revision)
}

/// What a revision has done. The name of a single key follows in place of the number.
pub(crate) fn what(change: &PastChange, is_single: bool) -> String {
    match (change.puts, change.deletions) {
        (_, 0) if is_single => "put".into(),
        (0, _) if is_single => "deleted".into(),
        (puts, 0) => format!("put {}", keys(puts)),
        (0, deletions) => format!("deleted {}", keys(deletions)),
        (puts, deletions) => format!("put {} and deleted {}", keys(puts), keys(deletions)),
    }
}

pub(crate) fn deleted(change: &PastChange) -> Html {
    html! {
        <>
            { keys(change.deletions) }
            if !change.prefix.is_empty() { { WITH_PREFIX }{ key(&change.prefix) } }
            { " were deleted" }
        </>
    }
}

pub(crate) fn period(PastChange { revision, last_revision, time, .. }: &PastChange) -> String {
    let time = time.map(|time| local_time(time) + ", ").unwrap_or_default();
    match revision == last_revision {
        true => format!("{time}revision {revision}"),
        false => format!("{time}revisions {revision}–{last_revision}"),
    }
}
