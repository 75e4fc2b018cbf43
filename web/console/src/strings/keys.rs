//! The strings of the "Keys", "Changes" and "Leases" views.

use coracle_api::console::{KeyValue, Lease};

use super::{count_with_noun, format_seconds, format_size};

pub(crate) const KEYS: &str = "Keys";
pub(crate) const KEY: &str = "Key";
pub(crate) const VALUE: &str = "Value";
pub(crate) const PREFIX: &str = "Prefix";
pub(crate) const PREFIX_HINT: &str = "Type a key prefix";
pub(crate) const BREADCRUMBS: &str = "Path of the prefix";
pub(crate) const ALL_KEYS: &str = "All keys";
pub(crate) const NO_KEYS: &str = "No keys that you can read have this prefix.";
pub(crate) const PREVIOUS: &str = "Previous page";
pub(crate) const NEXT: &str = "Next page";
pub(crate) const FOLLOW: &str = "Follow changes";
pub(crate) const PAST_CHANGES: &str = "Past changes";
pub(crate) const CONFIRM_DISCARD: &str = "Your edit is not saved. Discard it?";
pub(crate) const SELECT_KEY_HINT: &str = "Choose a key to see its value and its history.";
pub(crate) const READ_ONLY: &str =
    "This console is read-only. Edits need a voting member with --console-write.";
pub(crate) const BACK: &str = "Back to the list";
pub(crate) const NO_KEY: &str = "This key does not currently exist.";
pub(crate) const ESCAPING_HINT: &str = "Not plain text: \\xNN is a byte, \\r a carriage return, \
                                        and \\\\ a backslash.";
pub(crate) const BAD_ESCAPE: &str = "A backslash must start one of \\\\, \\r or \\xNN.";
pub(crate) const EMPTY_KEY: &str = "The key must not be empty.";
pub(crate) const NEW_KEY: &str = "New key";
pub(crate) const EDIT: &str = "Edit";
pub(crate) const SAVE: &str = "Save";
pub(crate) const OVERWRITE: &str = "Replace it with my text";
pub(crate) const CREATE_AGAIN: &str = "Create it again";
pub(crate) const CANCEL: &str = "Cancel";
pub(crate) const DELETE: &str = "Delete";
pub(crate) const ALREADY_EXISTS: &str = "Nothing was saved: this key already exists. Its value is:";
pub(crate) const CONCURRENTLY_DELETED: &str =
    "Nothing was saved: the key was deleted in the meantime.";
pub(crate) const NOT_DELETED: &str = "Nothing was deleted: the key changed in the meantime.";
pub(crate) const HISTORY: &str = "History";
pub(crate) const HISTORY_COLUMNS: [&str; 3] = ["Revision", "From", "To"];
pub(crate) const DELETED: &str = "deleted";
pub(crate) const PUT: &str = "put";
pub(crate) const CHANGES: &str = "Changes";
pub(crate) const CHANGE_COLUMNS: [&str; 4] = ["Revision", "Change", "Key", "Value"];
pub(crate) const NO_CHANGES: &str = "Waiting for changes. The newest one appears first.";
pub(crate) const FEED_GAP_NOTE: &str =
    "Changes are missing here: there were too many, or they were compacted.";
pub(crate) const PAUSE: &str = "Pause";
pub(crate) const RESUME: &str = "Continue";
pub(crate) const LEASES: &str = "Leases";
pub(crate) const LEASE_COLUMNS: [&str; 3] = ["Lease", "Time left", "Keys"];
pub(crate) const SEARCH_ALL: &str = "Search key names";
pub(crate) const SEARCH_PREFIX: &str = "Search key names under this prefix";
pub(crate) const SEARCH: &str = "Search names";
pub(crate) const EXPORT: &str = "Export prefix";
pub(crate) const IMPORT: &str = "Import";
pub(crate) const GRANT_LEASE: &str = "Grant a lease";
pub(crate) const TTL: &str = "TTL in seconds";
pub(crate) const RENEW: &str = "Renew";
pub(crate) const ATTACH_KEY: &str = "Attach a key";
pub(crate) const REVOKE: &str = "Revoke";
pub(crate) const ATTACH: &str = "Attach";
pub(crate) const ATTACHED_KEY: &str = "Key to attach";

pub(crate) fn key_count(number: u64) -> String {
    count_with_noun(number, "key")
}

pub(crate) fn more_keys(number: u64) -> String {
    format!("and {}", count_with_noun(number, "more key"))
}

/// The number of search results. `page` is `None` if there is only one page.
pub(crate) fn result_count(number: u64, page: Option<usize>) -> String {
    match page {
        Some(page) => format!("{} on page {page}.", key_count(number)),
        None => format!("{} found.", key_count(number)),
    }
}

pub(crate) fn lease_count(number: u64) -> String {
    count_with_noun(number, "lease")
}

pub(crate) fn lease_granted_message(lease: &str) -> String {
    format!("Granted lease {lease}.")
}

pub(crate) fn confirm_revocation(lease: &str, number: u64) -> String {
    format!("Revoke lease {lease}? This deletes its {}.", key_count(number))
}

pub(crate) fn diff_title(from: i64, to: i64) -> String {
    format!("From revision {from} to revision {to}")
}

pub(crate) fn undo_label(revision: i64) -> String {
    format!("Bring back revision {revision}…")
}

pub(crate) fn key_metadata(kv: &KeyValue) -> String {
    let KeyValue { version, mod_revision, create_revision, lease, .. } = kv;
    let lease = if *lease == 0 { String::new() } else { format!(" · lease {lease:016x}") };
    format!(
        "{} · version {version} · changed in revision {mod_revision} · created in revision \
         {create_revision}{lease}",
        format_size(kv.size)
    )
}

pub(crate) fn confirm_invalid_json(reason: &str) -> String {
    format!("The stored value is valid JSON, but your text is not: {reason}. Save it anyway?")
}

pub(crate) fn conflict_message(revision: i64) -> String {
    format!("Nothing was saved: revision {revision} changed this key to:")
}

pub(crate) fn confirm_deletion(revision: i64) -> String {
    format!("Delete the key as of revision {revision}?")
}

pub(crate) fn failed_edit(reason: &str, is_uncertain: bool) -> String {
    let outcome = if is_uncertain { "was not confirmed" } else { "was rejected" };
    format!("The change {outcome}: {reason}")
}

pub(crate) fn compacted_note(revision: i64) -> String {
    format!("The history before revision {revision} is compacted.")
}

pub(crate) fn radio_label(column: &str, revision: i64) -> String {
    format!("{column} revision {revision}")
}

pub(crate) fn change_limit_note(number: usize) -> String {
    format!("The list keeps the latest {number} changes.")
}

pub(crate) fn time_left(lease: &Lease) -> String {
    let [left, granted] = [lease.ttl, lease.granted_ttl].map(|it| format_seconds(it.max(0) as u64));
    format!("{left} of {granted}")
}
