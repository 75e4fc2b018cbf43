//! The strings of the "Clients" view, including those that it shares with "Charts".

use coracle_api::console::{CallerId, Grouping};

use super::{count_with_noun, format_caller, format_count, format_size};
use crate::browser::{format_local_time, unix_seconds};
use crate::location::Column;

pub(crate) const PERIOD: &str = "Period";
pub(crate) const NOW: &str = "Now";
pub(crate) const CLIENTS: &str = "Clients";
pub(crate) const PREFIX: &str = "Prefix";
pub(crate) const LEASE_ID: &str = "Lease ID";
pub(crate) const FILTERS: &str = "What is counted";
pub(crate) const ALL_CALLERS: &str = "All callers";
pub(crate) const RESTRICTED_NOTE: &str =
    " You see only your own requests; the root role sees everyone's.";
pub(crate) const ESTIMATED_NOTE: &str =
    " Estimated: small rows were combined, so the others may be too low.";
pub(crate) const GROUPING: &str = "Grouping";
pub(crate) const CALLER: &str = "Caller";
pub(crate) const CALLERS: &str = "Callers";
pub(crate) const NO_PREFIX: &str = "(all keys, or no prefix)";
pub(crate) const CURRENT_PREFIX: &str = "(this prefix itself)";
pub(crate) const ALL_PREFIXES: &str = "All";
pub(crate) const SHOW_KEYS: &str = "Show the keys";
pub(crate) const PREFIXES: &str = "Prefixes";
pub(crate) const KEYS: &str = "Keys";
pub(crate) const ALL_KEYS: &str = "(all keys)";
pub(crate) const SENT_COLUMN: &str = "Sent on its stream";
pub(crate) const HOLDER: &str = "Holder";
pub(crate) const WATCHES: &str = "Current watches";
pub(crate) const RENEWED_COLUMN: &str = "Renewed";
pub(crate) const LEASE: &str = "Lease and one of its keys";
pub(crate) const LEASES: &str = "Current leases";
pub(crate) const LIST_TRUNCATED: &str =
    "This list is incomplete. Choose a caller or a prefix to see others.";

/// Formats a rate or a count for a chart. Values below 10 get one decimal place, unless that digit
/// is zero.
pub(crate) fn format_number(value: f64) -> String {
    match value < 10.0 {
        true => format!("{value:.1}").trim_end_matches(".0").to_owned(),
        false => format_count(value.round() as u64),
    }
}

pub(crate) fn format_bytes(value: f64) -> String {
    format_size(value.round() as u64)
}

/// Formats a time in the browser's time zone, including the date unless it is today.
pub(crate) fn format_time(at_ms: u64) -> String {
    let whole = format_local_time((at_ms / 1_000) as i64);
    match whole.split_once(' ') {
        Some((date, time)) if format_local_time(unix_seconds()).starts_with(date) => {
            time.to_owned()
        }
        _ => whole,
    }
}

pub(crate) fn period_label(seconds: u64) -> String {
    match seconds {
        ..3_600 => format!("{} min", seconds / 60),
        3_600..86_400 => count_with_noun(seconds / 3_600, "hour"),
        _ => count_with_noun(seconds / 86_400, "day"),
    }
}

pub(crate) fn not_responding(member: &str) -> String {
    format!("{member} is not responding, so its figures are missing.")
}

pub(crate) fn not_responding_cached(member: &str) -> String {
    format!("{member} is not responding. Its past stays in the charts until you reload the page.")
}

pub(crate) fn history_disabled(member: &str) -> String {
    format!("{member} records nothing: it runs with --activity-history=false.")
}

pub(crate) fn caller_filter(who: &CallerId) -> String {
    format!("Only {}", format_caller(who))
}

pub(crate) fn counted_period(from_ms: u64, until_ms: u64) -> String {
    format!(
        "Requests from {} to {}. A member's counts reset when it restarts.",
        format_time(from_ms),
        format_time(until_ms)
    )
}

pub(crate) fn grouping_label(group: Grouping) -> &'static str {
    match group {
        Grouping::Each => "each",
        Grouping::User => "by user",
        Grouping::Certificate => "by certificate",
        Grouping::Address => "by address",
    }
}

pub(crate) fn other_callers(group: Grouping) -> &'static str {
    match group {
        Grouping::User => "(no user, and others)",
        Grouping::Certificate => "(no certificate, and others)",
        Grouping::Each | Grouping::Address => "(others)",
    }
}

pub(crate) fn column_title(column: Column) -> &'static str {
    match column {
        Column::Writes => "Writes",
        Column::WrittenBytes => "Written",
        Column::Reads => "Reads",
        Column::ReadBytes => "Read",
        Column::Others => "Other",
        Column::Failed => "Failed",
    }
}

pub(crate) fn last_port(port: u16) -> String {
    format!("last from port {port}")
}

pub(crate) fn deleted_keys(number: u64) -> String {
    format!("{} deleted", count_with_noun(number, "key"))
}

pub(crate) fn large_list_count(number: u64) -> String {
    count_with_noun(number, "large list")
}

pub(crate) fn lag_duration_label(seconds: u64) -> String {
    format!("behind for {} s", format_count(seconds))
}

pub(crate) fn via_member(port: u16, member: &str) -> String {
    if port == 0 { format!("via {member}") } else { format!("port {port}, via {member}") }
}
