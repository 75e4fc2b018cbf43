//! The texts of charts and events.

use coracle_api::console::{Deletion, TimelineEvent, TimelineEventKind};
use coracle_ctl::findings::display::join_list;

use super::{counted, escape_hidden, format_caller};
use crate::activity::series::{Absence, Measure, Missing, Series};
use crate::browser::local_minute;
use crate::escapes;
use crate::place::Tab;

pub(crate) const CHARTS: &str = "Charts";
pub(crate) const TABS: &str = "Chart groups";
pub(crate) const SLIDER: &str = "Selected time";
pub(crate) const HINT: &str = "Hover over a chart to see the values at that time.";
pub(crate) const CLIENTS_THEN: &str = "Clients at this time";
pub(crate) const CHANGES_THEN: &str = "Changes at this time";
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
pub(crate) const KINDS: &str = "Event types";
pub(crate) const NO_EVENTS: &str = "None in this period.";
pub(crate) const EVENTS: &str = "Events";
pub(crate) const BELOW: &str = " under ";
pub(crate) const SHOW_DELETED: &str = "Show them or bring them back";
pub(crate) const NO_DELETIONS: &str = "Only the root role sees deletions here.";

pub(crate) fn tab(tab: Tab) -> &'static str {
    match tab {
        Tab::Overview => "Overview",
        Tab::Requests => "Requests",
        Tab::Disks => "Disks",
        Tab::Network => "Network",
        Tab::Processor => "CPU and memory",
        Tab::Store => "Store",
        Tab::Connections => "Connections",
    }
}

/// The name of a chart or an event, and the words that continue it.
pub(crate) struct Heading {
    pub(crate) title: String,
    pub(crate) detail: String,
}

pub(crate) fn measure(measure: Measure) -> Heading {
    let (title, detail) = match measure {
        Measure::Requests | Measure::AllRequests => ("Requests", "per second"),
        Measure::RequestsByKind => ("Requests by type", "all members"),
        Measure::Traffic => ("Client traffic", "all members"),
        Measure::Written => ("Bytes written", "by clients"),
        Measure::P99 => ("Request latency", "p99"),
        Measure::WriteTime => ("Write latency", "mean"),
        Measure::ReadTime => ("Read latency", "mean"),
        Measure::Slowest => ("Slowest request", "read or write"),
        Measure::Sync => ("Disk sync", "mean"),
        Measure::RoundTrip => ("Round trip", "slowest links"),
        Measure::Lag => ("Lag", "in entries"),
        Measure::Processor => ("CPU", "of one core"),
        Measure::Memory => ("Memory", "resident"),
        Measure::Size | Measure::LargestSize => ("Database size", "with history"),
        Measure::Keys => ("Keys", "stored"),
        Measure::Watchers => ("Watchers", "open"),
        Measure::Connections => ("Connections", "from clients"),
        Measure::Leases => ("Leases", "granted"),
    };
    Heading { title: title.to_owned(), detail: detail.to_owned() }
}

pub(crate) fn at(detail: &str, clock: &str) -> String {
    format!("{detail}, at {clock}")
}

pub(crate) fn warns_at(millis: f64) -> String {
    format!("warns at {millis} ms")
}

/// Stands in for the value of a line.
pub(crate) fn absence(absence: Option<Absence>) -> &'static str {
    match absence {
        Some(Absence::NoAnswer) => "no response",
        Some(Absence::NotRecorded) => NOT_RECORDED,
        None => "–",
    }
}

/// Stands in for a chart whose lines are all empty.
pub(crate) fn no_values(lines: &[Series]) -> &'static str {
    match lines.iter().any(|line| line.absence == Some(Absence::NotRecorded)) {
        true => "The members do not record this.",
        false => "Nothing was measured in this period.",
    }
}

pub(crate) fn without(members: &[Missing]) -> String {
    let one = |Missing { name, since_ms }: &Missing| match since_ms {
        Some(since_ms) => format!("{name} since {}", local_minute(*since_ms)),
        None => name.clone(),
    };
    format!("partial: without {}", join_list(&members.iter().map(one).collect::<Vec<_>>()))
}

pub(crate) fn latest_events(number: usize) -> String {
    format!("These are the latest {number}. Choose a type or a period to see others.")
}

/// Follows the number of the keys and their prefix.
pub(crate) fn were_deleted(Deletion { who, revision, .. }: &Deletion) -> String {
    match revision {
        0 => format!(" were deleted by {}. ", format_caller(who)),
        _ => format!(" were deleted in revision {revision} by {}. ", format_caller(who)),
    }
}

/// Breaks an event's sentence before its first clause. A sentence without one stays whole.
pub(crate) fn headline(event: &TimelineEvent) -> Heading {
    if let Some(Deletion { keys, prefix, who, .. }) = &event.deletion {
        let detail = match prefix.is_empty() {
            true => format!("by {}", format_caller(who)),
            false => format!("under {}", escapes::line(prefix)),
        };
        return Heading { title: format!("{} deleted", counted(*keys, "key")), detail };
    }
    let text = escape_hidden(&event.text.to_string());
    let breaks = [", ", ": ", " of term ", " of revision ", " to ", " because ", " at ", " in "];
    let end = breaks.iter().filter_map(|it| text.find(it)).min().unwrap_or(text.len());
    let detail = text[end..].trim_start_matches([',', ':', ' ']).to_owned();
    Heading { title: text[..end].to_owned(), detail }
}

/// The label of an event above the charts.
pub(crate) fn marker(event: &TimelineEvent) -> String {
    match event.kind {
        TimelineEventKind::Compaction => "Compacted".to_owned(),
        _ => headline(event).title,
    }
}

pub(crate) fn more_events(count: usize) -> String {
    format!("and {count} more")
}

pub(crate) fn sentence(event: &TimelineEvent) -> String {
    let Heading { title, detail } = headline(event);
    format!("{title} {detail}")
}
