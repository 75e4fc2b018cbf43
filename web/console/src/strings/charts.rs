//! The strings of charts and events.

use coracle_api::console::{Deletion, TimelineEvent, TimelineEventKind};
use coracle_ctl::findings::display::join_list;

use super::{count_with_noun, escape_hidden, format_caller};
use crate::browser::format_hour_minute;
use crate::chart_data::{Metric, MissingMember, MissingReason, Series};
use crate::escapes;
use crate::location::Tab;

pub(crate) const CHARTS: &str = "Charts";
pub(crate) const TABS: &str = "Chart groups";
pub(crate) const SLIDER: &str = "Selected time";
pub(crate) const HOVER_HINT: &str = "Hover over a chart to see the values at that time.";
pub(crate) const CLIENTS_AT_TIME: &str = "Clients at this time";
pub(crate) const CHANGES_AT_TIME: &str = "Changes at this time";
pub(crate) const ZOOM_IN: &str = "Zoom in";
pub(crate) const EARLIER: &str = "Earlier";
pub(crate) const LATER: &str = "Later";
pub(crate) const READ: &str = "read";
pub(crate) const PUT: &str = "put";
pub(crate) const TXN: &str = "txn";
pub(crate) const DELETE: &str = "delete";
pub(crate) const OTHER: &str = "other";
pub(crate) const FAILED: &str = "failed";
pub(crate) const WRITTEN: &str = "written";
pub(crate) const QUOTA: &str = "quota";
pub(crate) const NOT_RECORDED: &str = "not recorded";
pub(crate) const ALL_KINDS: &str = "all";
pub(crate) const EVENT_TYPES: &str = "Event types";
pub(crate) const NO_EVENTS: &str = "None in this period.";
pub(crate) const EVENTS: &str = "Events";
pub(crate) const UNDER_PREFIX: &str = " under ";
pub(crate) const SHOW_DELETED: &str = "Show them";
pub(crate) const DELETIONS_HIDDEN: &str = "Only the root role sees deletions here.";

pub(crate) fn tab_title(tab: Tab) -> &'static str {
    match tab {
        Tab::Overview => "Overview",
        Tab::Requests => "Requests",
        Tab::Disks => "Disks",
        Tab::Network => "Network",
        Tab::Cpu => "CPU and memory",
        Tab::Store => "Store",
        Tab::Connections => "Connections",
    }
}

/// The title of a chart or an event, and the detail that follows it.
pub(crate) struct Heading {
    pub(crate) title: String,
    pub(crate) detail: String,
}

pub(crate) fn metric_heading(metric: Metric) -> Heading {
    let (title, detail) = match metric {
        Metric::Requests | Metric::AllRequests => ("Requests", "per second"),
        Metric::RequestsByKind => ("Requests by type", "all members"),
        Metric::Traffic => ("Client traffic", "all members"),
        Metric::Written => ("Bytes written", "by clients"),
        Metric::P99Latency => ("Request latency", "p99"),
        Metric::WriteLatency => ("Write latency", "mean"),
        Metric::ReadLatency => ("Read latency", "mean"),
        Metric::MaxLatency => ("Slowest request", "read or write"),
        Metric::SyncLatency => ("Disk sync", "mean"),
        Metric::RoundTrip => ("Round trip", "slowest links"),
        Metric::Lag => ("Lag", "in entries"),
        Metric::Cpu => ("CPU", "of one core"),
        Metric::Memory => ("Memory", "resident"),
        Metric::Size | Metric::LargestSize => ("Database size", "with history"),
        Metric::Keys => ("Keys", "stored"),
        Metric::Watchers => ("Watchers", "open"),
        Metric::Connections => ("Connections", "from clients"),
        Metric::Leases => ("Leases", "granted"),
    };
    Heading { title: title.to_owned(), detail: detail.to_owned() }
}

pub(crate) fn detail_at_time(detail: &str, time: &str) -> String {
    format!("{detail}, at {time}")
}

pub(crate) fn threshold_label(millis: f64) -> String {
    format!("warns at {millis} ms")
}

/// The legend's placeholder for a missing value.
pub(crate) fn missing_reason(missing_reason: Option<MissingReason>) -> &'static str {
    match missing_reason {
        Some(MissingReason::NoResponse) => "no response",
        Some(MissingReason::NotRecorded) => NOT_RECORDED,
        None => "–",
    }
}

/// The placeholder for a chart whose series are all empty.
pub(crate) fn no_values(lines: &[Series]) -> &'static str {
    match lines.iter().any(|line| line.missing_reason == Some(MissingReason::NotRecorded)) {
        true => "The members do not record this.",
        false => "Nothing was measured in this period.",
    }
}

pub(crate) fn partial_note(members: &[MissingMember]) -> String {
    let one = |MissingMember { name, since_ms }: &MissingMember| match since_ms {
        Some(since_ms) => format!("{name} since {}", format_hour_minute(*since_ms)),
        None => name.clone(),
    };
    format!("partial: without {}", join_list(&members.iter().map(one).collect::<Vec<_>>()))
}

pub(crate) fn latest_events(number: usize) -> String {
    format!("These are the latest {number}. Choose a type or a period to see others.")
}

/// The end of a deletion's description, after the number of keys and their prefix.
pub(crate) fn deletion_suffix(Deletion { who, revision, .. }: &Deletion) -> String {
    match revision {
        0 => format!(" were deleted by {}. ", format_caller(who)),
        _ => format!(" were deleted in revision {revision} by {}. ", format_caller(who)),
    }
}

/// Splits an event's text into title and detail at its first clause or prepositional phrase. If
/// there is none, the whole text is the title.
pub(crate) fn headline(event: &TimelineEvent) -> Heading {
    if let Some(Deletion { keys, prefix, who, .. }) = &event.deletion {
        let detail = match prefix.is_empty() {
            true => format!("by {}", format_caller(who)),
            false => format!("under {}", escapes::single_line(prefix)),
        };
        return Heading { title: format!("{} deleted", count_with_noun(*keys, "key")), detail };
    }
    let text = escape_hidden(&event.text.to_string());
    let separators =
        [", ", ": ", " of term ", " of revision ", " to ", " because ", " at ", " in "];
    let end = separators.iter().filter_map(|it| text.find(it)).min().unwrap_or(text.len());
    let detail = text[end..].trim_start_matches([',', ':', ' ']).to_owned();
    Heading { title: text[..end].to_owned(), detail }
}

/// The label of an event above the charts.
pub(crate) fn marker_label(event: &TimelineEvent) -> String {
    match event.kind {
        TimelineEventKind::Compaction => "Compacted".to_owned(),
        _ => headline(event).title,
    }
}

pub(crate) fn more_events(count: usize) -> String {
    format!("and {count} more")
}

pub(crate) fn event_text(event: &TimelineEvent) -> String {
    let Heading { title, detail } = headline(event);
    format!("{title} {detail}")
}
