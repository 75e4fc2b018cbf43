//! The strings of export, import and undo.

use super::{counted, format_count, format_size};

pub(crate) const READING: &str = "Reading the keys…";
pub(crate) const TOO_LARGE: &str =
    "A file can hold at most 256 MiB. Use a longer prefix, or take a snapshot.";
pub(crate) const HAS_SECRETS: &str = "The file contains all their values, including secrets.";
pub(crate) const KEYS_ONLY_HINT: &str = "The file has no values. Was it made with --keys-only?";
pub(crate) const NO_KVS_LIST: &str = "it has no \"kvs\" list";
pub(crate) const TRUNCATED: &str = "it was truncated by --limit (\"more\" is true)";
pub(crate) const NO_CHANGE: &str = "There is nothing to change.";
pub(crate) const IMPORT: &str = "Import";
pub(crate) const BRING_BACK: &str = "Bring back";
pub(crate) const CANCEL: &str = "Cancel";
pub(crate) const READ_ONLY: &str =
    "This console is read-only. Start it with --console-write to allow this change.";
pub(crate) const CREATE: &str = "Create";
pub(crate) const CHANGE: &str = "Change";
pub(crate) const EMPTY: &str = "Empty";
pub(crate) const DELETE: &str = "Delete";
pub(crate) const WRITING: &str = "Writing…";
pub(crate) const LEAVING_CANCELS: &str = "Leaving this view cancels the operation.";
pub(crate) const COMPARING: &str = "Comparing…";
pub(crate) const TOO_MANY_KEYS: &str =
    "Too many keys differ. Choose a longer prefix, or use coracle ctl undo.";
pub(crate) const SKIP: &str = "Skip";

fn keys(number: usize) -> String {
    counted(number as u64, "key")
}

pub(crate) fn read_progress(number: usize) -> String {
    format!("Read {}…", keys(number))
}

pub(crate) fn exported(number: usize, revision: i64) -> String {
    format!("Exported {} as of revision {revision}.", keys(number))
}

pub(crate) fn invalid_export(file: &str, reason: &str) -> String {
    format!("{file} is not an export: {reason}. Nothing was written.")
}

pub(crate) fn not_base64(entry: usize) -> String {
    format!("entry {entry} needs a key and a value in base64")
}

pub(crate) fn repeated_key(entry: usize) -> String {
    format!("entry {entry} repeats a key")
}

pub(crate) fn comparing_file(number: usize) -> String {
    format!("Comparing {} with the store…", keys(number))
}

pub(crate) fn file_summary(file: &str, all: usize, equal: usize) -> String {
    format!("{file} has {}. Unchanged: {equal}.", keys(all))
}

pub(crate) fn too_large(number: usize, max_bytes: u64) -> String {
    format!(
        "This skips {} larger than --max-request-bytes ({}):",
        keys(number),
        format_size(max_bytes)
    )
}

pub(crate) fn leases_dropped(number: usize) -> String {
    format!("{} had a lease, and will be created without one.", keys(number))
}

pub(crate) fn compare_progress(number: usize) -> String {
    format!("Comparing: {} so far…", counted(number as u64, "difference"))
}

pub(crate) fn effect(verb: &str, number: usize) -> String {
    format!("{verb} {}", keys(number))
}

/// Summarizes a plan. `effects` are results of [`effect`].
pub(crate) fn plan_summary(effects: &[String]) -> String {
    let all = if effects.is_empty() { "change no keys".into() } else { effects.join(", ") };
    format!("This would {}. Nothing has been written yet.", all.to_ascii_lowercase())
}

pub(crate) fn write_progress(done: usize, all: usize) -> String {
    format!("Writing: {} of {}…", format_count(done as u64), keys(all))
}

pub(crate) fn done(number: usize) -> String {
    format!("Done: changed {}.", keys(number))
}

pub(crate) fn stopped(number: usize) -> String {
    format!(
        "Stopped after {}; some of the next keys may have been written too. Run it again to see \
         what remains.",
        keys(number)
    )
}

pub(crate) fn skipped(number: usize) -> String {
    format!("Skipped {} that changed after the preview, or that cannot be written:", keys(number))
}
