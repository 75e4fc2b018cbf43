//! The strings of the overview.

use coracle_api::console::{Disk, ProcessState, Usage};
use coracle_ctl::findings::observation::Trend;

use super::{count_with_noun, format_count, format_millis, format_seconds};

pub(crate) const WARNINGS: &str = "Warnings";
pub(crate) const NO_WARNINGS: &str = "No warnings";
pub(crate) const CRITICAL: &str = "critical";
pub(crate) const SEE_CHARTS: &str = "Show the charts";
pub(crate) const SEE_CLIENTS: &str = "Show the clients";
pub(crate) const SEE_UNDO: &str = "Bring them back…";
pub(crate) const IRREVERSIBLE: &str = "Irreversible";
pub(crate) const COPY: &str = "Copy";
pub(crate) const COPIED: &str = "Copied.";
pub(crate) const NOT_COPIED: &str = "Your browser blocked copying. Select the text instead.";
pub(crate) const REQUESTS: &str = "Requests per second";
pub(crate) const REQUEST_LATENCY: &str = "Request latency, p99";
pub(crate) const OTHER_MEMBERS: &str = "others";
pub(crate) const SIZE: &str = "Database size";
pub(crate) const BACKUP: &str = "Oldest write not backed up";
pub(crate) const NOT_MEASURED_YET: &str = "Not measured yet";
pub(crate) const NOT_RECORDED: &str = "Not recorded";
pub(crate) const NO_REPORTS: &str = "No member is reporting";
pub(crate) const NO_REQUESTS: &str = "No requests in 10 s";
pub(crate) const LAST_10_SECONDS: &str = "in the last 10 s";
pub(crate) const NO_BACKUP: &str = "No backup";
pub(crate) const NO_KNOWN_BACKUP: &str = "No backup reported";
pub(crate) const BACKUP_HINT: &str = "Members keep a continuous backup if they run with ";
pub(crate) const MAX_LAG_LABEL: &str = "allowed";
pub(crate) const PAGE_OPENED_SUFFIX: &str = ", page opened";
pub(crate) const NO_HISTORY: &str = "No responding member keeps an activity history.";
pub(crate) const EVENTS: &str = "Recent events";
pub(crate) const ALL_EVENTS: &str = "All";
pub(crate) const NO_EVENTS_IN_DAY: &str = "None in the last day.";
pub(crate) const NO_EVENTS_IN_HOUR: &str = "None in the last hour.";
pub(crate) const MEMBERS: &str = "Members";
pub(crate) const MEMBER_COLUMNS: [&str; 8] =
    ["Member", "Log", "Requests/s", "p99", "Disk sync", "Size", "Free disk", "Release"];
pub(crate) const UP_TO_DATE: &str = "up to date";
pub(crate) const DIVERGED: &str = "diverged";
pub(crate) const IDLE: &str = "idle";
pub(crate) const UNKNOWN: &str = "unknown";
pub(crate) const NO_STATS: &str = "Its figures are unknown.";
pub(crate) const KEY: &str = "key";
pub(crate) const REVISION: &str = "Revision ";
pub(crate) const LEASE: &str = "lease";
pub(crate) const WATCHER: &str = "watcher";
pub(crate) const LOGS: &str = "Latest log entries";
pub(crate) const SELF_HEALING: &str = "Self-healing";
pub(crate) const HEALING_COLUMNS: [&str; 2] = ["When", "What"];
pub(crate) const SLOW_REQUESTS: &str = "Slow requests";
pub(crate) const NO_SLOW_REQUESTS: &str = "None reported.";
pub(crate) const SLOW_COLUMNS: [&str; 4] = ["When", "Request", "Took", "Member"];
pub(crate) const FAILED: &str = "failed";
pub(crate) const LARGEST_PREFIXES: &str = "Largest prefixes";
pub(crate) const MOST_BYTES: &str = "Most bytes";
pub(crate) const MOST_WRITES: &str = "Most writes";
pub(crate) const NO_PREFIX: &str = "(no prefix)";
pub(crate) const NO_KEYS: &str = "There are no keys that you can read.";
pub(crate) const COUNT_EXACTLY: &str = "Count exactly";
pub(crate) const EXACT_COUNT_NOTE: &str = "This exact count is not updated.";
pub(crate) const RESUME_UPDATES: &str = "Resume updates";
pub(crate) const HEAL_HINT: &str = "Repairs all links, and resumes or restarts all members";
pub(crate) const DEMO_HINT: &str =
    "Three real processes on this machine. Click a member or a link to break it.";
pub(crate) const TRY_WRITE: &str = "Try a write here";
pub(crate) const WRITING: &str = "Writing…";
pub(crate) const KEY_EXISTS: &str = "its random key already exists";
pub(crate) const CONNECTED: &str = "Neither member reports a missing connection.";
pub(crate) const ID: &str = "ID";
pub(crate) const PROCESS: &str = "process";
pub(crate) const CLIENT_URLS: &str = "clients";
pub(crate) const PEER_URLS: &str = "peers";
pub(crate) const RELEASE: &str = "release";
pub(crate) const LOG: &str = "log";
pub(crate) const APPLIED: &str = "applied";
pub(crate) const QUOTA: &str = "quota";
pub(crate) const IN_USE: &str = "in use";
pub(crate) const LEADER_CHANGES: &str = "leader changes";

/// The label of the button that expands the collapsed groups of warnings and notes.
pub(crate) fn expand_label(warnings: usize, notes: usize) -> String {
    let notes_text = count_with_noun(notes as u64, "note");
    match (warnings as u64, notes) {
        (0, _) => notes_text,
        (warnings, 0) => count_with_noun(warnings, "more warning"),
        (warnings, _) => format!("{}, {notes_text}", count_with_noun(warnings, "more warning")),
    }
}

pub(crate) fn partial_note(counted: usize, all: usize) -> String {
    format!("only {counted} of {all} members")
}

/// The suffix for a total that covers only some members.
pub(crate) fn partial_suffix(counted: usize, all: usize) -> String {
    format!(" on {counted} of {all} members")
}

pub(crate) fn seconds_later(seconds: u64) -> String {
    format!("{seconds} s later")
}

pub(crate) fn failed_requests_note(requests: u64) -> String {
    match requests {
        0 => "none failed".into(),
        _ => format!("{} failed in 10 s", format_count(requests)),
    }
}

pub(crate) fn slowest_member_note(member: &str) -> String {
    format!("on {member}, the slowest")
}

/// The age of the oldest write that is not backed up.
pub(crate) fn backup_lag(lag_ms: u64) -> String {
    match lag_ms {
        0 => "None".into(),
        1..10_000 => format!("{:.1} s", lag_ms.max(100) as f64 / 1e3),
        _ => format_seconds(lag_ms / 1_000),
    }
}

pub(crate) fn backup_revision_note(revision: i64) -> String {
    match revision {
        0 => "no snapshot yet".into(),
        _ => format!("saved to revision {}", format_count(revision.unsigned_abs())),
    }
}

pub(crate) fn serving_member_note(member: &str) -> String {
    format!("{member} serves this page")
}

pub(crate) fn alarms(names: &[&str]) -> String {
    if names.is_empty() { "No alarms".into() } else { format!("Alarm {}", names.join(", ")) }
}

pub(crate) fn entry_lag_label(entries: u64) -> String {
    format!("{} behind", format_count(entries))
}

/// The disk sync latency, and the period that it covers.
pub(crate) fn sync_latency(disk: &Disk, trend: Trend) -> (String, &'static str) {
    match disk.syncs {
        _ if disk.stalled_ms >= super::warnings::DISK_STALL_MS => {
            (format_millis(disk.stalled_ms as f64), "still waiting")
        }
        _ if trend.syncs > 0 => (format_millis(trend.sync_ms), "last 10 s"),
        0 => ("–".into(), "no sync yet"),
        syncs => (format_millis(disk.sync_seconds * 1e3 / syncs as f64), "since it started"),
    }
}

pub(crate) fn quota_usage(percent: Option<u64>) -> String {
    match percent {
        Some(0) => "under 1 % of the quota".into(),
        Some(percent) => format!("{percent} % of the quota"),
        None => "no quota".into(),
    }
}

/// Describes certificate expiry, given the seconds until the first certificate expires.
pub(crate) fn certificate_expiry(seconds: Option<i64>) -> String {
    match seconds {
        None => "No certificates".into(),
        Some(..=0) => "A certificate has expired".into(),
        Some(seconds) => format!("Certificates expire in {}", format_seconds(seconds as u64)),
    }
}

pub(crate) fn time_ago(millis: u64) -> String {
    format!("{} ago", format_seconds(millis / 1_000))
}

pub(crate) fn usage_note(usage: &Usage) -> String {
    let bytes = if usage.is_estimate { "Bytes are estimated from a sample, and" } else { "Bytes" };
    let writes = match usage.revisions.unsigned_abs() {
        0 => "Writes are counted since the last compaction".to_owned(),
        1 => "Writes cover the last revision".to_owned(),
        revisions => format!("Writes cover the last {} revisions", format_count(revisions)),
    };
    format!("{bytes} include the history. {writes}.")
}

pub(crate) fn process_id(process: &ProcessState) -> Option<String> {
    match process {
        ProcessState::Running(id) | ProcessState::Paused(id) => Some(id.to_string()),
        ProcessState::Killed | ProcessState::Stopped(_) | ProcessState::Removed => None,
    }
}

pub(crate) fn log_summary(last: u64, committed: u64) -> String {
    format!("{} entries, {} committed", format_count(last), format_count(committed))
}

pub(crate) fn round_trip(took_ms: f64) -> String {
    format!("A round trip takes {}.", format_millis(took_ms))
}

pub(crate) fn no_connection(from: &str, to: &str) -> String {
    format!("{from} cannot reach {to}.")
}

/// The value that "Try a write here" stores.
pub(crate) fn test_write_value(member: &str) -> String {
    format!("through {member}")
}

pub(crate) fn write_succeeded(key: &str, revision: i64, took_ms: f64) -> String {
    format!("Wrote {key} in {}, as revision {revision}.", format_millis(took_ms))
}

pub(crate) fn write_failed(reason: &str, took_ms: f64) -> String {
    format!("The write failed after {}: {reason}", format_millis(took_ms))
}
