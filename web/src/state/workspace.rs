//! The laboratory's workspace: its open panels and tabs, and their layout in the window.

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::lesson::Picture;
use coracle_ring::plane::Viewport;

use super::State;
use super::operation::Operation;
use crate::cluster_view::Selection;
use crate::model::Tab;

/// A window narrower or shorter than this gets the compact layout. Sizes are in `rem`.
const WIDTH_MIN_REM: f64 = 60.0;
const HEIGHT_MIN_REM: f64 = 30.0;
/// A window shorter than this gets thinner bars.
const SHORT_HEIGHT_REM: f64 = 41.0;
/// The height that the layout with the ring needs apart from the log table's rows, with the client
/// panel expanded to its minimum height. `www/styles/laboratory.css` defines the individual
/// heights.
const EXTRA_HEIGHT_REM: f64 = 13.8;
const ROW_HEIGHT_MIN_REM: f64 = 1.875;

/// What the side panel shows above the events.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SidePanelContent {
    Selected(Selection),
    Form(Operation),
}

/// The key and value that the "Write" and "Read" buttons use next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestDraft {
    pub(crate) key: String,
    pub(crate) value: String,
}

impl Default for RequestDraft {
    fn default() -> RequestDraft {
        RequestDraft { key: "x".to_owned(), value: "1".to_owned() }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Workspace {
    tab: Tab,
    pub(crate) details: Option<SidePanelContent>,
    /// Whether the side panel stays open to show the event feed, even if it has no details to show.
    shows_events: bool,
    pub(crate) draft: RequestDraft,
    /// The node that gets the visitor's requests.
    target: Option<NodeNumber>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WorkspaceMsg {
    Tab(Tab),
    Details(Option<SidePanelContent>),
    /// Opens the side panel with the events, or closes the whole panel.
    SidePanel(bool),
    Draft(RequestDraft),
    Target(Option<NodeNumber>),
}

impl State {
    pub(super) fn change_workspace(&mut self, change: WorkspaceMsg) {
        match change {
            WorkspaceMsg::Tab(tab) => {
                self.workspace.tab = tab;
                self.display.is_terminal_large = false;
                // In a compact window, the details replace the view, so close them.
                if self.is_compact() {
                    self.workspace.details = None;
                }
            }
            WorkspaceMsg::Details(details) => self.workspace.details = details,
            WorkspaceMsg::SidePanel(true) => self.workspace.shows_events = true,
            WorkspaceMsg::SidePanel(false) => {
                (self.workspace.shows_events, self.workspace.details) = (false, None);
                self.view.selection = None;
            }
            WorkspaceMsg::Draft(draft) => self.workspace.draft = draft,
            WorkspaceMsg::Target(node) => self.workspace.target = node,
        }
    }

    pub(crate) fn is_compact(&self) -> bool {
        let Viewport { width, height, rem } = self.window;
        width < WIDTH_MIN_REM * rem || height < HEIGHT_MIN_REM * rem
    }

    pub(crate) fn tab(&self) -> Tab {
        match self.workspace.tab {
            Tab::Client | Tab::Events if !self.is_compact() => Tab::Logs,
            tab => tab,
        }
    }

    /// The side panel's content, unless the selected node or client has been removed.
    pub(crate) fn details(&self) -> Option<&SidePanelContent> {
        self.workspace.details.as_ref().filter(|details| match details {
            SidePanelContent::Selected(Selection::Client(id)) => {
                self.view.lab.clients.iter().any(|it| it.id == *id)
            }
            SidePanelContent::Selected(Selection::Node(node)) => self.view.ring().contains(node),
            _ => true,
        })
    }

    pub(crate) fn has_side_panel(&self) -> bool {
        self.details().is_some() || self.workspace.shows_events && !self.is_compact()
    }

    pub(crate) fn target_node(&self) -> Option<NodeNumber> {
        self.workspace.target.filter(|node| self.view.ring().contains(node))
    }
}

/// The CSS classes of the laboratory's layout.
pub(crate) fn layout_classes(state: &State) -> Vec<&'static str> {
    let tab = state.tab();
    let classes = [
        ("page", true),
        ("is-laboratory", true),
        (if state.is_compact() { "is-compact" } else { "is-wide" }, true),
        ("is-low", state.window.height < SHORT_HEIGHT_REM * state.window.rem),
        ("has-side-panel", state.has_side_panel()),
        ("is-figure", state.figure().is_some()),
        ("has-guide", state.shows_guide()),
        ("has-terminal", tab == Tab::Client),
        ("has-folded-client", is_client_collapsed(state)),
        ("has-large-terminal", state.display.is_terminal_large),
        ("shows-logs", tab == Tab::Logs),
        ("shows-diagram", tab == Tab::Picture(Picture::Diagram)),
    ];
    classes.into_iter().filter_map(|(class, applies)| applies.then_some(class)).collect()
}

/// Whether the terminal's output is collapsed to make space for the view.
fn is_client_collapsed(state: &State) -> bool {
    let rows = state.view.ring().len() as f64;
    let is_crowded = match state.tab() {
        Tab::Logs => {
            state.view.viewport.height
                < (EXTRA_HEIGHT_REM + rows * ROW_HEIGHT_MIN_REM) * state.view.viewport.rem
        }
        tab => tab == Tab::Picture(Picture::Diagram),
    };
    is_crowded && !state.is_compact() && !state.display.is_terminal_large
}
