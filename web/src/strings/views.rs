//! The names of the laboratory's views.

use coracle_lessons::lesson::Picture;

use crate::model::Tab;

pub(crate) const TITLE: &str = "Views";
pub(crate) const MORE: &str = "More";
pub(crate) const KEYS: &str = "Keys";
pub(crate) const BY_NODE: &str = "By node";
pub(crate) const IN_ORDER: &str = "Key order";

#[derive(Clone, Copy)]
pub(crate) struct ViewEntry {
    pub(crate) tab: Tab,
    /// The view's ID, for tests.
    pub(crate) id: &'static str,
    pub(crate) name: &'static str,
    /// A description shown after the name in a menu.
    pub(crate) description: &'static str,
}

const fn view(
    tab: Tab,
    id: &'static str,
    name: &'static str,
    description: &'static str,
) -> ViewEntry {
    ViewEntry { tab, id, name, description }
}

pub(crate) const WIDE_TABS: [ViewEntry; 4] = [
    view(Tab::Logs, "logs", "Logs", ""),
    view(Tab::Picture(Picture::Diagram), "diagram", "Space-time", ""),
    view(Tab::Keys, "keys", KEYS, "Each node's copy"),
    view(Tab::Picture(Picture::Leases), "leases", "Leases", "Time to live"),
];

pub(crate) const COMPACT_TABS: [ViewEntry; 4] = [
    WIDE_TABS[0],
    WIDE_TABS[1],
    view(Tab::Client, "client", "Client", ""),
    view(Tab::Events, "events", "Events", ""),
];

pub(crate) const MORE_VIEWS: [ViewEntry; 6] = [
    view(Tab::Picture(Picture::Revisions), "revisions", "Revisions", "Keys over time"),
    view(Tab::Picture(Picture::Watchers), "watchers", "Watches", "Who saw what"),
    view(Tab::Picture(Picture::Transaction), "transaction", "Transactions", "If, then, else"),
    view(Tab::Picture(Picture::Queue), "queue", "Locks", "Holder and queue"),
    view(Tab::Picture(Picture::Kubernetes), "kubernetes", "Kubernetes", "Desired and actual"),
    view(Tab::Picture(Picture::Storage), "storage", "Storage", "Size and quota"),
];
