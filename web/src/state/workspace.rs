//! The open parts of the laboratory, and how they share the window.

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::lesson::Picture;

use super::State;
use super::operation::Operation;
use crate::cluster_view::Selection;
use crate::model::{Room, Tab};

/// A smaller window gets the layout for phones. Sizes are in `rem`.
const WIDE_MIN: f64 = 60.0;
const HIGH_MIN: f64 = 30.0;
/// A lower window gets lower bars.
const LOW_MAX: f64 = 41.0;
/// The ring is as high as the rows of the logs and this, if the client is unfolded and has its
/// least height. `www/styles/laboratory.css` has the parts.
const AROUND_ROWS: f64 = 13.8;
const ROW_MIN: f64 = 1.875;

/// What the side panel shows above the events.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Details {
    Of(Selection),
    Form(Operation),
}

/// The next request of "Write" and "Read".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Draft {
    pub(crate) key: String,
    pub(crate) value: String,
}

impl Default for Draft {
    fn default() -> Draft {
        Draft { key: "x".to_owned(), value: "1".to_owned() }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Workspace {
    tab: Tab,
    pub(crate) details: Option<Details>,
    /// Whether the side panel stays open without details.
    has_events: bool,
    pub(crate) draft: Draft,
    /// The node that gets the visitor's requests.
    target: Option<NodeNumber>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    Tab(Tab),
    Details(Option<Details>),
    /// Opens the side panel with the events, or closes the whole panel.
    SidePanel(bool),
    Draft(Draft),
    Target(Option<NodeNumber>),
}

impl State {
    pub(super) fn change_workspace(&mut self, change: Change) {
        match change {
            Change::Tab(tab) => {
                self.workspace.tab = tab;
                self.display.is_terminal_large = false;
                // The details take the place of the view there.
                if self.is_compact() {
                    self.workspace.details = None;
                }
            }
            Change::Details(details) => self.workspace.details = details,
            Change::SidePanel(true) => self.workspace.has_events = true,
            Change::SidePanel(false) => {
                (self.workspace.has_events, self.workspace.details) = (false, None);
                self.view.selection = None;
            }
            Change::Draft(draft) => self.workspace.draft = draft,
            Change::Target(node) => self.workspace.target = node,
        }
    }

    pub(crate) fn is_compact(&self) -> bool {
        let Room { width, height, rem } = self.window;
        width < WIDE_MIN * rem || height < HIGH_MIN * rem
    }

    pub(crate) fn tab(&self) -> Tab {
        match self.workspace.tab {
            Tab::Client | Tab::Events if !self.is_compact() => Tab::Logs,
            tab => tab,
        }
    }

    /// The details, unless their node or client has been removed.
    pub(crate) fn details(&self) -> Option<&Details> {
        self.workspace.details.as_ref().filter(|details| match details {
            Details::Of(Selection::Client(id)) => {
                self.view.lab.clients.iter().any(|it| it.id == *id)
            }
            Details::Of(Selection::Node(node)) => self.view.ring().contains(node),
            _ => true,
        })
    }

    pub(crate) fn has_side_panel(&self) -> bool {
        self.details().is_some() || self.workspace.has_events && !self.is_compact()
    }

    pub(crate) fn target(&self) -> Option<NodeNumber> {
        self.workspace.target.filter(|node| self.view.ring().contains(node))
    }
}

/// The classes of the laboratory's page.
pub(crate) fn layout_classes(state: &State) -> Vec<&'static str> {
    let tab = state.tab();
    let classes = [
        ("page", true),
        ("is-laboratory", true),
        (if state.is_compact() { "is-compact" } else { "is-wide" }, true),
        ("is-low", state.window.height < LOW_MAX * state.window.rem),
        ("has-side-panel", state.has_side_panel()),
        ("is-figure", state.figure().is_some()),
        ("has-guide", state.shows_guide()),
        ("has-terminal", tab == Tab::Client),
        ("has-folded-client", is_client_folded(state)),
        ("has-large-terminal", state.display.is_terminal_large),
        ("shows-logs", tab == Tab::Logs),
        ("shows-diagram", tab == Tab::Picture(Picture::Diagram)),
    ];
    classes.into_iter().filter_map(|(class, applies)| applies.then_some(class)).collect()
}

/// Whether the view needs the room of the terminal's output.
fn is_client_folded(state: &State) -> bool {
    let rows = state.view.ring().len() as f64;
    let is_crowded = match state.tab() {
        Tab::Logs => state.view.room.height < (AROUND_ROWS + rows * ROW_MIN) * state.view.room.rem,
        tab => tab == Tab::Picture(Picture::Diagram),
    };
    is_crowded && !state.is_compact() && !state.display.is_terminal_large
}
