//! The console's navigation state, and its encoding as a URL fragment.

use std::fmt::Write;
use std::ops::RangeInclusive;

use coracle_api::console::{CallerId, Data, Grouping, TimelineEventKind};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// The bytes that a parameter's value escapes. Typical keys stay readable.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum View {
    #[default]
    Overview,
    Charts,
    Clients,
    Keys,
    Changes,
    History,
    Leases,
    Users,
}

impl View {
    pub(crate) const ALL: [View; 8] = [
        View::Overview,
        View::Charts,
        View::Clients,
        View::Keys,
        View::Changes,
        View::History,
        View::Leases,
        View::Users,
    ];

    pub(crate) fn id(self) -> &'static str {
        match self {
            View::Overview => "overview",
            View::Charts => "charts",
            View::Clients => "clients",
            View::Keys => "keys",
            View::Changes => "changes",
            View::History => "history",
            View::Leases => "leases",
            View::Users => "users",
        }
    }
}

/// The tabs of the "Charts" view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Overview,
    Requests,
    Disks,
    Network,
    Cpu,
    Store,
    Connections,
}

impl Tab {
    pub(crate) const ALL: [Tab; 7] = [
        Tab::Overview,
        Tab::Requests,
        Tab::Disks,
        Tab::Network,
        Tab::Cpu,
        Tab::Store,
        Tab::Connections,
    ];

    fn id(self) -> &'static str {
        match self {
            Tab::Overview => "",
            Tab::Requests => "requests",
            Tab::Disks => "disks",
            Tab::Network => "network",
            Tab::Cpu => "processor",
            Tab::Store => "store",
            Tab::Connections => "connections",
        }
    }
}

/// The tabs of the "History" view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HistoryTab {
    #[default]
    Changes,
    Keys,
    Undo,
}

impl HistoryTab {
    const ALL: [HistoryTab; 3] = [HistoryTab::Changes, HistoryTab::Keys, HistoryTab::Undo];

    fn id(self) -> &'static str {
        match self {
            HistoryTab::Changes => "",
            HistoryTab::Keys => "keys",
            HistoryTab::Undo => "undo",
        }
    }
}

/// What the user has asked to undo. The preview preselects only these keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum UndoScope {
    /// Every change since the point in time.
    #[default]
    Everything,
    /// The revision that follows the point in time.
    NextChange,
    /// The deletions from the point in time up to `last_revision`.
    Deletion { last_revision: i64 },
}

impl UndoScope {
    fn id(self) -> String {
        match self {
            UndoScope::Everything => String::new(),
            UndoScope::NextChange => "change".into(),
            UndoScope::Deletion { last_revision } => format!("deletion-{last_revision}"),
        }
    }

    /// An invalid ID selects nothing, rather than everything.
    fn from_id(id: &str) -> UndoScope {
        let last_revision = id.strip_prefix("deletion-").and_then(|it| it.parse().ok());
        match id {
            "" => UndoScope::Everything,
            "change" => UndoScope::NextChange,
            _ => UndoScope::Deletion { last_revision: last_revision.unwrap_or(0) },
        }
    }
}

/// The columns by which the tables of the "Clients" view can be sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    Writes,
    WrittenBytes,
    Reads,
    ReadBytes,
    Others,
    Failed,
}

impl Column {
    pub(crate) const ALL: [Column; 6] = [
        Column::Writes,
        Column::WrittenBytes,
        Column::Reads,
        Column::ReadBytes,
        Column::Others,
        Column::Failed,
    ];

    /// The column's name in URLs.
    pub(crate) fn id(self) -> &'static str {
        match self {
            Column::Writes => "writes",
            Column::WrittenBytes => "written_bytes",
            Column::Reads => "reads",
            Column::ReadBytes => "read_bytes",
            Column::Others => "others",
            Column::Failed => "failed",
        }
    }
}

pub(crate) const GROUPINGS: [Grouping; 4] =
    [Grouping::Each, Grouping::User, Grouping::Certificate, Grouping::Address];

fn grouping_id(group: Grouping) -> &'static str {
    match group {
        Grouping::Each => "",
        Grouping::User => "user",
        Grouping::Certificate => "certificate",
        Grouping::Address => "address",
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) view: View,
    pub(crate) prefix: Data,
    /// The selected key, or empty if there is none.
    pub(crate) key: Data,
    /// In "Charts" and "Clients": the length of the period, and its end (`None` means now).
    pub(crate) seconds: Option<u64>,
    pub(crate) until_ms: Option<u64>,
    /// In "Charts": the tab, and the event type filter.
    pub(crate) tab: Tab,
    pub(crate) kind: Option<TimelineEventKind>,
    /// In "Clients": the filters, the grouping and the sort column.
    pub(crate) caller: CallerId,
    pub(crate) lease: Data,
    pub(crate) group: Grouping,
    pub(crate) sort: Option<Column>,
    /// In "History": the point in time, in Unix seconds or as a revision, and the tab.
    pub(crate) time: Option<i64>,
    pub(crate) revision: Option<i64>,
    pub(crate) history_tab: HistoryTab,
    pub(crate) undo_scope: UndoScope,
}

impl Location {
    pub(crate) fn new(view: View, prefix: &[u8]) -> Location {
        Location { view, prefix: prefix.into(), ..Location::default() }
    }

    /// The location of the "Keys" view, with `key` selected under its parent prefix.
    pub(crate) fn for_key(key: &[u8]) -> Location {
        let end = key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        Location { key: key.into(), ..Location::new(View::Keys, &key[..end]) }
    }

    /// The location of the "History" view for a prefix at a revision.
    pub(crate) fn at_revision(prefix: &[u8], revision: i64, history_tab: HistoryTab) -> Location {
        Location { revision: Some(revision), history_tab, ..Location::new(View::History, prefix) }
    }

    /// The location of the keys with `prefix` as they were before the deletions in `revisions`.
    pub(crate) fn before_deletion(prefix: &[u8], revisions: RangeInclusive<i64>) -> Location {
        Location {
            undo_scope: UndoScope::Deletion { last_revision: *revisions.end() },
            ..Location::at_revision(prefix, revisions.start() - 1, HistoryTab::Keys)
        }
    }

    pub(crate) fn with_tab(&self, history_tab: HistoryTab) -> Location {
        Location { history_tab, ..self.clone() }
    }

    /// The location of the preview of an undo that reverts one key to a revision.
    pub(crate) fn undo_key(key: &[u8], revision: i64) -> Location {
        Location { key: key.into(), ..Location::at_revision(b"", revision, HistoryTab::Undo) }
    }

    pub(crate) fn key_or_prefix(&self) -> &Data {
        if self.key.is_empty() { &self.prefix } else { &self.key }
    }

    /// Parses a URL fragment. Ignores unknown and invalid parameters.
    pub(crate) fn parse(fragment: &str) -> Location {
        let params = || fragment.trim_start_matches('#').split('&');
        let bytes = |name: &str| {
            let value = params().find_map(|param| param.strip_prefix(name)?.strip_prefix('='));
            // The browser's `decodeURIComponent` would reject bytes that are not UTF-8.
            Data(percent_decode_str(value.unwrap_or_default()).collect())
        };
        let text = |name| String::from_utf8(bytes(name).0).unwrap_or_default();
        let view = View::ALL.into_iter().find(|view| params().any(|param| param == view.id()));
        let group = GROUPINGS.into_iter().find(|group| grouping_id(*group) == text("group"));
        Location {
            view: view.unwrap_or_default(),
            prefix: bytes("prefix"),
            key: bytes("key"),
            seconds: text("seconds").parse().ok(),
            until_ms: text("until").parse().ok(),
            tab: Tab::ALL.into_iter().find(|tab| tab.id() == text("tab")).unwrap_or_default(),
            kind: Some(text("kind")).filter(|name| !name.is_empty()).map(TimelineEventKind::from),
            caller: CallerId {
                user: text("user"),
                certificate: text("certificate"),
                address: text("address"),
            },
            lease: bytes("lease"),
            group: group.unwrap_or_default(),
            sort: Column::ALL.into_iter().find(|column| column.id() == text("sort")),
            time: text("time").parse().ok().filter(|time| *time > 0),
            revision: text("revision").parse().ok().filter(|revision| *revision > 0),
            history_tab: HistoryTab::ALL
                .into_iter()
                .find(|history_tab| history_tab.id() == text("show"))
                .unwrap_or_default(),
            undo_scope: UndoScope::from_id(&text("only")),
        }
    }

    /// Encodes the location as a URL fragment, omitting empty parameters.
    pub(crate) fn fragment(&self) -> String {
        let mut text = format!("#{}", self.view.id());
        let mut add = |name: &str, bytes: &[u8]| {
            if !bytes.is_empty() {
                _ = write!(text, "&{name}={}", percent_encode(bytes, ESCAPED));
            }
        };
        add("prefix", &self.prefix);
        add("key", &self.key);
        add("seconds", &decimal_bytes(self.seconds));
        add("until", &decimal_bytes(self.until_ms));
        add("tab", self.tab.id().as_bytes());
        add("kind", self.kind.as_ref().map_or("", TimelineEventKind::name).as_bytes());
        add("user", self.caller.user.as_bytes());
        add("certificate", self.caller.certificate.as_bytes());
        add("address", self.caller.address.as_bytes());
        add("lease", &self.lease);
        add("group", grouping_id(self.group).as_bytes());
        add("sort", self.sort.map_or("", Column::id).as_bytes());
        add("time", &decimal_bytes(self.time));
        add("revision", &decimal_bytes(self.revision));
        add("show", self.history_tab.id().as_bytes());
        add("only", self.undo_scope.id().as_bytes());
        text
    }
}

fn decimal_bytes(number: Option<impl ToString>) -> Vec<u8> {
    number.map(|number| number.to_string().into_bytes()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_round_trips_through_the_url() {
        let location = Location::for_key(b"/a b/&leases#%\xff");
        assert_eq!(location.fragment(), "#keys&prefix=/a%20b/&key=/a%20b/%26leases%23%25%FF");
        assert_eq!(Location::parse(&location.fragment()), location);
        assert_eq!(Location::parse("#other&seconds=-1&revision=x&show=y"), Location::default());
    }

    /// If the malformed prefix were dropped, an undo URL would apply to all keys.
    #[test]
    fn an_incomplete_percent_escape_is_taken_literally() {
        assert_eq!(Location::parse("#history&prefix=%f"), Location::new(View::History, b"%f"));
    }

    #[test]
    fn all_url_parameters_round_trip() {
        for fragment in [
            "#charts&seconds=180&until=1800000000000&kind=election",
            "#charts&tab=disks",
            "#clients&user=%C3%A4&certificate=b&address=c&lease=7f&group=user&sort=read_bytes",
            "#history&key=a&time=1800000000&revision=7&show=undo",
            "#history&revision=7&show=undo&only=change",
            "#history&revision=7&show=keys&only=deletion-9",
        ] {
            assert_eq!(Location::parse(fragment).fragment(), fragment);
        }
    }
}
