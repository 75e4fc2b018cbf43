//! The tabs of the laboratory's panels, and which of them are open.

use super::State;
use crate::words::labels::tabs as text;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Inspect,
    Client,
    Faults,
    Keys,
    Terminal,
    Feed,
}

impl Tab {
    pub(crate) const ALL: [Tab; 6] =
        [Tab::Inspect, Tab::Client, Tab::Faults, Tab::Keys, Tab::Terminal, Tab::Feed];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Tab::Inspect => text::INSPECT,
            Tab::Client => text::CLIENT,
            Tab::Faults => text::FAULTS,
            Tab::Keys => text::KEYS,
            Tab::Terminal => text::TERMINAL,
            Tab::Feed => text::FEED,
        }
    }

    pub(crate) fn id(self) -> &'static str {
        match self {
            Tab::Inspect => "inspect",
            Tab::Client => "client",
            Tab::Faults => "faults",
            Tab::Keys => "keys",
            Tab::Terminal => "terminal",
            Tab::Feed => "feed",
        }
    }

    /// Whether a wide page always shows this tab.
    pub(crate) fn has_own_place(self) -> bool {
        matches!(self, Tab::Terminal | Tab::Feed)
    }
}

impl State {
    pub(super) fn open(&mut self, tab: Tab) {
        self.tab = tab;
        if !tab.has_own_place() {
            self.side = tab;
        }
    }

    /// Whether the content of a tab is visible, on a narrow or a wide page.
    pub(crate) fn is_open(&self, tab: Tab) -> bool {
        self.tab == tab || self.side == tab
    }
}
