//! The strings of export, import and undo.

use super::{count_with_noun, format_count, format_size};

pub(crate) const READING: &str = "Reading the keys…";
pub(crate) const TOO_LARGE: &str =
    "A file can hold at most 256 MiB. Use a longer prefix, or take a snapshot.";
pub(crate) const SECRETS_WARNING: &str = "The file contains all their values, including secrets.";
pub(crate) const KEYS_ONLY_HINT: &str = "The file has no values. Was it made with --keys-only?";
pub(crate) const NO_KVS_LIST: &str = "it has no \"kvs\" list";
pub(crate) const TRUNCATED: &str = "it was truncated by --limit (\"more\" is true)";
pub(crate) const NO_CHANGE: &str = "There is nothing to change.";
pub(crate) const IMPORT: &str = "Import";
pub(crate) const UNDO: &str = "Bring back";
pub(crate) const CANCEL: &str = "Cancel";
pub(crate) const CREATE: &str = "Create";
pub(crate) const CHANGE: &str = "Change";
pub(crate) const CLEAR_VALUE: &str = "Empty";
pub(crate) const DELETE: &str = "Delete";
pub(crate) const FROM_OTHER_CHANGES: &str = " affected by other changes";
pub(crate) const WITHOUT_LEASE: &str = " permanently, without the former lease";
pub(crate) const WITHOUT_VALUE: &str = " with an empty value";
pub(crate) const NO_VALUE_IN_FILE: &str = "the file has no value for it";
pub(crate) const WRITING: &str = "Writing…";
pub(crate) const NAVIGATION_WARNING: &str = "Leaving this view cancels the operation.";
pub(crate) const COMPARING: &str = "Comparing…";
pub(crate) const TOO_MANY_KEYS: &str =
    "Too many keys differ. Choose a longer prefix, or use coracle ctl undo.";
pub(crate) const SKIP: &str = "Skip";

fn key_count(number: usize) -> String {
    count_with_noun(number as u64, "key")
}

pub(crate) fn read_progress(number: usize) -> String {
    format!("Read {}…", key_count(number))
}

pub(crate) fn export_summary(number: usize, revision: i64) -> String {
    format!("Exported {} as of revision {revision}.", key_count(number))
}

pub(crate) fn invalid_export(file: &str, reason: &str) -> String {
    format!("{file} is not an export: {reason}. Nothing was written.")
}

pub(crate) fn not_base64(entry: usize) -> String {
    format!("entry {entry} needs a key and a value in base64")
}

pub(crate) fn duplicate_key(entry: usize) -> String {
    format!("entry {entry} repeats a key")
}

pub(crate) fn comparing_file(number: usize) -> String {
    format!("Comparing {} with the store…", key_count(number))
}

pub(crate) fn file_summary(file: &str, all: usize, equal: usize) -> String {
    format!("{file} has {}. Unchanged: {equal}.", key_count(all))
}

pub(crate) fn too_large(number: usize, max_bytes: u64) -> String {
    format!(
        "This skips {} larger than --max-request-bytes ({}):",
        key_count(number),
        format_size(max_bytes)
    )
}

pub(crate) fn compare_progress(number: usize) -> String {
    format!("Comparing: {} so far…", count_with_noun(number as u64, "difference"))
}

pub(crate) fn effect_summary(verb: &str, number: usize) -> String {
    format!("{verb} {}", key_count(number))
}

/// Summarises a plan. Each of `effects` is a string returned by [`effect_summary`].
pub(crate) fn plan_summary(effects: &[String]) -> String {
    let all = if effects.is_empty() { "change no keys".into() } else { effects.join(", ") };
    format!("This would {}. Nothing has been written yet.", all.to_ascii_lowercase())
}

pub(crate) fn write_progress(done: usize, all: usize) -> String {
    format!("Writing: {} of {}…", format_count(done as u64), key_count(all))
}

pub(crate) fn done_message(number: usize) -> String {
    format!("Done: changed {}.", key_count(number))
}

pub(crate) fn stopped_message(number: usize) -> String {
    format!(
        "Stopped after {}; some of the next keys may have been written too. Run it again to see \
         what remains.",
        key_count(number)
    )
}

pub(crate) fn skipped_message(number: usize) -> String {
    format!(
        "Skipped {} that changed after the preview, or that cannot be written:",
        key_count(number)
    )
}
