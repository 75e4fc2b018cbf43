//! The texts of the views "Charts" and "Clients".

use coracle_api::console::{Deletion, Grouping, Who};

use super::{caller, count, counted, size};
use crate::activity::Column;
use crate::browser::{local_time, unix_seconds};

pub(crate) const PERIOD: &str = "Period";
pub(crate) const CHARTS: &str = "Charts";
pub(crate) const VALUES_AT: &str = "Values at ";
pub(crate) const SLIDER: &str = "Time of the values";
pub(crate) const CLIENTS_THEN: &str = "Clients at this time";
pub(crate) const CHANGES_THEN: &str = "Changes at this time";
pub(crate) const ZOOM_IN: &str = "Zoom in";
pub(crate) const EARLIER: &str = "Earlier";
pub(crate) const LATER: &str = "Later";
pub(crate) const NOW: &str = "Now";
pub(crate) const READ: &str = "read";
pub(crate) const PUT: &str = "put";
pub(crate) const TXN: &str = "txn";
pub(crate) const DELETE: &str = "delete";
pub(crate) const OTHER: &str = "other";
pub(crate) const FAILED: &str = "failed";
pub(crate) const WRITTEN: &str = "written";
pub(crate) const REQUESTS: &str = "Requests a second";
pub(crate) const TRAFFIC: &str = "Bytes a second";
pub(crate) const WRITE_TIME: &str = "Mean time of a write";
pub(crate) const READ_TIME: &str = "Mean time of a read";
pub(crate) const SLOWEST: &str = "Slowest read or write";
pub(crate) const SYNC: &str = "Disk sync";
pub(crate) const ROUND_TRIP: &str = "Round trip";
pub(crate) const LAG: &str = "Lag in entries";
pub(crate) const PROCESSOR: &str = "Processor, % of a core";
pub(crate) const SIZE: &str = "Database size";
pub(crate) const KEYS: &str = "Keys";
pub(crate) const WATCHERS: &str = "Watchers";
pub(crate) const P99: &str = "99th percentile of reads and writes";
pub(crate) const MEMORY: &str = "Memory";
pub(crate) const CONNECTIONS: &str = "Connections";
pub(crate) const LEASE_COUNT: &str = "Leases";
pub(crate) const ALL_KINDS: &str = "all";
pub(crate) const KINDS: &str = "Kinds of events";
pub(crate) const NO_EVENTS: &str = "None in this period.";
pub(crate) const EVENTS: &str = "Events";
pub(crate) const BELOW: &str = " below ";
pub(crate) const SHOW_DELETED: &str = "Show them or bring them back";
pub(crate) const CLIENTS: &str = "Clients";
pub(crate) const PREFIX: &str = "Prefix";
pub(crate) const LEASE_ID: &str = "Lease ID";
pub(crate) const COUNTED: &str = "What is counted";
pub(crate) const ALL_CALLERS: &str = "All callers";
pub(crate) const RESTRICTED: &str = " You see only your own requests; the role root sees all.";
pub(crate) const ESTIMATED: &str =
    " Estimated: small rows were combined, so the others may be too low.";
pub(crate) const GROUPING: &str = "Grouping";
pub(crate) const CALLER: &str = "Caller";
pub(crate) const CALLERS: &str = "Callers";
pub(crate) const NO_PREFIX: &str = "(all keys, or no prefix)";
pub(crate) const OWN_PREFIX: &str = "(this prefix itself)";
pub(crate) const ALL_PREFIXES: &str = "All";
pub(crate) const SHOW_KEYS: &str = "Show the keys";
pub(crate) const PREFIXES: &str = "Prefixes";
pub(crate) const ALL_KEYS: &str = "(all keys)";
pub(crate) const SENT: &str = "Sent on its stream";
pub(crate) const HOLDER: &str = "Holder";
pub(crate) const WATCHES: &str = "Watches now";
pub(crate) const RENEWED: &str = "Renewed";
pub(crate) const LEASE: &str = "Lease, and a key of it";
pub(crate) const LEASES: &str = "Leases now";
pub(crate) const INCOMPLETE: &str =
    "This list is not complete. Choose a caller or a prefix to see others.";

/// A rate or a count in a chart. Below 10 it has its tenths, if there are any.
pub(crate) fn number(value: f64) -> String {
    match value < 10.0 {
        true => format!("{value:.1}").trim_end_matches(".0").to_owned(),
        false => count(value.round() as u64),
    }
}

pub(crate) fn bytes(value: f64) -> String {
    size(value.round() as u64)
}

/// A time in the browser's time zone, with its date unless that is today.
pub(crate) fn clock(at_ms: u64) -> String {
    let whole = local_time((at_ms / 1_000) as i64);
    match whole.split_once(' ') {
        Some((date, time)) if local_time(unix_seconds()).starts_with(date) => time.to_owned(),
        _ => whole,
    }
}

pub(crate) fn period(seconds: u64) -> String {
    match seconds {
        ..3_600 => format!("{} min", seconds / 60),
        3_600..86_400 => counted(seconds / 3_600, "hour"),
        _ => counted(seconds / 86_400, "day"),
    }
}

pub(crate) fn silent(member: &str) -> String {
    format!("{member} does not answer, so its figures are missing.")
}

pub(crate) fn records_nothing(member: &str) -> String {
    format!("{member} records nothing: it runs an older release, or with --activity-history=false.")
}

pub(crate) fn scale(most: &str) -> String {
    format!("0 to {most}")
}

pub(crate) fn latest_events(number: usize) -> String {
    format!("These are the latest {number}. Choose a kind or a period.")
}

/// Follows the number of the keys and their prefix.
pub(crate) fn were_deleted(Deletion { who, revision, .. }: &Deletion) -> String {
    match revision {
        0 => format!(" were deleted by {}. ", caller(who)),
        _ => format!(" were deleted in revision {revision} by {}. ", caller(who)),
    }
}

pub(crate) fn only(who: &Who) -> String {
    format!("Only {}", caller(who))
}

pub(crate) fn counted_period(from_ms: u64, until_ms: u64) -> String {
    format!(
        "Requests from {} to {}. A member's counts begin again when it restarts.",
        clock(from_ms),
        clock(until_ms)
    )
}

pub(crate) fn grouping(group: Grouping) -> &'static str {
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

pub(crate) fn column(column: Column) -> &'static str {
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
    format!("{} deleted", counted(number, "key"))
}

pub(crate) fn large_lists(number: u64) -> String {
    counted(number, "large list")
}

pub(crate) fn behind(seconds: u64) -> String {
    format!("behind for {} s", count(seconds))
}

pub(crate) fn through(port: u16, member: &str) -> String {
    if port == 0 { format!("through {member}") } else { format!("port {port}, through {member}") }
}
