//! The part of the console that is shown, as the fragment of the page's address.

use std::fmt::Write;

use coracle_api::console::{CallerId, Data, Grouping, TimelineEventKind};

use crate::activity::Column;
use crate::escapes::{hex_byte, unescape};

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

/// The tabs of the view "Charts".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Overview,
    Requests,
    Disks,
    Network,
    Processor,
    Store,
    Connections,
}

impl Tab {
    pub(crate) const ALL: [Tab; 7] = [
        Tab::Overview,
        Tab::Requests,
        Tab::Disks,
        Tab::Network,
        Tab::Processor,
        Tab::Store,
        Tab::Connections,
    ];

    fn id(self) -> &'static str {
        match self {
            Tab::Overview => "",
            Tab::Requests => "requests",
            Tab::Disks => "disks",
            Tab::Network => "network",
            Tab::Processor => "processor",
            Tab::Store => "store",
            Tab::Connections => "connections",
        }
    }
}

/// The tabs of the view "History".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Show {
    #[default]
    Changes,
    Keys,
    Undo,
}

impl Show {
    const ALL: [Show; 3] = [Show::Changes, Show::Keys, Show::Undo];

    fn id(self) -> &'static str {
        match self {
            Show::Changes => "",
            Show::Keys => "keys",
            Show::Undo => "undo",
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
pub(crate) struct Place {
    pub(crate) view: View,
    pub(crate) prefix: Data,
    /// The open key. It is empty if there is none.
    pub(crate) key: Data,
    /// In "Charts" and "Clients": the length of the period, and its end unless that is now.
    pub(crate) seconds: Option<u64>,
    pub(crate) until_ms: Option<u64>,
    /// In "Charts": the tab, and the only kind of events that is shown.
    pub(crate) tab: Tab,
    pub(crate) kind: Option<TimelineEventKind>,
    /// In "Clients": the filters, and the order of the tables.
    pub(crate) who: CallerId,
    pub(crate) lease: Data,
    pub(crate) group: Grouping,
    pub(crate) sort: Option<Column>,
    /// In "History": the moment, in seconds since 1970 or as a revision, and the tab.
    pub(crate) time: Option<i64>,
    pub(crate) revision: Option<i64>,
    pub(crate) show: Show,
}

impl Place {
    pub(crate) fn new(view: View, prefix: &[u8]) -> Place {
        Place { view, prefix: prefix.into(), ..Place::default() }
    }

    /// A key among the others of its folder.
    pub(crate) fn of_key(key: &[u8]) -> Place {
        let end = key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        Place { key: key.into(), ..Place::new(View::Keys, &key[..end]) }
    }

    /// The history of a prefix.
    pub(crate) fn at_revision(prefix: &[u8], revision: i64, show: Show) -> Place {
        Place { revision: Some(revision), show, ..Place::new(View::History, prefix) }
    }

    /// The preview of bringing one key back to a revision.
    pub(crate) fn undo_key(key: &[u8], revision: i64) -> Place {
        Place { key: key.into(), ..Place::at_revision(b"", revision, Show::Undo) }
    }

    pub(crate) fn key_or_prefix(&self) -> &Data {
        if self.key.is_empty() { &self.prefix } else { &self.key }
    }

    /// Ignores the parts that it does not understand.
    pub(crate) fn parse(fragment: &str) -> Place {
        let parts = || fragment.trim_start_matches('#').split('&');
        let bytes = |name: &str| {
            let value = parts().find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
            // The browser's function would refuse bytes that are not UTF-8.
            unescape(value.unwrap_or_default(), b'%', hex_byte)
        };
        let text = |name| String::from_utf8(bytes(name).0).unwrap_or_default();
        let view = View::ALL.into_iter().find(|view| parts().any(|part| part == view.id()));
        let group = GROUPINGS.into_iter().find(|group| grouping_id(*group) == text("group"));
        Place {
            view: view.unwrap_or_default(),
            prefix: bytes("prefix"),
            key: bytes("key"),
            seconds: text("seconds").parse().ok(),
            until_ms: text("until").parse().ok(),
            tab: Tab::ALL.into_iter().find(|tab| tab.id() == text("tab")).unwrap_or_default(),
            kind: Some(text("kind")).filter(|name| !name.is_empty()).map(TimelineEventKind::from),
            who: CallerId {
                user: text("user"),
                certificate: text("certificate"),
                address: text("address"),
            },
            lease: bytes("lease"),
            group: group.unwrap_or_default(),
            sort: Column::ALL.into_iter().find(|column| column.id() == text("sort")),
            time: text("time").parse().ok().filter(|time| *time > 0),
            revision: text("revision").parse().ok().filter(|revision| *revision > 0),
            show: Show::ALL.into_iter().find(|show| show.id() == text("show")).unwrap_or_default(),
        }
    }

    /// Empty parts are left out.
    pub(crate) fn fragment(&self) -> String {
        let mut text = format!("#{}", self.view.id());
        let mut add = |name: &str, bytes: &[u8]| {
            if !bytes.is_empty() {
                _ = write!(text, "&{name}=");
            }
            for byte in bytes {
                match byte.is_ascii_alphanumeric() || b"/-_.".contains(byte) {
                    true => text.push(char::from(*byte)),
                    false => _ = write!(text, "%{byte:02X}"),
                }
            }
        };
        add("prefix", &self.prefix);
        add("key", &self.key);
        add("seconds", &digits(self.seconds));
        add("until", &digits(self.until_ms));
        add("tab", self.tab.id().as_bytes());
        add("kind", self.kind.as_ref().map_or("", TimelineEventKind::name).as_bytes());
        add("user", self.who.user.as_bytes());
        add("certificate", self.who.certificate.as_bytes());
        add("address", self.who.address.as_bytes());
        add("lease", &self.lease);
        add("group", grouping_id(self.group).as_bytes());
        add("sort", self.sort.map_or("", Column::id).as_bytes());
        add("time", &digits(self.time));
        add("revision", &digits(self.revision));
        add("show", self.show.id().as_bytes());
        text
    }
}

fn digits(number: Option<impl ToString>) -> Vec<u8> {
    number.map(|number| number.to_string().into_bytes()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_has_an_address() {
        let place = Place::of_key(b"/a b/&leases#%\xff");
        assert_eq!(place.fragment(), "#keys&prefix=/a%20b/&key=/a%20b/%26leases%23%25%FF");
        assert_eq!(Place::parse(&place.fragment()), place);
        assert_eq!(Place::parse("#other&seconds=-1&revision=x&show=y"), Place::default());
    }

    /// Without its prefix, the address of an undo would be about all keys.
    #[test]
    fn an_unfinished_escape_stands_for_itself() {
        assert_eq!(Place::parse("#history&prefix=%f"), Place::new(View::History, b"%f"));
    }

    #[test]
    fn all_parts_of_an_address_are_kept() {
        for fragment in [
            "#charts&seconds=180&until=1800000000000&kind=election",
            "#charts&tab=disks",
            "#clients&user=%C3%A4&certificate=b&address=c&lease=7f&group=user&sort=read_bytes",
            "#history&key=a&time=1800000000&revision=7&show=undo",
        ] {
            assert_eq!(Place::parse(fragment).fragment(), fragment);
        }
    }
}
