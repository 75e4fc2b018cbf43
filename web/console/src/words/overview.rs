//! The labels of the console's first screen.

use coracle_api::console::{Disk, Process, Usage};
use coracle_ctl::findings::observation::Trend;

use super::{count, duration, millis, size};

pub(crate) const WARNINGS: &str = "Warnings";
pub(crate) const NO_WARNINGS: &str = "No warnings";
pub(crate) const SEE_CHARTS: &str = "Show the charts";
pub(crate) const SEE_CLIENTS: &str = "Show the clients";
pub(crate) const SEE_UNDO: &str = "Bring them back…";
pub(crate) const COPY: &str = "Copy";
pub(crate) const COPIED: &str = "Copied.";
pub(crate) const NOT_COPIED: &str = "The browser does not permit copying. Select the text instead.";
pub(crate) const MEMBERS: &str = "Members";
pub(crate) const MEMBER_COLUMNS: [&str; 5] =
    ["Member", "Applied index", "Disk sync", "Size and quota", "Free on disk"];
pub(crate) const SERVES_PAGE: &str = "serves this page";
pub(crate) const UP_TO_DATE: &str = "up to date";
pub(crate) const NONE: &str = "none";
pub(crate) const UNKNOWN: &str = "unknown";
pub(crate) const KEYS: &str = "Keys";
pub(crate) const REVISION: &str = "Revision";
pub(crate) const LEASES: &str = "Leases";
pub(crate) const WATCHERS: &str = "Watchers";
pub(crate) const ALARMS: &str = "Alarms";
pub(crate) const CERTIFICATES: &str = "Certificates";
pub(crate) const SELF_HEALING: &str = "Self-healing";
pub(crate) const HEALING_COLUMNS: [&str; 2] = ["When", "What"];
pub(crate) const SLOW_REQUESTS: &str = "Slow requests";
pub(crate) const NO_SLOW_REQUESTS: &str = "None reported.";
pub(crate) const SLOW_COLUMNS: [&str; 4] = ["When", "Request", "Took", "Member"];
pub(crate) const FAILED: &str = "failed";
pub(crate) const PREFIXES: &str = "Prefixes";
pub(crate) const MOST_BYTES: &str = "Most bytes";
pub(crate) const MOST_WRITES: &str = "Most writes";
pub(crate) const NO_PREFIX: &str = "(no prefix)";
pub(crate) const NO_KEYS: &str = "There are no keys that you may read.";
pub(crate) const COUNT_EXACTLY: &str = "Count exactly";
pub(crate) const COUNTED: &str = "This exact count is not updated.";
pub(crate) const FOLLOW_AGAIN: &str = "Update again";
pub(crate) const HEAL_HINT: &str = "Repairs all links, and continues and starts all members";
pub(crate) const DEMO_HINT: &str = "Click a member or a link to break it.";
pub(crate) const TRY_WRITE: &str = "Try a write here";
pub(crate) const WRITING: &str = "The write is waiting…";
pub(crate) const EXISTS: &str = "its random key exists already";
pub(crate) const CONNECTED: &str = "Neither member reports a missing connection.";
pub(crate) const ID: &str = "ID";
pub(crate) const PROCESS: &str = "process";
pub(crate) const CLIENT_URLS: &str = "clients";
pub(crate) const PEER_URLS: &str = "peers";
pub(crate) const RELEASE: &str = "release";
pub(crate) const LOG: &str = "log";
pub(crate) const IN_USE: &str = "in use";
pub(crate) const LEADER_CHANGES: &str = "leader changes";

pub(crate) fn behind(entries: u64) -> String {
    format!("{} behind", count(entries))
}

/// The duration of a sync, and the period for which it holds.
pub(crate) fn sync(disk: &Disk, trend: Trend) -> (String, &'static str) {
    match disk.syncs {
        _ if disk.stalled_ms >= super::warnings::STALLED_MS => {
            (millis(disk.stalled_ms as f64), "still waiting")
        }
        _ if trend.syncs > 0 => (millis(trend.sync_ms), "last 10 s"),
        0 => ("–".into(), "no sync yet"),
        syncs => (millis(disk.sync_seconds * 1e3 / syncs as f64), "since its start"),
    }
}

pub(crate) fn of_quota(disk: &Disk) -> String {
    match disk.quota {
        Some(quota) => format!("{} of {}", size(disk.size), size(quota)),
        None => format!("{}, no quota", size(disk.size)),
    }
}

/// The time until the first certificate expires.
pub(crate) fn expiry(seconds: i64) -> String {
    if seconds > 0 { format!("{} left", duration(seconds as u64)) } else { "expired".into() }
}

pub(crate) fn ago(millis: u64) -> String {
    format!("{} ago", duration(millis / 1_000))
}

pub(crate) fn about_usage(usage: &Usage) -> String {
    let bytes = if usage.is_estimate { "Bytes are estimated from a sample, and" } else { "Bytes" };
    let writes = match usage.revisions.unsigned_abs() {
        0 => "Writes count from the last compaction".to_owned(),
        1 => "Writes are those of the last revision".to_owned(),
        revisions => format!("Writes are those of the last {} revisions", count(revisions)),
    };
    format!("{bytes} include the history. {writes}.")
}

pub(crate) fn process_id(process: &Process) -> Option<String> {
    match process {
        Process::Running(id) | Process::Paused(id) => Some(id.to_string()),
        Process::Killed | Process::Stopped(_) | Process::Removed => None,
    }
}

pub(crate) fn log(last: u64, committed: u64) -> String {
    format!("{} entries, {} committed", count(last), count(committed))
}

pub(crate) fn round_trip(took_ms: f64) -> String {
    format!("A round trip takes {}.", millis(took_ms))
}

pub(crate) fn no_connection(from: &str, to: &str) -> String {
    format!("{from} cannot reach {to}.")
}

pub(crate) fn written(key: &str, revision: i64, took_ms: f64) -> String {
    format!("Wrote {key} in {}, as revision {revision}.", millis(took_ms))
}

pub(crate) fn not_written(reason: &str, took_ms: f64) -> String {
    format!("The write failed after {}: {reason}", millis(took_ms))
}
